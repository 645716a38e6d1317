import fs from "node:fs";
import { join } from "node:path";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { liesIn, type Mount, mountsIn } from "../../linux/mounts.ts";
import { outputOf, runProgram } from "../../linux/run-program-io.ts";

/**
 * All that a mount makes on this machine lies in a tmpfs that covers the user's folder. So a reboot
 * leaves nothing, and the kernel's table of mounts tells any process what there is to clean up.
 */

const sourcePrefix = "endisk:";
/** The folder of the files that lie under loop devices. */
export const loopFolder = ".endisk-loops";

/**
 * An old copy has the UUIDs of the live disk. udev must neither point /dev/disk/ at it, nor start
 * its volume groups and arrays. The rule is gone after a reboot, and matches nothing else.
 */
const udevRulePath = "/run/udev/rules.d/59-endisk-mount.rules";
const udevRule = `KERNEL=="loop*", ATTR{loop/backing_file}=="*/${loopFolder}/*", ${[
  "UDEV_DISABLE_PERSISTENT_STORAGE_RULES_FLAG",
  "UDISKS_IGNORE",
]
  .map((flag) => `ENV{${flag}}="1"`)
  .join(", ")}\n`;

export function mountTable(): Mount[] {
  return mountsIn(fs.readFileSync("/proc/self/mountinfo", "utf8"));
}

/** The id of the mount that covers the folder, if any. */
export function mountIdAt(folder: string): string | undefined {
  return mountTable()
    .find(({ point, source }) => point === folder && source.startsWith(sourcePrefix))
    ?.source.slice(sourcePrefix.length);
}

export async function coverFolder(folder: string, id: string): Promise<void> {
  if (fs.existsSync("/run/udev/control") && !fs.existsSync(udevRulePath)) {
    fs.mkdirSync(join(udevRulePath, ".."), { recursive: true });
    fs.writeFileSync(udevRulePath, udevRule);
    await runProgram("udevadm", ["control", "--reload"]);
  }
  fs.mkdirSync(folder, { recursive: true });
  const options = "mode=0700,size=1m,nosuid,nodev";
  await outputOf(runProgram, "mount", ["-t", "tmpfs", "-o", options, sourcePrefix + id, folder]);
  fs.mkdirSync(join(folder, loopFolder));
}

/** Runs `act` on a loop device, which goes away once nothing uses it. */
export async function withLoopDevice<Result>(
  file: string,
  act: (device: string) => Promise<Result>,
): Promise<Result> {
  const device = (await outputOf(runProgram, "losetup", ["--find", "--show", file])).trim();
  try {
    return await act(device);
  } finally {
    await runProgram("losetup", ["--detach", device]);
  }
}

/** Removes the mount with this id, even if it is in use or its processes are dead. */
export async function uncoverFolder(folder: string, id: string): Promise<void> {
  if (mountIdAt(folder) !== id) return;
  for (const name of fs.readdirSync("/sys/block").filter((it) => it.startsWith("loop"))) {
    const file = await fs.promises
      .readFile(`/sys/block/${name}/loop/backing_file`, "utf8")
      .catch(() => "");
    if (liesIn(file, join(folder, loopFolder))) await runProgram("losetup", ["-d", `/dev/${name}`]);
  }
  // A file system that fills the volume lies on top of the tmpfs.
  while (mountIdAt(folder) === id) {
    const { exit, stderr } = await runProgram("umount", ["--lazy", "--no-canonicalize", folder]);
    if (exit !== 0 && mountIdAt(folder) === id) {
      throw new CommandError(exitCode.failed, `cannot unmount ${folder}: ${stderr.trim()}`);
    }
  }
}
