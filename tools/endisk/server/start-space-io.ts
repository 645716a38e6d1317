import {
  closeSync,
  constants,
  fsyncSync,
  ftruncateSync,
  rmSync,
  statfsSync,
  statSync,
} from "node:fs";
import { dirname, join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { spaceAboveFloorShare } from "../../../brick/log/segment-preparation.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { errorCodeOf } from "../../../brick/platform/linux/error-code-io.ts";
import { spaceOf } from "../../../brick/platform/linux/file-system-space.ts";
import { openPlainFile } from "../../../brick/platform/linux/plain-file-io.ts";
import type { Log } from "../../../brick/platform/log-levels.ts";
import type { NoSpaceError } from "../../../brick/platform/platform.ts";
import { isShortage, type Shortage, shortages } from "../../../brick/platform/shortages.ts";
import { MiB } from "../../../brick/sizes.ts";
import {
  lackText,
  startRetryMs,
  startupReservePath,
} from "../../../brick/store/space/startup-reserve.ts";
import { diskFloorBytesDefault } from "../../../brick/store/store-options.ts";
import { BrickStartError } from "../command-line/brick-options.ts";
import { readIdentity } from "../data-folder/brick-identity-io.ts";
import { replaceProcess } from "../runtime/memory-exec-io.ts";

export const storeFolderName = "store";
/** How much reserved space is released so that one small file can be written on a full disk. */
const smallFileBytes = 64 * 1024;

/** Disk space that an empty brick uses; 20 MiB were measured. */
const newBrickBytes = 24 * MiB;

/** The free space that this many new bricks need on one file system, to not start out full. */
function newBricksSpaceBytes(bricks: number): number {
  return diskFloorBytesDefault * (1 + spaceAboveFloorShare) + bricks * newBrickBytes;
}

/** Throws if the file system has too little space. `folder` need not exist yet. */
export function requireSpace(
  folder: string,
  bricks: number,
  freeBytes = freeBytesOf(folder),
): void {
  if (freeBytes < newBricksSpaceBytes(bricks)) throw noSpace(folder, bricks, freeBytes);
}

function noSpace(folder: string, bricks: number, freeBytes: number, code: Shortage = "ENOSPC") {
  const [what, verb] = bricks === 1 ? ["a new brick", "needs"] : [`${bricks} new bricks`, "need"];
  const needed = `${what} ${verb} ${sizeText(newBricksSpaceBytes(bricks))}`;
  const there = `its file system has space for ${sizeText(freeBytes)}`;
  const refusal = `, but takes no more files or bytes${shortages[code].cause}`;
  const quota = freeBytes < newBricksSpaceBytes(bricks) ? "" : refusal;
  const where = resolve(folder);
  return new BrickStartError(
    "no_space",
    `cannot make ${what} in ${where}: ${there}${quota}, ${needed}; make space and try again`,
  );
}

/** Free space of the file system that has, or will have, this folder. */
function freeBytesOf(folder: string): number {
  for (let at = resolve(folder); ; at = dirname(at)) {
    const isThere = statSync(at, { throwIfNoEntry: false }) !== undefined;
    if (!isThere && at !== dirname(at)) continue;
    return spaceOf(statfsSync(at)).freeBytes;
  }
}

/**
 * Runs `action`, which writes a small file before the store is open. If the disk is full, it
 * shrinks the reserve file that a brick keeps for this case; once that is used up, it retries until
 * there is space. A new brick has no reserve file, so it fails and reports the space it needs.
 */
export async function withStartSpace<T>(
  dataFolder: string,
  log: Log,
  action: () => T | Promise<T>,
): Promise<T> {
  for (let isLogged = false; ;) {
    let code: string;
    try {
      return await action();
    } catch (error) {
      code = errorCodeOf(error);
      if (!isShortage(code)) throw error;
    }
    const freeBytes = freeBytesOf(dataFolder);
    if (readIdentity(dataFolder) === null) throw noSpace(dataFolder, 1, freeBytes, code);
    const reservePath = join(dataFolder, storeFolderName, startupReservePath);
    if (code !== "ENOINODE" && shrinkReserve(reservePath)) continue;
    const facts = lackText(code, freeBytes, smallFileBytes);
    const again = `trying again every ${startRetryMs / 1000} s`;
    if (!isLogged)
      log(`cannot start, the file system of ${dataFolder} is full${facts}; ${again}`, "error");
    isLogged = true;
    await sleep(startRetryMs);
  }
}

/** A start that found no space halfway cannot be undone, so a new process begins it again. */
export async function restartForSpace(dataFolder: string, log: Log, { code }: NoSpaceError) {
  const again = `trying again in ${startRetryMs / 1000} s`;
  const full = `full${shortages[code].cause}`;
  log(`cannot start, the file system of ${dataFolder} is ${full}; ${again}`, "error");
  await sleep(startRetryMs);
  replaceProcess();
}

/** Shrinks the reserve file to make space for one small file. False if no reserve is left. */
function shrinkReserve(path: string): boolean {
  const sizeBytes = statSync(path, { throwIfNoEntry: false })?.size ?? 0;
  if (sizeBytes === 0) return false;
  const file = openPlainFile(path, constants.O_RDWR);
  try {
    ftruncateSync(file, Math.max(0, sizeBytes - smallFileBytes));
    fsyncSync(file);
  } catch (error) {
    // At its quota, btrfs refuses to truncate a file, but still deletes it.
    if (!isShortage(errorCodeOf(error))) throw error;
    rmSync(path);
  } finally {
    closeSync(file);
  }
  return true;
}
