import fs from "node:fs";
import { basename, dirname, join, relative, resolve } from "node:path";
import { type Mount, mountOf, mountsIn, type WholeDisk } from "./mounts.ts";
import { namesAt, textAt } from "./optional-files-io.ts";

/** Finds where a folder really lies, even one that does not exist yet. */

/** The absolute path, with the links resolved in the part that exists. */
export function realPathOf(given: string): string {
  const existing = nearestExisting(resolve(given));
  return join(fs.realpathSync(existing), relative(existing, resolve(given)));
}

export function nearestExisting(path: string): string {
  return fs.existsSync(path) ? path : nearestExisting(dirname(path));
}

/** The whole disks that hold a folder, through partitions, LVM, md and LUKS. */
export function disksUnder(folder: string): WholeDisk[] {
  const mount = mountOf(realPathOf(folder), mountsIn(textAt("/proc/self/mountinfo")));
  return mount ? disksOf(mount) : [];
}

function disksOf({ device, source }: Mount): WholeDisk[] {
  // Btrfs makes up a device number, so its disk is found by name.
  const named = source.startsWith("/dev/")
    ? [`/sys/class/block/${basename(realPathOf(source))}`]
    : [];
  const entry = [`/sys/dev/block/${device}`, ...named].find((path) => fs.existsSync(path));
  return [...new Set(entry === undefined ? [] : wholeDisks(entry))].map((disk) => ({
    name: basename(disk),
    vendor: textAt(join(disk, "device/vendor")),
    model: textAt(join(disk, "device/model")),
    rotational: textAt(join(disk, "queue/rotational")),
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
