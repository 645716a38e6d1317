import { LatencyHistogram } from "./latency-histogram.ts";

/**
 * Where a command's time goes: one histogram for each stage, which tells a slow disk from a slow
 * network or gateway. docs/guides/monitoring.md says where each stage begins and ends.
 */

/** Only one in this many runs of a stage is timed. */
export const stageSampling = 8;

/** Upper bounds of the buckets, in milliseconds: 1 us to 5 s. */
const stageBoundsMs: readonly number[] = [
  0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 50, 100, 200, 500, 1000,
  2000, 5000,
];

/** Labels of the metric (operation, stage), in the order in which a command passes the stages. */
export const stageTable = [
  ["write", "receive"],
  ["write", "wait"],
  ["write", "hash"],
  ["write", "store"],
  ["write", "map"],
  ["write", "queue"],
  ["write", "flush"],
  ["write", "commit"],
  ["write", "answer"],
  ["read", "receive"],
  ["read", "wait"],
  ["read", "map"],
  ["read", "fetch"],
  ["read", "verify"],
  ["read", "answer"],
] as const;

/** Row numbers of `stageTable`. */
export const stage = {
  writeReceive: 0,
  writeWait: 1,
  writeHash: 2,
  writeStore: 3,
  writeMap: 4,
  writeQueue: 5,
  writeFlush: 6,
  writeCommit: 7,
  writeAnswer: 8,
  readReceive: 9,
  readWait: 10,
  readMap: 11,
  readFetch: 12,
  readVerify: 13,
  readAnswer: 14,
} as const;
export type Stage = (typeof stage)[keyof typeof stage];

/** The start time returned for a run of a stage that is not sampled. */
const notTimed = 0;

/** The stage times of one brick. An unsampled stage costs one addition. */
export class StageTimes {
  /** In the order of `stageTable`. */
  readonly histograms: readonly LatencyHistogram[] = stageTable.map(
    () => new LatencyHistogram(stageBoundsMs),
  );
  /** A sampling counter per stage. With a shared one, regular workloads could skip some stages. */
  readonly #turns = new Uint8Array(stageTable.length);
  readonly #clock: { nowMs(): number };

  constructor(clock: { nowMs(): number }) {
    this.#clock = clock;
  }

  /** Starts a stage; pass the result to `took`. */
  since(which: Stage): number {
    return this.#isDue(which) ? this.#clock.nowMs() : notTimed;
  }

  /** Like `since`, for a stage that began at `sinceMs`. */
  sample(which: Stage, sinceMs: number): number {
    return this.#isDue(which) ? sinceMs : notTimed;
  }

  /** Ends a stage. */
  took(which: Stage, sinceMs: number): void {
    if (sinceMs === notTimed) return;
    this.histograms[which]!.observe(this.#clock.nowMs() - sinceMs);
  }

  #isDue(which: Stage): boolean {
    const turn = (this.#turns[which]! + 1) % stageSampling;
    this.#turns[which] = turn;
    return turn === 0;
  }
}
