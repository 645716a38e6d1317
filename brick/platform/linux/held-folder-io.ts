import fs from "node:fs";
import { resolve } from "node:path";
import { DiskError } from "../platform.ts";
import { call } from "./disk-call.ts";

/**
 * A path names whatever is mounted there at the moment. After `umount -l`, a brick that opened its
 * files by path would go on in the bare mount point, on another disk. So it holds its folders open,
 * and reaches every file through that descriptor.
 */

export interface HeldFolder {
  /** Leads to the folder wherever that is now. Child processes can use it too. */
  readonly path: string;
  /** Rejects with a DiskError of code ESTALE if the given path no longer leads to the folder. */
  requireInPlace(): Promise<void>;
}

/**
 * Folders stay open until the process ends. Each has one descriptor, because RocksDB notices only
 * by the path that a process has opened a store twice.
 */
const descriptors = new Map<string, number>();

/** A bare mount point lacks the folder, or belongs to root and cannot be searched. */
const goneCodes = ["ENOENT", "EACCES"];

/** Throws the errors of node:fs. */
export function holdFolder(given: string): HeldFolder {
  const folder = resolve(given);
  const opened = fs.openSync(folder, fs.constants.O_RDONLY | fs.constants.O_DIRECTORY);
  const id = idOf(fs.fstatSync(opened, { bigint: true }));
  if (descriptors.has(id)) fs.closeSync(opened);
  else descriptors.set(id, opened);
  return {
    path: `/proc/${fs.readlinkSync("/proc/self")}/fd/${descriptors.get(id)}`,
    requireInPlace: async () => {
      const found = await call<fs.BigIntStats | undefined>((done) =>
        fs.stat(folder, { bigint: true }, (error, stats) =>
          done(goneCodes.includes(error?.code ?? "") ? null : error, stats),
        ),
      );
      if (found !== undefined && idOf(found) === id) return;
      throw new DiskError("ESTALE", "its disk was unmounted, or its folder was moved or deleted");
    },
  };
}

function idOf({ dev, ino }: fs.BigIntStats): string {
  return `${dev} ${ino}`;
}
