import fs, { type FileHandle } from "node:fs/promises";
import { BackupReader } from "../../../brick/backup/backup-reader.ts";
import type { BackupRecord, NamedBackup } from "../../../brick/backup/backup-record.ts";
import { Repository } from "../../../brick/backup/repository.ts";
import { type DamagedRange, type RestoreTarget, restoreTo } from "../../../brick/backup/restore.ts";
import { backupWithDigest, listBackups } from "../../../brick/backup/retention.ts";
import { openStore } from "../../../brick/backup/store/open-store-io.ts";
import type { RepositoryAccess } from "../../../brick/backup/store/repository-access.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { writeAll } from "../data-folder/write-all-io.ts";

/** Restores backups without a cluster, using only a recovery file. */

/** Lists the repository's backups, newest first. Rejects with a StoreError. */
export async function backupsIn(access: RepositoryAccess): Promise<NamedBackup[]> {
  return listBackups(await Repository.open(openStore(access), access.identity));
}

/** The restore target is a block device whose size differs from the backup's. */
class TargetSizeError extends Error {
  override readonly name = "TargetSizeError";
}

/**
 * Writes a backup, chosen by a prefix of its digest, to a file or a disk. Data that the target
 * already has is not fetched, so an interrupted restore resumes. Rejects with a StoreError, a
 * DamagedBackupError or a file system error.
 */
export async function restoreToFile(
  access: RepositoryAccess,
  digest: string,
  path: string,
  progress: (doneBytes: number, totalBytes: number) => void,
): Promise<{ record: BackupRecord; damaged: DamagedRange[] }> {
  const repository = await Repository.open(openStore(access), access.identity);
  const { record } = backupWithDigest(await listBackups(repository), digest);
  const reader = await BackupReader.open(repository, record);
  const file = await openTarget(path);
  try {
    await setSize(file, path, record.sizeBytes);
    const damaged = await restoreTo(reader, targetOf(file), progress);
    await file.sync();
    return { record, damaged };
  } finally {
    await file.close();
  }
}

/** Opens the target file, and creates it if it does not exist. */
async function openTarget(path: string): Promise<FileHandle> {
  try {
    return await fs.open(path, "r+");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
    return fs.open(path, "wx+", 0o600);
  }
}

async function setSize(file: FileHandle, path: string, sizeBytes: number): Promise<void> {
  const stats = await file.stat();
  if (stats.isFile()) return file.truncate(sizeBytes);
  const probe = await file.read(Buffer.alloc(1), 0, 1, sizeBytes - 1);
  if (probe.bytesRead === 1) return;
  throw new TargetSizeError(`${path} is smaller than the volume, which has ${sizeBytes} bytes`);
}

function targetOf(file: FileHandle): RestoreTarget {
  return {
    read: async (offsetBytes) => {
      const block = Buffer.alloc(grainBytes);
      await file.read(block, 0, grainBytes, offsetBytes);
      return block;
    },
    write: (offsetBytes, block) => writeAll(file, block, offsetBytes),
  };
}
