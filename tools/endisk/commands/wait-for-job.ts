import { setTimeout as sleep } from "node:timers/promises";
import type {
  Brick,
  Job,
  Problem,
  Status,
  Volume,
} from "../../../control/api/resources/cluster-resources.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { sayNote } from "../command-line/output-io.ts";
import { showBytes, showProgress } from "../command-line/screen-io.ts";
import { type AdminOptions, askPatiently } from "./admin.ts";

/** `--wait`: shows the progress of a job until it has ended. */

export const pollEveryMs = 1000;

type Shown = Omit<Job, "kind" | "state">;

/** Waits for a brick's drain or repair. Returns the brick, or null once it is removed. */
export function waitForJob(options: AdminOptions, number: number): Promise<Brick | null> {
  return pollUntil(options, ({ bricks }) => {
    const brick = bricks.find((brick) => brick.number === number) ?? null;
    if (brick?.job !== undefined) return { job: brick.job };
    // Keep waiting: a drained brick cannot be removed until it has handed over its Raft vote.
    return brick?.status === "draining" && brick.voter ? {} : { ended: brick };
  });
}

/** Waits until a volume has all its copies. */
export function waitForCopies(options: AdminOptions, volume: Volume): Promise<Volume> {
  return waitForVolume(options, volume, ({ name, copies, copiesMade }, jobs) => {
    if (copiesMade >= copies) return null;
    // Show a repair job too, since a lost brick's copies are rebuilt before new ones are added.
    const copying = jobs.find(({ kind }) => kind === "replicate" || kind === "repair");
    return { job: copying ?? jobs.find(({ kind, volume }) => kind === "code" && volume === name) };
  });
}

/** Waits until all cold data of a volume have its code and compression. */
export function waitForCoding(options: AdminOptions, volume: Volume): Promise<Volume> {
  return waitForVolume(options, volume, ({ name, coding }) => {
    if (coding === undefined || (coding.counted && coding.dueBytes === 0)) return null;
    return { job: { ...coding, what: `converting volume ${name}` } };
  });
}

/** Waits until a volume's copies have moved to its device class, as far as they can. */
export function waitForClass(options: AdminOptions, volume: Volume): Promise<Volume> {
  return waitForVolume(options, volume, ({ name, placement }, jobs) => {
    if (placement === undefined || (placement.counted && !placement.moving)) return null;
    return { job: jobs.find(({ kind, volume }) => kind === "rebalance" && volume === name) };
  });
}

/** Waits until a volume's pinned copy is complete, or the volume is unpinned. */
export function waitForPin(options: AdminOptions, volume: Volume): Promise<Volume> {
  return waitForVolume(options, volume, ({ name, pin }) => {
    if (pin === undefined || pin.complete) return null;
    return { job: { ...pin, what: `copying volume ${name} to brick ${pin.brick}` } };
  });
}

/** Waits until a restored volume has all the data of its backup. Rejects like `pendingRestore`. */
export function waitForRestore(
  options: AdminOptions,
  volume: Volume,
  isDamaged = false,
): Promise<Volume> {
  const seen = { isDamaged };
  return waitForVolume(options, volume, ({ name }, jobs, problems) =>
    pendingRestore(name, jobs, problems, seen),
  );
}

/** Null once the volume is whole. Throws a CommandError with the ranges that it will not get. */
export function pendingRestore(
  name: string,
  jobs: Job[],
  problems: Problem[],
  seen: { isDamaged: boolean },
) {
  const job = jobs.find(({ kind, volume }) => kind === "restore" && volume === name);
  seen.isDamaged ||= job?.damage !== undefined;
  if (job !== undefined && !job.damage?.restRestored) return { job };
  // A loss check follows an accepted loss, and finds the ranges.
  const all = problems.flatMap((problem) => [problem, ...problem.effects]);
  const isChecking = all.some(({ code }) => code === "data_in_doubt");
  if (job === undefined && seen.isDamaged && isChecking) return { job };
  const wanted = job === undefined ? "data_lost" : "restore_damaged";
  const lack = problems.find(
    ({ code, subject }) => code === wanted && subject === `volume ${name}`,
  );
  if (lack === undefined) return job === undefined ? null : { job };
  showProgress(null);
  throw new CommandError(exitCode.unhealthy, `${lack.what}; ${lack.advice}`);
}

/** Polls the volume until `pending` returns null. Rejects if it is deleted first. */
function waitForVolume(
  options: AdminOptions,
  volume: Volume,
  pending: (volume: Volume, jobs: Job[], problems: Problem[]) => { job: Shown | undefined } | null,
): Promise<Volume> {
  return pollUntil(options, ({ jobs, volumes, health }) => {
    const now = volumes.find(({ uuid }) => uuid === volume.uuid);
    if (now !== undefined) return pending(now, jobs, health.problems) ?? { ended: now };
    throw new CommandError(exitCode.notFound, `volume ${volume.name} was deleted meanwhile`);
  });
}

/** Polls the status until the wait is over, even while the cluster is unreachable. */
async function pollUntil<Result>(
  options: AdminOptions,
  check: (status: Status) => { job?: Shown | undefined; ended?: Result },
): Promise<Result> {
  for (;;) {
    const status = await askPatiently(options, "GET /v1/status");
    const { job, ended } = status === null ? {} : check(status);
    if (job !== undefined) showJob(job);
    if (ended !== undefined) {
      showProgress(null);
      return ended;
    }
    await sleep(pollEveryMs);
  }
}

export function showJob(job: Shown): void {
  const waits = job.waitsFor === undefined ? "" : `; it waits: ${job.waitsFor}`;
  showBytes(job.what, job, waits);
}

/** On Ctrl-C, notes that the job continues in the cluster. Returns a function to undo this. */
export function noteOnInterrupt(advice: string): () => void {
  const onInterrupt = () => {
    showProgress(null);
    sayNote(`the cluster goes on with it; ${advice}`);
    // Raise the signal again, so that the process exits as it would without this handler.
    process.kill(process.pid, "SIGINT");
  };
  process.once("SIGINT", onInterrupt);
  return () => process.off("SIGINT", onInterrupt);
}
