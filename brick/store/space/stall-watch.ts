/**
 * A brick estimates its hidden bytes (overwritten parts of chunks still in use) as its share of the
 * cluster's. If they are really on other bricks, or cannot be compacted, it would block writes
 * forever while waiting for that space. This watch detects such a stall. The brick then stops
 * counting on hidden bytes, and reports that it is full (docs/internals/space.md).
 */

/** A stall is declared after both this time and this many GC rounds without any space freed. */
export const stallMsMin = 60_000;
const stallRounds = 4;
/** Writes count as blocked when the headroom is below this fraction of `stepBytes`. */
const blockedSteps = 1 / 8;

export interface StallView {
  readonly nowMs: number;
  /** Bytes that hosts can still write to this brick before a sweep must free space. */
  readonly headroomBytes: number;
  /** The size of one of the four equal steps of the brick's space reserve. */
  readonly stepBytes: number;
  /** Bytes that sweeps and releases have freed since this brick started. */
  readonly sweptBytes: number;
  /** How long a round of garbage collection takes. */
  readonly roundMs: number;
  /** Freeing space may need a brick that is down, so a lack of progress is then not a stall. */
  readonly isAnyBrickDown: boolean;
}

export class StallWatch {
  /** True from a stall until the brick has space for new data without reclaiming any first. */
  isStalled = false;
  #sweptBytes = 0;
  /** Since when writes have been blocked with no space freed, or null if they are not. */
  #sinceMs: number | null = null;

  update(view: StallView): void {
    const { nowMs, headroomBytes, stepBytes, sweptBytes, roundMs } = view;
    const isBlocked = headroomBytes < blockedSteps * stepBytes;
    const isInVain = isBlocked && sweptBytes === this.#sweptBytes && !view.isAnyBrickDown;
    this.#sweptBytes = sweptBytes;
    this.#sinceMs = isInVain ? (this.#sinceMs ?? nowMs) : null;
    const waitedMs = nowMs - (this.#sinceMs ?? nowMs);
    if (waitedMs >= Math.max(stallMsMin, stallRounds * roundMs)) this.isStalled = true;
    else if (headroomBytes > stepBytes) this.isStalled = false;
  }
}
