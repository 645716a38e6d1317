import { type DialGroup, dialGroups } from "../sim/engine/fault-dials.ts";

/**
 * Regression seeds of the simulator. Add a seed that failed once its bug is fixed, with a line that
 * says what went wrong. Only `npm run sim -- --soak` draws new seeds, so that no change is judged
 * by luck.
 */

export interface SimRun {
  readonly seed: number;
  readonly bricks: number;
  /** Which optional faults are enabled. A seed reproduces a run only with the same setting. */
  readonly dials: "all" | "none";
  readonly short?: true;
  /** Those of `laterGroups` that the run may draw. */
  readonly also?: readonly DialGroup[];
}

/** "all" leaves these out, because the older seeds failed without them. */
const laterGroups: readonly DialGroup[] = ["codes", "projects"];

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
  { seed: 7_100_005, bricks: 7, dials: "all", short: true, also: ["codes"] },
  { seed: 9_300_010, bricks: 6, dials: "all", short: true, also: ["codes", "projects"] },
  // A new Raft leader started views without a brick that it had not heard from yet.
  { seed: 987_655, bricks: 4, dials: "none" },
  { seed: 555, bricks: 3, dials: "none" },
  // The simulator mistook a PREEMPT of an initiator that held no reservation for a RESERVE.
  { seed: 24_242, bricks: 5, dials: "none" },
  // Copying a chunk whose two holders were down started more and more retries in parallel.
  { seed: 127_854_567, bricks: 5, dials: "none" },
  // One of five Raft voters was lost and never replaced. The same seed later showed that the
  // simulator expected a copy on a brick whose file system was full, and that status was OK
  // while repair had yet to count the writes that a returning brick had missed.
  { seed: 7001, bricks: 4, dials: "all" },
  // A brick that returned while a chunk was being stored never got its copy.
  { seed: 52_152, bricks: 4, dials: "all", short: true },
  // The simulator flagged chunk copies that were needed because too few bricks had been up. The
  // same seed later showed free space overstated when one machine had more bricks than the others.
  { seed: 80_666, bricks: 4, dials: "all", short: true },
  // The simulator assumed a wrong order of writes when a portal was down before its command began.
  { seed: 100_754, bricks: 7, dials: "all", short: true },
  // A voter lost the end of its Raft log unnoticed, and the leader never sent it again.
  { seed: 110_022, bricks: 7, dials: "all", short: true },
  // After a restart, a brick mistook the reply to an old request for the reply to a new one.
  { seed: 300_568, bricks: 8, dials: "all", short: true },
  // A cross-shard write waited for a chunk copy on a brick that had never been sent the request.
  { seed: 800_990, bricks: 5, dials: "all", short: true },
  // A small write that committed after its view shrank was recorded as stored on the old bricks.
  { seed: 900_589, bricks: 4, dials: "all", short: true },
  // A drained brick that had restarted never became removable, because of one idle volume.
  { seed: 900_583, bricks: 5, dials: "all", short: true },
  // A recovery kept using a primary with a truncated log after a complete replica had returned.
  { seed: 1_000_850, bricks: 4, dials: "all", short: true },
  // The end of a Raft log was damaged, and a power cut lost the record of how long the log was.
  { seed: 1_200_065, bricks: 3, dials: "all", short: true },
  // The reply to a log merge was lost, and the recovery waited two minutes for it.
  { seed: 1_200_548, bricks: 8, dials: "all", short: true },
  // A chunk's new locations were lost: only a temporary replica without its record received them.
  { seed: 1_700_245, bricks: 6, dials: "all", short: true },
  // A retried, under-replicated small write was recorded as stored on the bricks of a later view.
  { seed: 1_310_133, bricks: 4, dials: "all", short: true },
  // An idle primary's start-of-view message was lost, so a restarted replica never rejoined.
  { seed: 1_410_303, bricks: 6, dials: "all", short: true },
  // A full brick delayed copies for ever, expecting to reclaim garbage that was on other bricks.
  { seed: 5034, bricks: 4, dials: "all", short: true },
  // A gateway's local copies filled its brick, while the other brick of its machine stayed empty.
  { seed: 48_018, bricks: 3, dials: "all", short: true },
];

/** The options of `npm run sim` that repeat a run. */
export function simOptions({ seed, bricks, dials, short, also = [] }: SimRun): string[] {
  const length = short ? ["--hours", "0.006", "--pause", "1100"] : ["--hours", "0.04"];
  const isDrawn = (name: DialGroup) => !laterGroups.includes(name) || also.includes(name);
  const groups = dials === "all" ? dialGroups.filter(isDrawn) : [dials];
  return ["--seed", String(seed), "--bricks", String(bricks), ...length, "--dials", groups.join()];
}
