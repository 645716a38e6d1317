import { execFileSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { MiB } from "../../../brick/sizes.ts";
import { diskBytes } from "./process-cost.ts";

/** The disk is considered idle below this rate, which allows for system logs and keepalives. */
const quietBytesPerSecond = 4 * MiB;
const checkEveryMs = 1000;
/** Consecutive idle checks required. One is too few: background work may pause for a second. */
const quietChecks = 2;
const waitMsMax = 120_000;

/**
 * Waits for delayed writes of the previous job, such as dirty pages of tgtd and preallocation by
 * bricks, so that the next job does not pay for them.
 */
export async function waitForQuietDisk(): Promise<void> {
  execFileSync("sync");
  let before = diskBytes();
  let quiet = 0;
  for (let waitedMs = 0; quiet < quietChecks && waitedMs < waitMsMax; waitedMs += checkEveryMs) {
    await sleep(checkEveryMs);
    const now = diskBytes();
    quiet = now - before < quietBytesPerSecond ? quiet + 1 : 0;
    before = now;
  }
}
