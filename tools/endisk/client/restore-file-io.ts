import { randomBytes } from "node:crypto";
import { findBackup } from "../../../brick/backup/backup-choice.ts";
import { BackupReader } from "../../../brick/backup/backup-reader.ts";
import { backupsFolder } from "../../../brick/backup/backup-record.ts";
import { type FoundBackup, foundBackups } from "../../../brick/backup/found-backup.ts";
import { Repository } from "../../../brick/backup/repository.ts";
import {
  type DamagedRange,
  dataBytesOf,
  restoreTo,
  streamOf,
} from "../../../brick/backup/restore.ts";
import { openStore } from "../../../brick/backup/store/open-store-io.ts";
import type { RepositoryAccess } from "../../../brick/backup/store/repository-access.ts";
import { restoreWarnings } from "../../../control/backup/restore-warnings.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { sayNote } from "../command-line/output-io.ts";
import { checkDestination, refuseOwnInput, writeDisk } from "../transfer/destination-io.ts";
import type { Destination } from "../transfer/destination-options.ts";
import type { RawTarget } from "../transfer/raw-target-io.ts";

/** Restores backups without a cluster, using only a recovery file. */

/** Lists the repository's backups, newest first. Rejects with a StoreError. */
export function backupsIn(access: RepositoryAccess): Promise<FoundBackup[]> {
  return withRepository(access, foundBackups);
}

/** Runs `act`, and then names the backup servers that have sent wrong data. */
async function withRepository<Result>(
  access: RepositoryAccess,
  act: (repository: Repository) => Promise<Result>,
) {
  const store = openStore(access);
  try {
    return await act(await Repository.open(store, { ...access, random: randomBytes }));
  } finally {
    for (const link of store.links ?? []) {
      const damage = link.takeDamage();
      if (damage !== "") sayNote(`backup server ${link.name}: ${damage}`);
    }
  }
}

/**
 * Writes a backup, chosen as by `findBackup`, to a file, a disk or a stream. Data that a
 * file or disk already has is not fetched, so an interrupted restore resumes. Rejects with a
 * CommandError, a StoreError, a DamagedBackupError or a file system error.
 */
export function restoreToFile(
  access: RepositoryAccess,
  name: string,
  to: Destination,
  progress: (doneBytes: number, totalBytes: number) => void,
  atMs?: number,
): Promise<{ backup: FoundBackup; damaged: DamagedRange[] }> {
  return withRepository(access, async (repository) => {
    const backups = await foundBackups(repository, atMs ? "" : name);
    const chosen = findBackup(backups, { name }, atMs);
    if (!chosen.ok) {
      const code = chosen.code === "not_found" ? exitCode.notFound : exitCode.conflict;
      throw new CommandError(code, `${access.address} ${chosen.why}`);
    }
    const { backup } = chosen;
    for (const text of restoreWarnings(backups, backup, { name }, atMs))
      sayNote(`warning: ${text}`);
    const named = await repository.backup(backupsFolder + backup.backup);
    if (named === null) throw new CommandError(exitCode.notFound, "the backup was just deleted");
    const reader = await BackupReader.open(repository, named.record);
    let damaged: DamagedRange[] = [];
    const writeRaw = async (target: RawTarget) => {
      if (target.read !== undefined) damaged = await restoreTo(reader, target, progress);
      else for await (const bytes of streamOf(reader, progress)) await target.write(0, bytes);
    };
    const disk = { sizeBytes: reader.sizeBytes, dataBytes: () => dataBytesOf(reader), writeRaw };
    await writeDisk({ note: sayNote }, { ...disk, isResumable: true }, to);
    return { backup, damaged };
  });
}

/** Rejects unless a restore may write there. */
export async function checkTarget(
  to: Destination,
  recoveryFile: string,
  address: string,
): Promise<void> {
  refuseOwnInput(to, recoveryFile, "the recovery file");
  if (address.startsWith("/")) refuseOwnInput(to, address, "a part of the repository");
  await checkDestination(to);
}
