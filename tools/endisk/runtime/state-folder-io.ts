import { existsSync, readFileSync, realpathSync } from "node:fs";
import { userInfo } from "node:os";
import { dirname, join, resolve } from "node:path";
import { mountOf, mountsIn } from "../../linux/mounts.ts";

/** Where a machine keeps what must outlive a process, and what a container would not keep. */

/** What this user's bricks remember outside their data folders. */
export function stateFolder(): string {
  return join(process.env.XDG_STATE_HOME || join(homeFolder(), ".local", "state"), "endisk");
}

/** Unlike `os.homedir`, it never yields the working directory, and never throws. */
function homeFolder(): string {
  try {
    return process.env.HOME || userInfo().homedir;
  } catch {
    // In a container, the user may have a uid and nothing else.
    return "/nonexistent";
  }
}

/**
 * Whether this is END's image, and the folder lies on the container's own file system, be it an
 * overlay, ZFS or Btrfs. The folder need not exist yet.
 */
export function isInImage(folder: string): boolean {
  if (process.env.ENDISK_IMAGE !== "true") return false;
  let existing = resolve(folder);
  while (!existsSync(existing)) existing = dirname(existing);
  return mountOf(realpathSync(existing), mountsHere())?.point === "/";
}

function mountsHere() {
  return mountsIn(readFileSync("/proc/self/mountinfo", "utf8"));
}
