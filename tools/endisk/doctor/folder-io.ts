import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { basename, dirname, join, relative, resolve } from "node:path";
import { type Mount, mountOf, mountsIn } from "../../linux/mounts.ts";
import { namesAt, textAt } from "../../linux/optional-files-io.ts";
import type { FolderFacts } from "./machine-checks.ts";

const blockBytes = 4096;
const syncsMax = 9;
const syncingMsMax = 1000;

/** Gathers the facts of a folder that may not exist yet. It leaves no file behind. */
export function folderFacts(folder: string): FolderFacts {
  const path = realPathOf(folder);
  const existing = nearestExisting(path);
  // The write comes first, because it triggers an automount.
  const sync = timeSync(existing);
  const mount = mountOf(path, mountsIn(textAt("/proc/self/mountinfo")));
  const { bavail, bsize } = "ms" in sync ? fs.statfsSync(existing) : { bavail: 0, bsize: 0 };
  return { path, mount, disks: mount ? disksOf(mount) : [], freeBytes: bavail * bsize, sync };
}

/** The absolute path, with the links resolved in the part that exists. */
export function realPathOf(given: string): string {
  const existing = nearestExisting(resolve(given));
  return join(fs.realpathSync(existing), relative(existing, resolve(given)));
}

function nearestExisting(path: string): string {
  return fs.existsSync(path) ? path : nearestExisting(dirname(path));
}

/** Overwrites one block again and again, as a brick overwrites its preallocated log. */
function timeSync(folder: string): FolderFacts["sync"] {
  const path = join(folder, `.endisk-doctor-${randomBytes(8).toString("hex")}`);
  const timesMs: number[] = [];
  let file: number | undefined;
  try {
    file = fs.openSync(path, "wx", 0o600);
    fs.unlinkSync(path);
    const untilMs = performance.now() + syncingMsMax;
    do {
      const startMs = performance.now();
      fs.writeSync(file, randomBytes(blockBytes), 0, blockBytes, 0);
      fs.fdatasyncSync(file);
      timesMs.push(performance.now() - startMs);
    } while (timesMs.length < syncsMax && performance.now() < untilMs);
    return { ms: timesMs.sort((a, b) => a - b)[timesMs.length >> 1]! };
  } catch (error) {
    return { errno: (error as NodeJS.ErrnoException).code ?? String(error) };
  } finally {
    if (file !== undefined) fs.closeSync(file);
  }
}

/** The whole disks that hold a folder, through partitions, LVM, md and LUKS. */
export function disksUnder(folder: string): FolderFacts["disks"] {
  const mount = mountOf(realPathOf(folder), mountsIn(textAt("/proc/self/mountinfo")));
  return mount ? disksOf(mount) : [];
}

function disksOf({ device, source }: Mount): FolderFacts["disks"] {
  // Btrfs makes up a device number, so its disk is found by name.
  const named = source.startsWith("/dev/")
    ? [`/sys/class/block/${basename(realPathOf(source))}`]
    : [];
  const entry = [`/sys/dev/block/${device}`, ...named].find((path) => fs.existsSync(path));
  return [...new Set(entry === undefined ? [] : wholeDisks(entry))].map((disk) => ({
    name: basename(disk),
    vendor: textAt(join(disk, "device/vendor")),
  }));
}

/** Follows a block device's entry in /sys down to those of the disks that hold it. */
function wholeDisks(entry: string): string[] {
  const real = fs.realpathSync(entry);
  if (fs.existsSync(join(real, "partition"))) return wholeDisks(dirname(real));
  const below = namesAt(join(real, "slaves"));
  return below.length === 0
    ? [real]
    : below.flatMap((name) => wholeDisks(join(real, "slaves", name)));
}
