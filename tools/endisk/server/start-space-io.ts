import { closeSync, constants, fsyncSync, ftruncateSync, statfsSync, statSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { spaceAboveFloorShare } from "../../../brick/log/segment-preparation.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { openPlainFile } from "../../../brick/platform/linux/plain-file-io.ts";
import type { Log } from "../../../brick/platform/log-levels.ts";
import { MiB } from "../../../brick/sizes.ts";
import { startRetryMs, startupReservePath } from "../../../brick/store/space/startup-reserve.ts";
import { diskFloorBytesDefault } from "../../../brick/store/store-options.ts";
import { BrickStartError } from "../command-line/brick-options.ts";
import { readIdentity } from "../data-folder/brick-identity-io.ts";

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

function noSpace(folder: string, bricks: number, freeBytes: number): BrickStartError {
  const [what, verb] = bricks === 1 ? ["a new brick", "needs"] : [`${bricks} new bricks`, "need"];
  const needed = `${what} ${verb} ${sizeText(newBricksSpaceBytes(bricks))}`;
  const there = `its file system has space for ${sizeText(freeBytes)}`;
  const quota = freeBytes < newBricksSpaceBytes(bricks) ? "" : ", but takes no more files or bytes";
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
    const { bavail, bsize } = statfsSync(at);
    return bavail * bsize;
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
  for (let isLogged = false; ; ) {
    try {
      return await action();
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code !== "ENOSPC" && code !== "EDQUOT") throw error;
    }
    const freeBytes = freeBytesOf(dataFolder);
    if (readIdentity(dataFolder) === null) throw noSpace(dataFolder, 1, freeBytes);
    if (shrinkReserve(join(dataFolder, storeFolderName, startupReservePath))) continue;
    const facts = `${sizeText(freeBytes)} free, ${sizeText(smallFileBytes)} needed`;
    const again = `trying again every ${startRetryMs / 1000} s`;
    if (!isLogged)
      log(`cannot start, the file system of ${dataFolder} is full: ${facts}; ${again}`, "error");
    isLogged = true;
    await sleep(startRetryMs);
  }
}

/** Shrinks the reserve file to make space for one small file. False if no reserve is left. */
function shrinkReserve(path: string): boolean {
  const sizeBytes = statSync(path, { throwIfNoEntry: false })?.size ?? 0;
  if (sizeBytes === 0) return false;
  const file = openPlainFile(path, constants.O_RDWR);
  try {
    ftruncateSync(file, Math.max(0, sizeBytes - smallFileBytes));
    fsyncSync(file);
  } finally {
    closeSync(file);
  }
  return true;
}
