import { hasApiAt } from "./find-cluster-io.ts";

/** How long a brick that has just been started may take to lock its data folder. */
const lockMsMax = 1500;
const sayAfterMs = 5000;

/**
 * Decides whether a client should wait for a local brick whose API port is still closed: a script
 * may call `endisk join-token` right after starting `endisk brick`. The client waits while a
 * process has locked the brick's folder, up to `waitMsMax`. `say` reports a long wait.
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
    // Import late: file locks need a native library that most commands do not use.
    const { pidFileHolder, pidFileIn } = await import("../server/pid-file-io.ts");
    if (pidFileHolder(pidFileIn(folder)) === null) return false;
    if (!isSaid && waitedMs >= sayAfterMs) {
      say(`the brick in ${folder} is still starting`);
      isSaid = true;
    }
    return true;
  };
}
