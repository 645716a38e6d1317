/**
 * Regression seeds of the simulator. Add a seed that failed once its bug is fixed, with a line that
 * says what went wrong. Only `npm run sim -- --soak` draws new seeds, so that no change is judged
 * by luck.
 */

export interface SimRun {
  readonly seed: number;
  readonly bricks: number;
  /** The kinds of faults that may be drawn. The same seed gives another run with other dials. */
  readonly dials: "all" | "none";
  readonly short?: true;
}

/** The seeds of `npm test`. */
export const quickSeeds: readonly SimRun[] = [
  // A returning brick got no answer from a leader that had joined while it was down.
  { seed: 30_012, bricks: 4, dials: "all", short: true },
  // A brick received a command while it was still opening its Raft log.
  { seed: 70_029, bricks: 3, dials: "all", short: true },
  // A bit flip in a chunk was found before the gateway knew that the chunk was durable.
  { seed: 101_000, bricks: 3, dials: "all", short: true },
];

/** The seeds of `npm run test:sim`. */
export const furtherSeeds: readonly SimRun[] = [
  { seed: 1, bricks: 4, dials: "all" },
  { seed: 2, bricks: 5, dials: "all" },
  // A new Raft leader started views without a brick that it had not heard from yet.
  { seed: 987_655, bricks: 4, dials: "none" },
  { seed: 555, bricks: 3, dials: "none" },
  // The simulator took the preempt of an initiator without a reservation for a new reservation.
  { seed: 24_242, bricks: 5, dials: "none" },
  // Copying a chunk whose two holders were down started more and more retries in parallel.
  { seed: 127_854_567, bricks: 5, dials: "none" },
  // One of five Raft voters was lost and never replaced.
  { seed: 7001, bricks: 4, dials: "all" },
  // A brick that returned while a chunk was being stored never got its copy.
  { seed: 52_152, bricks: 4, dials: "all", short: true },
  // The simulator reported chunks that were rightly copied while too few bricks were up. Later:
  // free space was overstated when one machine had more bricks than the others.
  { seed: 80_666, bricks: 4, dials: "all", short: true },
  // The simulator dated a command too early when its portal was down already.
  { seed: 100_754, bricks: 7, dials: "all", short: true },
  // A voter lost the end of its Raft log unnoticed, and the leader never sent it again.
  { seed: 110_022, bricks: 7, dials: "all", short: true },
  // After a restart, a brick took the answer to an old request for the answer to a new one.
  { seed: 300_568, bricks: 8, dials: "all", short: true },
  // A cross-shard write waited for a holder that had never been sent a request.
  { seed: 800_990, bricks: 5, dials: "all", short: true },
  // A small write committed in a view with fewer bricks was reported on all bricks of the old view.
  { seed: 900_589, bricks: 4, dials: "all", short: true },
  // A drained brick that had restarted was never released, because of one idle volume.
  { seed: 900_583, bricks: 5, dials: "all", short: true },
  // A recovery kept using a primary with a truncated log after a complete replica had returned.
  { seed: 1_000_850, bricks: 4, dials: "all", short: true },
  // The end of a Raft log was damaged, and a power cut lost the record of how long the log was.
  { seed: 1_200_065, bricks: 3, dials: "all", short: true },
  // The reply to a log merge was lost, and the recovery waited two minutes for it.
  { seed: 1_200_548, bricks: 8, dials: "all", short: true },
  // New holders of a chunk were reported only to a stand-in without its record, and were lost.
  { seed: 1_700_245, bricks: 6, dials: "all", short: true },
  // A retried small write with too few copies was reported on the bricks of a later view.
  { seed: 1_310_133, bricks: 4, dials: "all", short: true },
  // The primary's greeting was lost in an idle shard, so a restarted replica never joined.
  { seed: 1_410_303, bricks: 6, dials: "all", short: true },
  // A full brick counted on hidden bytes that lay on other bricks, and held copies back for ever.
  { seed: 5034, bricks: 4, dials: "all", short: true },
];

/** The options of `npm run sim` that repeat a run. */
export function simOptions({ seed, bricks, dials, short }: SimRun): string[] {
  const length = short ? ["--hours", "0.006", "--pause", "1100"] : ["--hours", "0.1"];
  return ["--seed", String(seed), "--bricks", String(bricks), ...length, "--dials", dials];
}
