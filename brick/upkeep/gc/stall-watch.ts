/**
 * A brick only estimates its hidden bytes, as its share of the cluster's. If they really lie on
 * other bricks, or cannot be split off, it would hold writes back for ever, waiting for space that
 * never returns. This watch notices that. The brick then stops counting on hidden bytes, and so
 * reports that it is full (docs/space.md).
 */

/** Writes have waited in vain after this long, and after so many rounds of garbage collection. */
export const stallMsMin = 60_000;
const stallRounds = 4;
/** Writes hardly move once the headroom is below this share of a step of the reserve. */
const blockedSteps = 1 / 8;

export interface StallView {
  readonly nowMs: number;
  /** What hosts may still write here before a sweep has to return space. */
  readonly headroomBytes: number;
  /** One step of the reserve. */
  readonly stepBytes: number;
  /** What sweeps have dropped here since the start. */
  readonly sweptBytes: number;
  /** How long a round of garbage collection takes. */
  readonly roundMs: number;
  /** Splits may be waiting for that brick, so their absence proves nothing. */
  readonly isSomeBrickAway: boolean;
}

export class StallWatch {
  /** True from a stall until the brick has space for new data even with its hidden bytes. */
  isStalled = false;
  #sweptBytes = 0;
  /** Since when the brick is blocked, and no space has returned; null: it is not. */
  #sinceMs: number | null = null;

  update(view: StallView): void {
    const { nowMs, headroomBytes, stepBytes, sweptBytes, roundMs } = view;
    const isBlocked = headroomBytes < blockedSteps * stepBytes;
    const isInVain = isBlocked && sweptBytes === this.#sweptBytes && !view.isSomeBrickAway;
    this.#sweptBytes = sweptBytes;
    this.#sinceMs = isInVain ? (this.#sinceMs ?? nowMs) : null;
    const waitedMs = nowMs - (this.#sinceMs ?? nowMs);
    if (waitedMs >= Math.max(stallMsMin, stallRounds * roundMs)) this.isStalled = true;
    else if (headroomBytes > stepBytes) this.isStalled = false;
  }
}
