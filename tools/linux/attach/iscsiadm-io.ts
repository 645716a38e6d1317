import { rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { RunProgram } from "../run-program-io.ts";
import { type HostMachine, iscsiHostOf } from "./host-machine-io.ts";

/**
 * iscsiadm locks open-iscsi's records by making a hard link. If it is killed meanwhile, the link
 * stays, and every later call on the host fails until a reboot. A holder needs milliseconds, and
 * each change of holder changes the link's ctime. So a link that stays as it is gets removed.
 */

const lockPath = "/run/lock/iscsi/lock.write";
const lockHeldMsMax = 15_000;
const pollMs = 100;

/** Runs the host's programs, each after any abandoned lock of open-iscsi is gone. */
export function runUnlocked(host: HostMachine): RunProgram {
  const { root } = iscsiHostOf(host);
  const path = join(root, lockPath);
  const takenAt = () => statSync(path, { throwIfNoEntry: false })?.ctimeMs;
  return async (...call) => {
    const endMs = performance.now() + lockHeldMsMax;
    for (const first = takenAt(); first !== undefined && takenAt() === first;) {
      if (performance.now() > endMs) rmSync(path, { force: true });
      else await sleep(pollMs);
    }
    return iscsiHostOf(host).run(...call);
  };
}
