import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import type { BackupStatus } from "../../../../control/api/resources/backup-resources.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";
import { showProgress } from "../../command-line/screen-io.ts";
import { type AdminOptions, ask, askPatiently } from "../admin.ts";
import { noteOnInterrupt, pollEveryMs, showJob } from "../wait-for-job.ts";

interface Named {
  readonly name: string;
  readonly uuid: string;
}

/** Starts a backup of the volumes, and shows its progress until it has ended. */
export async function waitForBackups(
  options: AdminOptions,
  given: string[],
  repository: string,
): Promise<BackupStatus[]> {
  const lookUp = (name: string) => ask(options, "GET /v1/volumes/{name}", { name });
  const chosen: Named[] = [];
  for (const name of given) chosen.push(await lookUp(name));
  // The status has names. The request has uuids, as a name may change hands during the wait.
  const volumes = chosen.map(({ name }) => name);
  const uuids = chosen.map(({ uuid }) => uuid);
  const ofRun = (backupStatuses: readonly BackupStatus[]) =>
    backupStatuses.filter(
      (status) => status.repository === repository && volumes.includes(status.volume),
    );
  const before = await beginInTurn(
    async () => ofRun((await ask(options, "GET /v1/backup-status")).items),
    () => ask(options, "POST /v1/backups", { volumes: uuids, repository }),
  );
  const stopTelling = noteOnInterrupt("`endisk backup status` shows how far it is");
  for (;;) {
    const found = await askPatiently(options, "GET /v1/backup-status");
    const run = found === null ? null : runOf(before, ofRun(found.items), volumes);
    if (run !== null && !run.isOver) showRun(run.at);
    else if (run !== null) {
      showProgress(null);
      stopTelling();
      await requireSameNames(chosen, lookUp);
      if (run.lacking.length === 0) return run.made;
      const message = `no backup was made of ${run.lacking.join(", ")}; \`endisk events\` says what happened`;
      throw new CommandError(exitCode.failed, message);
    }
    await sleep(pollEveryMs);
  }
}

/**
 * Begins a backup once the running ones of its volumes have ended, and returns their status then.
 * A running backup cannot stand in for the new one, as it lacks the latest writes. Throws the
 * cluster's refusal if one is stalled, or if a schedule begins them without a pause.
 */
export async function beginInTurn(
  readStatus: () => Promise<BackupStatus[]>,
  begin: () => Promise<unknown>,
): Promise<BackupStatus[]> {
  const awaited = new Set<string>();
  for (; ; await sleep(pollEveryMs)) {
    const before = await readStatus();
    const running = before.find(({ run }) => run !== undefined);
    if (running) awaited.add(`${running.volume} ${running.lastGoodAt}`);
    if (running && running.fault === undefined && awaited.size <= before.length) {
      showJob({ ...running.run, what: `waiting for an earlier backup of ${running.volume}` });
      continue;
    }
    showProgress(null);
    try {
      await begin();
      return before;
    } catch (error) {
      const isConflict = error instanceof CommandError && error.exit === exitCode.conflict;
      // A schedule may have begun a backup since the status was read.
      if (!isConflict || running || isDeepStrictEqual(before, await readStatus())) throw error;
    }
  }
}

/** The status goes by names, so it says nothing about a volume that has lost its name. */
export async function requireSameNames(
  volumes: readonly Named[],
  lookUp: (name: string) => Promise<Named>,
): Promise<void> {
  for (const { name, uuid } of volumes) {
    const found = await lookUp(name).catch((error) => {
      if (!(error instanceof CommandError) || error.exit !== exitCode.notFound) throw error;
    });
    if (found?.uuid === uuid) continue;
    const message = `volume ${name} was renamed or deleted during its backup; \`endisk status\` shows whether the backup goes on, and \`endisk backup list\` whether it is complete`;
    throw new CommandError(exitCode.notFound, message);
  }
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
