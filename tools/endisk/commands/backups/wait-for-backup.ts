import { setTimeout as sleep } from "node:timers/promises";
import type { BackupStatus } from "../../../../control/api/resources/backup-resources.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";
import { showProgress } from "../../command-line/screen-io.ts";
import { type AdminOptions, ask, askPatiently } from "../admin.ts";
import { noteOnInterrupt, pollEveryMs, showJob } from "../wait-for-job.ts";

/** Starts a backup of the volumes, and shows its progress until it has ended. */
export async function waitForBackups(
  options: AdminOptions,
  given: string[],
  repository: string,
): Promise<BackupStatus[]> {
  const known = await ask(options, "GET /v1/backup-status");
  const begun = await ask(options, "POST /v1/backups", { volumes: given, repository });
  // Prefer the volume names in the reply, because the user may have given uuids.
  const named = begun.items.map(({ volume }) => volume);
  const volumes = named.length === new Set(given).size ? named : given;
  const ofRun = (backupStatuses: readonly BackupStatus[]) =>
    backupStatuses.filter(
      (status) => status.repository === repository && volumes.includes(status.volume),
    );
  const before = ofRun(known.items);
  const stopTelling = noteOnInterrupt("`endisk backup status` shows how far it is");
  for (;;) {
    const found = await askPatiently(options, "GET /v1/backup-status");
    const run = found === null ? null : runOf(before, ofRun(found.items), volumes);
    if (run !== null && !run.isOver) showRun(run.at);
    else if (run !== null) {
      showProgress(null);
      stopTelling();
      if (run.lacking.length === 0) return run.made;
      throw await whyLacking(run.lacking, (name) =>
        ask(options, "GET /v1/volumes/{name}", { name }),
      );
    }
    await sleep(pollEveryMs);
  }
}

/** The status has no row for a name that is gone, though the backup of that volume goes on. */
export async function whyLacking(
  names: readonly string[],
  lookUp: (name: string) => Promise<unknown>,
): Promise<CommandError> {
  for (const name of names) {
    try {
      await lookUp(name);
    } catch (error) {
      if (!(error instanceof CommandError) || error.exit !== exitCode.notFound) throw error;
      const message = `volume ${name} was renamed or deleted during its backup; \`endisk status\` shows whether the backup goes on, and \`endisk backup list\` whether it is complete`;
      return new CommandError(exitCode.notFound, message);
    }
  }
  const message = `no backup was made of ${names.join(", ")}; \`endisk events\` says what happened`;
  return new CommandError(exitCode.failed, message);
}

type Run =
  | { readonly isOver: false; readonly at: BackupStatus }
  | {
      readonly isOver: true;
      readonly made: BackupStatus[];
      /** Volumes that got no backup, because the backup was aborted. */
      readonly lacking: string[];
    };

/** Determines a backup's progress by comparing the current status with that before it began. */
export function runOf(
  before: readonly BackupStatus[],
  now: readonly BackupStatus[],
  volumes: readonly string[],
): Run {
  const at = now.find(({ run }) => run !== undefined);
  if (at !== undefined) return { isOver: false, at };
  const lastOf = (name: string) => before.find(({ volume }) => volume === name)?.lastGoodAt ?? "";
  const made = now.filter(({ volume, lastGoodAt }) => lastGoodAt && lastGoodAt !== lastOf(volume));
  const lacking = volumes.filter((name) => !made.some(({ volume }) => volume === name));
  return { isOver: true, made, lacking };
}

function showRun({ volume, repository, run, fault }: BackupStatus): void {
  showJob({ ...run, what: `backing up ${volume} to ${repository}`, waitsFor: fault });
}
