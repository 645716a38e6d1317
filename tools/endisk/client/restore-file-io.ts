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

/** Gets backups back without any cluster: a recovery file is enough. */

/** Newest first. Rejects with a StoreError. */
export async function backupsIn(access: RepositoryAccess): Promise<NamedBackup[]> {
  return listBackups(await Repository.open(openStore(access), access.identity));
}

/** The target is a disk of another size. */
class TargetSizeError extends Error {
  override readonly name = "TargetSizeError";
}

/**
 * Writes the backup whose digest begins with these digits to a file or a disk. What is there
 * already is not fetched, so an interrupted restore goes on where it was. Rejects with a
 * StoreError, a DamagedBackupError, or what the file system says.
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

/** Made if there is none. */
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
