import { closeSync, constants, ftruncateSync, mkdirSync, writeSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { lockFile } from "../../../brick/platform/linux/c-library-io.ts";
import { errorCodeOf } from "../../../brick/platform/linux/error-code-io.ts";
import { openPlainFile, readPlainFile } from "../../../brick/platform/linux/plain-file-io.ts";
import { DiskError } from "../../../brick/platform/platform.ts";
import { isShortage } from "../../../brick/platform/shortages.ts";
import { BrickStartError } from "../command-line/brick-options.ts";
import { requireOwnFolder, requireTrustedParents } from "../data-folder/folder-owner-io.ts";

/** How long to retry the lock. A dying process or a `pidFileHolder` check may hold it briefly. */
const lockWaitMsMax = 500;
const lockRetryMs = 20;

export function pidFileIn(folder: string): string {
  return join(folder, "brick.pid");
}

export interface PidFile {
  release(): void;
  /** Clears the process id, but keeps the lock until the process exits. */
  endWithProcess(): void;
}

/**
 * Locks a folder for this process. Ownership is decided by the file lock, not by the pid in the
 * file, because pids are reused and differ between containers. The kernel releases the lock when
 * the process ends; children do not inherit it (O_CLOEXEC). The file is never removed: otherwise
 * two processes could lock two different files of the same name.
 * @param needsPid If false, the lock alone will do on a full file system.
 * @throws BrickStartError if the folder is in use, or if root would write into another user's.
 */
export async function takePidFile(path: string, { needsPid = true } = {}): Promise<PidFile> {
  requireTrustedParents(dirname(path));
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  requireOwnFolder(dirname(path));
  // Open for writing, because NFS refuses the lock otherwise.
  const file = openPlainFile(path, constants.O_RDWR | constants.O_CREAT | constants.O_APPEND);
  try {
    const until = performance.now() + lockWaitMsMax;
    while (!lock(file, path)) {
      if (performance.now() > until) {
        const where = resolve(dirname(path));
        throw new BrickStartError("in_use", `${where} is in use by ${holderName(path)}`);
      }
      await sleep(lockRetryMs);
    }
    const writePid = () => {
      ftruncateSync(file, 0);
      writeSync(file, `${process.pid}\n`);
    };
    if (needsPid) writePid();
    else unlessFull(writePid);
  } catch (error) {
    closeSync(file);
    throw error;
  }
  return {
    release: () => {
      clear(file);
      closeSync(file);
    },
    endWithProcess: () => clear(file),
  };
}

/** On a full file system the process id may stay, as it does after a crash. */
function clear(file: number): void {
  unlessFull(() => ftruncateSync(file, 0));
}

function unlessFull(change: () => void): void {
  try {
    change();
  } catch (error) {
    if (!isShortage(errorCodeOf(error))) throw error;
  }
}

function lock(file: number, path: string): boolean {
  try {
    return lockFile(file, "exclusive");
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    const why = `${resolve(path)} cannot be locked (${error.code})`;
    const what = "without locks two processes could use one folder";
    throw new BrickStartError("invalid", `${why}, and ${what}: choose another file system`);
  }
}

/** The process id in the file; null after a clean stop. */
export function readPid(path: string): number | null {
  const pid = Number(readPlainFile(path)?.toString());
  return Number.isSafeInteger(pid) && pid > 0 ? pid : null;
}

/** Describes the process that uses the folder, or returns null. */
export function pidFileHolder(path: string): string | null {
  let file: number;
  try {
    file = openPlainFile(path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return null;
    throw error;
  }
  try {
    return lockFile(file, "shared") ? null : holderName(path);
  } finally {
    closeSync(file);
  }
}

/**
 * Keeps bricks from starting in a stopped brick's folder until this process exits. It writes
 * nothing, so it works on read-only file systems.
 */
export function keepStopped(path: string): void {
  let file: number;
  try {
    file = openPlainFile(path);
  } catch (error) {
    // The file is missing if the brick never ran, and may be missing in a copy of its folder.
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return;
    throw error;
  }
  try {
    if (lockFile(file, "shared")) return;
  } catch (error) {
    // The file system does not support locks, so no brick can run there either.
    if (error instanceof DiskError) return;
    throw error;
  }
  const where = resolve(dirname(path));
  throw new BrickStartError("in_use", `${where} is in use by ${holderName(path)}: stop it first`);
}

/** Describes the process that has the lock. It may be in another container or machine. */
function holderName(path: string): string {
  const pid = readPid(path);
  if (pid === null) return "another process";
  try {
    process.kill(pid, 0);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EPERM") {
      return "a process of another container or machine";
    }
  }
  return `process ${pid}`;
}
