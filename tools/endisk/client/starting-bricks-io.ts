import { hasApiAt } from "./find-cluster-io.ts";

/** A brick that was started together with the command takes this long to lock its folder. */
const lockMsMax = 1500;
const sayAfterMs = 5000;

/**
 * Tells a client whether to wait for a brick of this machine whose api port is still closed: a
 * script may call `endisk join-token` right after it has started `endisk brick`. A brick is
 * starting while a process holds its folder. `say` tells of a long wait, which ends after
 * `waitMsMax`.
 */
export function startingBricks(
  folders: readonly string[],
  waitMsMax: number,
  say: (line: string) => void,
): (address: string) => Promise<boolean> {
  const sinceMs = performance.now();
  let isSaid = false;
  return async (address) => {
    const folder = folders.find((one) => hasApiAt(one, [address]));
    const waitedMs = performance.now() - sinceMs;
    if (folder === undefined || waitedMs > waitMsMax) return false;
    if (waitedMs < lockMsMax) return true;
    // Locks need a native library, which most commands never load.
    const { pidFileHolder, pidFileIn } = await import("../server/pid-file-io.ts");
    if (pidFileHolder(pidFileIn(folder)) === null) return false;
    if (!isSaid && waitedMs >= sayAfterMs) {
      say(`the brick in ${folder} is still starting`);
      isSaid = true;
    }
    return true;
  };
}
