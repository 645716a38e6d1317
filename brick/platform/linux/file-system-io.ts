import fs from "node:fs";
import { join } from "node:path";
import { DiskError, isNoSpace, type SpaceNeed } from "../platform.ts";
import { disableCopyOnWrite, reserveFileSpace } from "./c-library-io.ts";
import { call } from "./disk-call.ts";
import { lacksInodes } from "./error-code-io.ts";
import { spaceOf } from "./file-system-space.ts";

/** Where file systems differ: in what they do with an overwrite, and in what statfs(2) hides. */

/** Values of `f_type`. */
const btrfs = 0x9123683e;
const zfs = 0x2fc12fc1;
/** Linux's O_TMPFILE. */
const nameless = 0o20000000 | fs.constants.O_DIRECTORY;

export function statFileSystem(folder: string): Promise<fs.StatsFs> {
  return call((done) => fs.statfs(folder, done));
}

/**
 * Btrfs keeps an old extent until all of it is overwritten, so overwrites of slots would fill it.
 * There, new files in the folder and its subfolders are written in place from now on. ZFS has no
 * such setting. Returns `Disk.reservesNothing`.
 */
export async function preferWritesInPlace(folder: string): Promise<{ reservesNothing: boolean }> {
  const { type } = await statFileSystem(folder);
  if (type === btrfs) {
    const entries = fs.readdirSync(folder, { withFileTypes: true });
    for (const { name } of [{ name: "." }, ...entries.filter((entry) => entry.isDirectory())]) {
      // Another user's folder, such as lost+found, has none of the brick's files.
      const opened = await fs.promises.open(join(folder, name)).catch(() => null);
      if (opened !== null) disableCopyOnWrite(opened.fd);
      await opened?.close();
    }
  }
  return { reservesNothing: type === zfs };
}

/** See `Disk.checkLimits`. Only an attempt reveals every kind of quota. */
export async function checkLimits(folder: string, { bytes, files }: SpaceNeed): Promise<void> {
  const stats = await statFileSystem(folder);
  if (lacksInodes(stats, files))
    throw new DiskError("ENOINODE", `${stats.ffree} inodes are free, ${files} are needed`);
  // For a moment the attempt takes the space, so it leaves as much again to other writers.
  const triedBytes = Math.min(bytes, spaceOf(stats).freeBytes - bytes);
  let fd: number;
  try {
    fd = await call((done) => fs.open(folder, nameless | fs.constants.O_RDWR, 0o600, done));
  } catch (error) {
    if (isNoSpace(error)) throw error;
    return;
  }
  try {
    if (triedBytes > 0) await reserveFileSpace(fd, 0, triedBytes);
  } finally {
    await call((done) => fs.close(fd, done));
  }
}
