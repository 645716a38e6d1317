import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { join } from "node:path";
import { errorCodeOf } from "../../../brick/platform/linux/error-code-io.ts";
import { spaceOf } from "../../../brick/platform/linux/file-system-space.ts";
import { disksUnder, nearestExisting, realPathOf } from "../../linux/disks-io.ts";
import { mountOf, mountsIn } from "../../linux/mounts.ts";
import { textAt } from "../../linux/optional-files-io.ts";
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
  const freeBytes = "ms" in sync ? spaceOf(fs.statfsSync(existing)).freeBytes : 0;
  return { path, mount, disks: disksUnder(path), freeBytes, sync };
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
    return { errno: errorCodeOf(error) || String(error) };
  } finally {
    if (file !== undefined) fs.closeSync(file);
  }
}
