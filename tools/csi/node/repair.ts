import { totalmem } from "node:os";
import { printable } from "../../../brick/printable.ts";
import { devicePathOf } from "../../../control/api/hosts/multipath-config.ts";
import { CsiError } from "../csi-error.ts";
import type { NodeDeps, VolumeRecord } from "./node-state-io.ts";

/**
 * An ext4 that has met one error stays marked until e2fsck has checked it, and cannot grow. With
 * -p, e2fsck makes only repairs that need no choice. It clears the mark last, so a killed
 * check begins again, and it refuses a device that is mounted or that another e2fsck has open.
 */

/** An error that aborted the journal is noted only there, until the next mount. */
const errorMark = /^(?:Filesystem state:.*with errors|FS Error count:|Journal errno:)/m;
/** A shorter limit could end every check of a large file system. */
const checkMsMax = 24 * 3_600_000;
const checkMemoryShare = 1 / 4;
/** e2fsck(8): lower exit codes mean that no error is left. */
const exitErrorsLeft = 4;

/** Throws if the unmounted ext4 on `device` is marked with errors and stays so. */
export async function repairExt4(deps: NodeDeps, { id, grant }: VolumeRecord, device: string) {
  const header = await deps.run("dumpe2fs", ["-h", device]);
  if (header.exit === null) throw unfinished("dumpe2fs", header.stderr);
  if (header.exit === 0 && !errorMark.test(header.stdout)) return;
  deps.log(`volume ${id} is marked with errors, so e2fsck checks it`);
  const options = { timeoutMs: checkMsMax };
  // A forged superblock can ask for any amount of memory.
  const check = [`--as=${Math.floor(totalmem() * checkMemoryShare)}`, "e2fsck", "-p", "-f", device];
  const { exit, stdout, stderr } = await deps.run("prlimit", check, options);
  const said = printable(`${stdout} ${stderr}`.replaceAll(/\s+/g, " ").trim().slice(-400));
  if (exit === null) throw unfinished("e2fsck", said);
  if (exit < exitErrorsLeft) return deps.log(`volume ${id} was repaired: ${said}`);
  const command = `\`e2fsck -f ${devicePathOf(grant.wwn)}\``;
  const advice = `take a snapshot, and run ${command} in the plugin's pod on ${deps.identity.name}`;
  const message =
    "the file system has errors that `e2fsck -p` did not repair, so it is not mounted";
  throw new CsiError("FAILED_PRECONDITION", `${message}; ${advice}. It said: ${said}`);
}

/** A program that timed out or was killed says nothing about the file system. */
function unfinished(program: string, said: string): CsiError {
  return new CsiError(
    "UNAVAILABLE",
    `${program} did not finish, so the volume is not mounted: ${said}`,
  );
}
