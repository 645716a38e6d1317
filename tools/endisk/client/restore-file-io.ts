import { randomBytes } from "node:crypto";
import { createWriteStream, statSync } from "node:fs";
import fs, { type FileHandle } from "node:fs/promises";
import { pipeline } from "node:stream/promises";
import { chooseBackup } from "../../../brick/backup/backup-choice.ts";
import { BackupReader } from "../../../brick/backup/backup-reader.ts";
import { backupsFolder } from "../../../brick/backup/backup-record.ts";
import { type FoundBackup, foundBackups } from "../../../brick/backup/found-backup.ts";
import { Repository } from "../../../brick/backup/repository.ts";
import {
  type DamagedRange,
  type RestoreTarget,
  restoreTo,
  streamOf,
} from "../../../brick/backup/restore.ts";
import { openStore } from "../../../brick/backup/store/open-store-io.ts";
import type { RepositoryAccess } from "../../../brick/backup/store/repository-access.ts";
import { nextDataIn } from "../../../brick/platform/linux/c-library-io.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { failureOf } from "../command-line/failure.ts";
import { UsageError } from "../command-line/options.ts";
import { sayNote } from "../command-line/output-io.ts";
import { writeAll } from "../data-folder/write-all-io.ts";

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
 * Whether the path is standard output ("-"), or something else that can only be written in order.
 */
function isStream(path: string): boolean {
  const found = path === "-" ? undefined : statSync(path, { throwIfNoEntry: false });
  return (
    isStandardOutput(path) || (found !== undefined && (found.isFIFO() || found.isCharacterDevice()))
  );
}

export function isStandardOutput(path: string): boolean {
  return path === "-" || path === "/dev/stdout";
}

/**
 * Writes a backup, chosen by a prefix of its id or digest, to a file, a disk or a stream. Data that
 * a file or disk already has is not fetched, so an interrupted restore resumes. Rejects with a
 * CommandError, a StoreError, a DamagedBackupError or a file system error.
 */
export function restoreToFile(
  access: RepositoryAccess,
  digits: string,
  path: string,
  progress: (doneBytes: number, totalBytes: number) => void,
): Promise<{ backup: FoundBackup; damaged: DamagedRange[] }> {
  return withRepository(access, async (repository) => {
    const chosen = chooseBackup(await foundBackups(repository), digits, "restore");
    if (!chosen.ok) {
      const code = chosen.code === "not_found" ? exitCode.notFound : exitCode.conflict;
      throw new CommandError(code, `${access.address} ${chosen.why}`);
    }
    const { backup } = chosen;
    const named = await repository.backup(backupsFolder + backup.backup);
    if (named === null) throw new CommandError(exitCode.notFound, "the backup was just deleted");
    const reader = await BackupReader.open(repository, named.record);
    try {
      if (!isStream(path)) return { backup, damaged: await writeFile(reader, path, progress) };
      const stream = isStandardOutput(path) ? process.stdout : createWriteStream(path);
      await pipeline(streamOf(reader, progress), stream);
      return { backup, damaged: [] };
    } catch (error) {
      throw writeFailure(error, path);
    }
  });
}

/** The system's error for a failed write names no file. Other errors are returned as they are. */
export function writeFailure(error: unknown, path: string): unknown {
  const { code, syscall } = error as NodeJS.ErrnoException;
  if (!["write", "ftruncate", "fsync"].includes(syscall ?? "")) return error;
  const target = isStandardOutput(path) ? "the output" : path;
  const { text, exit } = failureOf(Object.assign(error as Error, { path: target }));
  const why = code === "EPIPE" ? `${target} was closed by its reader` : text;
  const resume = isStream(path) ? "" : "; --overwrite resumes it";
  return new CommandError(exit, `${why}; the restore is incomplete${resume}`);
}

/** Throws unless a restore may write to `path`. */
export function checkTarget(path: string, recoveryFile: string, mayOverwrite: boolean): void {
  const target = isStream(path) ? undefined : statSync(path, { throwIfNoEntry: false });
  if (target === undefined) return;
  const { dev, ino } = statSync(recoveryFile);
  if (target.dev === dev && target.ino === ino) {
    throw new UsageError(`--to ${path} is the recovery file: choose another name`);
  }
  if (mayOverwrite) return;
  const message = `${path} exists: choose another name, or give --overwrite to lose what is in it`;
  throw new CommandError(exitCode.conflict, message);
}

async function writeFile(
  reader: BackupReader,
  path: string,
  progress: (doneBytes: number, totalBytes: number) => void,
): Promise<DamagedRange[]> {
  const file = await openTarget(path);
  try {
    await setSize(file, path, reader.sizeBytes);
    const damaged = await restoreTo(reader, targetOf(file), progress);
    await file.sync();
    return damaged;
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
  const message = `${path} is smaller than the volume, which has ${sizeBytes} bytes`;
  throw new CommandError(exitCode.conflict, message);
}

function targetOf(file: FileHandle): RestoreTarget {
  return {
    mayHaveData: (offsetBytes, lengthBytes) =>
      nextDataIn(file.fd, offsetBytes) < offsetBytes + lengthBytes,
    read: async (offsetBytes) => {
      const block = Buffer.alloc(grainBytes);
      await file.read(block, 0, grainBytes, offsetBytes);
      return block;
    },
    write: (offsetBytes, block) => writeAll(file, block, offsetBytes),
  };
}
