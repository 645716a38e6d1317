import fs from "node:fs";
import { dirname, join, resolve } from "node:path";
import { z } from "zod";
import { parseVersioned, unreadableText, withVersion } from "../../../brick/format-versions.ts";
import { nearestExisting, realPathOf } from "../../linux/disks-io.ts";
import { syncFolder, writeDurably } from "../../linux/durable-files-io.ts";
import { liesIn, mountOf, mountsIn } from "../../linux/mounts.ts";
import { textAt } from "../../linux/optional-files-io.ts";
import { BrickStartError } from "../command-line/brick-options.ts";
import { type BrickIdentity, readIdentity } from "../data-folder/brick-identity-io.ts";
import { stateFolder } from "../runtime/state-folder-io.ts";

/**
 * An empty folder may be a new disk, or the mount point of a disk that is missing. Only something
 * outside the folder can tell them apart. So the machine keeps a record of each folder's brick.
 */

const recordSchema = z.object({
  clusterId: z.string(),
  number: z.int(),
  /** Whether the folder was on another file system than this record. */
  hasOwnDisk: z.boolean(),
  /** Where that disk was mounted. The bare mount point may be on a third file system. */
  mountPoint: z.string().optional(),
});
export type BrickRecord = z.infer<typeof recordSchema>;

function recordPath(folder: string): string {
  return join(stateFolder(), "bricks", encodeURIComponent(resolve(folder).slice(1)));
}

/** Null if the folder never had a brick. */
export function readRecord(folder: string): BrickRecord | null {
  const path = recordPath(folder);
  if (!fs.existsSync(path)) return null;
  try {
    return recordSchema.parse(parseVersioned("bootstrap record", fs.readFileSync(path), path));
  } catch (error) {
    const how = `mount the disk of ${folder}; if that is mounted, delete the file`;
    throw new BrickStartError("invalid", unreadableText(error, `${path} cannot be read: ${how}`));
  }
}

/** Durable on return. */
export function writeRecord(folder: string, { clusterId, number }: BrickIdentity): void {
  const path = recordPath(folder);
  fs.mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  const record: BrickRecord = { clusterId, number, hasOwnDisk: hasOwnDisk(folder) };
  if (record.hasOwnDisk) record.mountPoint = mountPointOf(folder);
  writeDurably(path, `${JSON.stringify(withVersion("bootstrap record", record))}\n`);
  for (const each of [stateFolder(), dirname(stateFolder())]) syncFolder(each);
}

/** Device numbers change at a reboot, so they are compared with each other, and never stored. */
function hasOwnDisk(folder: string): boolean {
  const deviceOf = (path: string) => fs.statSync(nearestExisting(resolve(path))).dev;
  return deviceOf(folder) !== deviceOf(stateFolder());
}

function mountPointOf(folder: string): string {
  return mountOf(realPathOf(folder), mountsIn(textAt("/proc/self/mountinfo")))?.point ?? "/";
}

/** Whether the folder's own disk is missing from the place where it was. */
export function isUnmounted(folder: string, record: BrickRecord): boolean {
  if (!record.hasOwnDisk) return false;
  const { mountPoint = "/" } = record;
  const isBare =
    liesIn(realPathOf(folder), mountPoint) && !liesIn(mountPointOf(folder), mountPoint);
  return isBare || !hasOwnDisk(folder);
}

/** Without --bootstrap, only a brick on its own disk has a record, and it runs without one too. */
export function recordOwnDisk(folder: string): void {
  try {
    if (hasOwnDisk(folder)) writeRecord(folder, readIdentity(folder)!);
  } catch {
    return;
  }
}

/** Throws if the folder, which has no brick, had one on a disk that is not mounted now. */
export function refuseBareMountPoint(folder: string): void {
  const record = readRecord(folder);
  if (record !== null && isUnmounted(folder, record)) throw missingBrick(folder, record);
}

/** The refusal of an empty folder that had a brick. `ifLost` says how to replace that brick. */
export function missingBrick(
  folder: string,
  record: BrickRecord,
  ifLost = `run \`endisk brick remove ${record.number} --lost\`, and let a new brick --join`,
): BrickStartError {
  const what = `${folder} had brick ${record.number} of cluster ${record.clusterId}, and now has none`;
  const anew = `to use the folder as if it were new, delete ${recordPath(folder)}`;
  return new BrickStartError(
    "invalid",
    `${what}: mount its disk; if its data is lost, ${ifLost}; ${anew}`,
  );
}
