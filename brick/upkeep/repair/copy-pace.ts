import { assert } from "../../assert.ts";
import type { DeviceClass } from "../../cluster/brick-reports.ts";
import { backgroundPercentDefault } from "../../cluster/records/settings.ts";
import type { TimeShare } from "../../platform/time-share.ts";
import { KiB, MiB } from "../../sizes.ts";

/**
 * A brick receives copies in steps, each of which fetches some chunks and then stores them. While
 * hosts are busy, most copies keep to the share of time for background work. For a rebuild that
 * would mean hours with one copy, on links and disks that hosts leave mostly idle.
 *
 * So a rebuild runs without rests, but with little in flight, since a host's command queues behind
 * that. Its own steps show when hosts need the link or a disk: they queue too, and become late.
 * Only the time by which they are late counts against the share, and steps then get smaller. Other
 * receivers of one source make fetches late too. Smaller steps suffice for that, so a fetch causes
 * no rest if half its size would have been on time.
 */

export interface Pace {
  readonly stepBytesMax: number;
  readonly fetchesMax: number;
  /** This includes the steps that wait for their commit. */
  readonly stepsMax: number;
  /** How long a phase may take before it is late, at the default share of time. */
  readonly allowedMs: Readonly<Record<Phase, number>>;
  /** See `TimeShare.book`. */
  readonly partMin?: number;
}

type Phase = "fetch" | "store";

/** A rebuild gets at least half of the share of time, so that a backup cannot hold it up. */
const rebuild = { fetchesMax: 2, partMin: 1 / 2 };

export const paces = {
  idle: {
    ...{ stepBytesMax: MiB, fetchesMax: 4, stepsMax: 4 },
    allowedMs: { fetch: Number.POSITIVE_INFINITY, store: Number.POSITIVE_INFINITY },
  },
  busy: { stepBytesMax: 128 * KiB, fetchesMax: 1, stepsMax: 1, allowedMs: { fetch: 0, store: 0 } },
  // Two fetches take 4.5 ms on a link of 1 Gbit/s. A store takes up to 25 ms on SATA flash.
  ssd: { ...rebuild, stepBytesMax: 256 * KiB, stepsMax: 12, allowedMs: { fetch: 12, store: 40 } },
  // A seek takes as long as a MiB, so shorter steps would mostly seek.
  hdd: { ...rebuild, stepBytesMax: MiB, stepsMax: 6, allowedMs: { fetch: 80, store: 250 } },
} as const satisfies Record<"idle" | "busy" | DeviceClass, Pace>;

const stepBytesMin = 64 * KiB;
/** A step grows by this part of its limit after each fetch that was on time. */
const growthShare = 1 / 16;

export interface Step {
  readonly pace: Pace;
  readonly bytesMax: number;
  phase: Phase;
  sinceMs: number;
}

export class CopyPace {
  /** No step begins before this time. */
  restEndMs = 0;
  readonly #share: Pick<TimeShare, "book">;
  readonly #backgroundShare: () => number;
  #fetchCount = 0;
  #stepCount = 0;
  /** The part of its limit that the next step takes. */
  #sizeShare = 1;
  /** The share of the time in which fetches were on time. It pays for a disk's brief stalls. */
  #creditMs = 0;
  /** Steps that are late together count once. */
  #bookedToMs = Number.NEGATIVE_INFINITY;

  constructor(share: Pick<TimeShare, "book">, backgroundShare: () => number) {
    this.#share = share;
    this.#backgroundShare = backgroundShare;
  }

  hasRoom({ fetchesMax, stepsMax }: Pace): boolean {
    return this.#fetchCount < fetchesMax && this.#stepCount < stepsMax;
  }

  stepBytes(pace: Pace): number {
    return isElastic(pace) ? this.#sizeShare * pace.stepBytesMax : pace.stepBytesMax;
  }

  begin(pace: Pace, nowMs: number): Step {
    assert(this.hasRoom(pace));
    this.#fetchCount += 1;
    this.#stepCount += 1;
    return { pace, bytesMax: this.stepBytes(pace), phase: "fetch", sinceMs: nowMs };
  }

  /** Call when the step has fetched its chunks, and again when it has stored them. */
  endPhase(step: Step, nowMs: number): void {
    const { pace, phase } = step;
    const share = this.#backgroundShare();
    // An operator who lowers the share wants hosts to wait less, too.
    const patience = (100 * share) / backgroundPercentDefault;
    const dueMs = step.sinceMs + patience * pace.allowedMs[phase];
    if (nowMs > dueMs) this.#noteLate(step, dueMs, nowMs);
    else if (isElastic(pace) && phase === "fetch") {
      this.#sizeShare = Math.min(1, this.#sizeShare + growthShare);
      const earnedMs = share * (nowMs - step.sinceMs);
      this.#creditMs = Math.min(pace.allowedMs.store, this.#creditMs + earnedMs);
    }
    if (phase === "fetch") this.#fetchCount -= 1;
    else this.#stepCount -= 1;
    [step.phase, step.sinceMs] = ["store", nowMs];
  }

  #noteLate({ pace, phase, bytesMax, sinceMs }: Step, dueMs: number, nowMs: number): void {
    const lateMs = nowMs - Math.max(dueMs, this.#bookedToMs);
    let unpaidMs = lateMs - this.#creditMs;
    this.#bookedToMs = nowMs;
    this.#creditMs = Math.max(0, -unpaidMs);
    if (unpaidMs <= 0) return;
    if (isElastic(pace)) {
      this.#sizeShare = Math.max(stepBytesMin / pace.stepBytesMax, this.#sizeShare / 2);
      const isHalfOnTime = bytesMax > stepBytesMin && (sinceMs + nowMs) / 2 <= dueMs;
      if (phase === "fetch" && isHalfOnTime) return;
      // Time beyond `allowedMs` was spent waiting behind hosts, and earns no rest.
      unpaidMs = Math.min(unpaidMs, pace.allowedMs[phase]);
    }
    this.restEndMs = Math.max(this.restEndMs, nowMs + this.#share.book(unpaidMs, 0, pace.partMin));
  }
}

function isElastic(pace: Pace): boolean {
  return pace !== paces.idle && pace !== paces.busy;
}
