import { setTimeout as sleep } from "node:timers/promises";
import { percentDone, progressText } from "../../../brick/metrics/progress.ts";
import type {
  BrickSummary,
  ClusterStatus,
  JobSummary,
  VolumeSummary,
} from "../../../control/api/api.ts";
import { showProgress } from "../command-line/screen-io.ts";
import { type AdminOptions, askPatiently } from "./admin.ts";

const lookEveryMs = 1000;

/**
 * Shows the progress of a brick's job until that has ended, and returns the brick as it is then;
 * null: it is removed, and nothing of it is missing.
 */
export function waitForJob(options: AdminOptions, number: number): Promise<BrickSummary | null> {
  return watchUntil(options, ({ jobs, bricks }) => {
    const job = jobs.find(({ brick }) => brick === number);
    if (job !== undefined) return { job };
    const brick = bricks.find((one) => one.number === number) ?? null;
    // It votes for a moment longer, and cannot be removed before.
    return brick?.status === "draining" && brick.voter ? {} : { ended: brick };
  });
}

/** Shows how a volume gets its copies, until it has all or is gone. */
export function waitForCopies(
  options: AdminOptions,
  volume: VolumeSummary,
): Promise<VolumeSummary> {
  let last = volume;
  return watchUntil(options, ({ jobs, volumes }) => {
    const now = volumes.find(({ uuid }) => uuid === volume.uuid);
    last = now ?? last;
    if (now === undefined || now.copiesMade >= now.copies) return { ended: last };
    // Copies that a lost brick had are made again first.
    const job = jobs.find(({ kind }) => kind === "protect" || kind === "repair");
    return job === undefined ? {} : { job };
  });
}

/**
 * Shows how a volume's pinned brick gets what it lacks, until it has everything or is no pinned
 * brick any more.
 */
export function waitForPin(options: AdminOptions, volume: VolumeSummary): Promise<VolumeSummary> {
  let last = volume;
  return watchUntil(options, ({ volumes }) => {
    const now = volumes.find(({ uuid }) => uuid === volume.uuid);
    last = now ?? last;
    const pin = now?.pin ?? null;
    if (pin === null || pin.complete) return { ended: last };
    const { brick, progress, waitsFor } = pin;
    const what = `copying volume ${last.name} to brick ${brick}`;
    return { job: { kind: "pin", brick: 0, what, progress, waitsFor } };
  });
}

/** Shows how the data of a backup come to a volume, until all are there or the volume is gone. */
export function waitForRestore(
  options: AdminOptions,
  volume: VolumeSummary,
): Promise<VolumeSummary> {
  let last = volume;
  return watchUntil(options, ({ jobs, volumes }) => {
    const now = volumes.find(({ uuid }) => uuid === volume.uuid);
    last = now ?? last;
    const job = jobs.find((one) => one.kind === "restore" && one.volume === last.name);
    return now === undefined || job === undefined ? { ended: last } : { job };
  });
}

/** Looks every second. Meanwhile the cluster may be unreachable. */
async function watchUntil<Result>(
  options: AdminOptions,
  look: (status: ClusterStatus) => { job?: JobSummary; ended?: Result },
): Promise<Result> {
  for (;;) {
    const status = await askPatiently(options, (client) => client.status());
    const { job, ended } = status === null ? {} : look(status);
    if (job !== undefined) showJob(job);
    if (ended !== undefined) {
      showProgress(null);
      return ended;
    }
    await sleep(lookEveryMs);
  }
}

function showJob({ what, progress, waitsFor }: JobSummary): void {
  const waits = waitsFor === "" ? "" : `; it waits: ${waitsFor}`;
  const text = `${what}: ${progressText(progress)}${waits}`;
  showProgress({ text, step: `${percentDone(progress)}${waits}` });
}
