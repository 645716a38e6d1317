import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { type HostMachine, textAt } from "./host-machine-io.ts";
import { type DiskName, pathsOf, sessionsOf } from "./iscsi-sessions-io.ts";

/**
 * The kernel reads the partition table of each new path, and a logout waits for that. If the volume
 * does not answer, as during a stuck restore, the kernel retries for minutes on every path. On a
 * path that is offline, the read fails at its next timeout, within 30 s.
 */

export class StuckPathError extends CommandError {
  constructor(path: string) {
    const message = `the host is logged in, but /dev/${path} answers no read; see \`endisk status\``;
    super(exitCode.unavailable, message);
  }
}

/** Takes the paths offline if a read is in flight on one. The disk must have no map or user. */
export async function failStuckReads(host: HostMachine, disk: DiskName): Promise<void> {
  const isReading = (path: string) =>
    Number.parseInt(textAt(host, `/sys/block/${path}/inflight`), 10) > 0;
  const paths = pathsOf(sessionsOf(host, disk));
  if (paths.some(isReading)) await changeStates(host, paths, "running", "offline");
}

/** Undoes `failStuckReads`, in case no logout has followed it. */
export function revivePaths(host: HostMachine, disk: DiskName): Promise<void> {
  return changeStates(host, pathsOf(sessionsOf(host, disk)), "offline", "running");
}

async function changeStates(host: HostMachine, paths: readonly string[], from: string, to: string) {
  for (const path of paths) {
    const file = `/sys/block/${path}/device/state`;
    if (textAt(host, file) !== from) continue;
    // The kernel needs the newline. It refuses the change if the path is being removed.
    await writeFile(join(host.root, file), `${to}\n`).catch(() => {});
  }
}
