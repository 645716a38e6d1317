import { existsSync, type StatsFs, statfsSync } from "node:fs";
import { constants } from "node:os";
import { dirname } from "node:path";
import { MiB } from "../../sizes.ts";
import { spaceOf } from "./file-system-space.ts";

/**
 * A system error's `code` does not say what has run out. Node.js has no name for EDQUOT, and the
 * system has one code for bytes and for inodes. This file tells the three apart.
 */

/** XFS counts its free inodes by its free blocks, so a full one seems to lack both. */
const freeBytesMin = 4 * MiB;

/**
 * The error's code, which may be any of shortages.ts, or "" if it has none.
 * @param path What was being created. Without it, a lack of inodes stays ENOSPC.
 */
export function errorCodeOf(error: unknown, path?: string): string {
  const { code = "", errno, path: named = path } = (error ?? {}) as NodeJS.ErrnoException;
  if (errno === -constants.errno.EDQUOT) return "EDQUOT";
  if (code !== "ENOSPC" || named === undefined) return code;
  let existing = path ?? named;
  while (!existsSync(existing) && existing !== dirname(existing)) existing = dirname(existing);
  try {
    return lacksInodes(statfsSync(existing), 1) ? "ENOINODE" : code;
  } catch {
    return code;
  }
}

/** Whether there are bytes for new files, but too few inodes. Btrfs has no limit, and reports 0. */
export function lacksInodes(stats: StatsFs, count: number): boolean {
  return stats.files > 0 && stats.ffree < count && spaceOf(stats).freeBytes >= freeBytesMin;
}
