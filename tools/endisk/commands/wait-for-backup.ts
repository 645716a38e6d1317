import { setTimeout as sleep } from "node:timers/promises";
import { percentDone, progressText } from "../../../brick/metrics/progress.ts";
import type { BackupStatusSummary } from "../../../control/api/backup-api.ts";
import { CommandError, exitCode } from "../command-line/exit-codes.ts";
import { sayNote } from "../command-line/output-io.ts";
import { showProgress } from "../command-line/screen-io.ts";
import { type AdminOptions, ask, askPatiently } from "./admin.ts";

const lookEveryMs = 1000;

/** Begins a run, and shows how far it is until every volume has its backup. */
export async function waitForBackups(
  options: AdminOptions,
  given: readonly string[],
  repository: string,
): Promise<BackupStatusSummary[]> {
  const known = await ask(options, (client) => client.backupStatuses());
  const begun = await ask(options, (client) => client.backupCreate(given, repository));
  // Volumes may have been given by their uuids.
  const named = begun.backupStatuses.map(({ volume }) => volume);
  const volumes = named.length === new Set(given).size ? named : given;
  const ofRun = (backupStatuses: readonly BackupStatusSummary[]) =>
    backupStatuses.filter((one) => one.repository === repository && volumes.includes(one.volume));
  const before = ofRun(known.backupStatuses);
  const stopTelling = tellOfInterrupt();
  for (;;) {
    const found = await askPatiently(options, (client) => client.backupStatuses());
    const run = found === null ? null : runOf(before, ofRun(found.backupStatuses), volumes);
    if (run !== null && !run.isOver) showRun(run.at);
    else if (run !== null) {
      showProgress(null);
      stopTelling();
      if (run.lacking.length === 0) return run.made;
      const names = run.lacking.join(", ");
      const message = `no backup was made of ${names}; \`endisk events\` says what happened`;
      throw new CommandError(exitCode.failed, message);
    }
    await sleep(lookEveryMs);
  }
}

type Run =
  | { readonly isOver: false; readonly at: BackupStatusSummary }
  | {
      readonly isOver: true;
      readonly made: BackupStatusSummary[];
      /** Volumes that got no backup, because the run was given up. */
      readonly lacking: string[];
    };

/** How far a run is, by what was known of its volumes before and is known now. */
export function runOf(
  before: readonly BackupStatusSummary[],
  now: readonly BackupStatusSummary[],
  volumes: readonly string[],
): Run {
  const at = now.find(({ progress }) => progress !== null);
  if (at !== undefined) return { isOver: false, at };
  const lastOf = (name: string) => before.find(({ volume }) => volume === name)?.lastGoodMs ?? 0;
  const made = now.filter(({ volume, lastGoodMs }) => lastGoodMs > lastOf(volume));
  const lacking = volumes.filter((name) => !made.some(({ volume }) => volume === name));
  return { isOver: true, made, lacking };
}

function showRun({ volume, repository, progress, fault }: BackupStatusSummary): void {
  const waits = fault === "" ? "" : `; it waits: ${fault}`;
  const text = `backing up ${volume} to ${repository}: ${progressText(progress!)}${waits}`;
  showProgress({ text, step: `${volume} ${percentDone(progress!)}${waits}` });
}

/** The run belongs to the cluster, so Ctrl-C ends only this command. Returns what takes it back. */
function tellOfInterrupt(): () => void {
  const onInterrupt = () => {
    showProgress(null);
    sayNote("the cluster goes on with it; `endisk backup status` shows how far it is");
    // Ends this process as if nothing had listened.
    process.kill(process.pid, "SIGINT");
  };
  process.once("SIGINT", onInterrupt);
  return () => process.off("SIGINT", onInterrupt);
}
