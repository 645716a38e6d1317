import { closeSync, constants, existsSync, mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { openPlainFile } from "../../../brick/platform/linux/plain-file-io.ts";
import { syncFolder } from "../../linux/durable-files-io.ts";

/**
 * An empty marker file in the first brick's folder while `endisk up` creates a cluster. If that
 * start is interrupted, the next one knows that the initial volumes are still missing.
 */
const fileName = "new-cluster";

/** Call this before the brick's identity is written. */
export function markNewCluster(folder: string): void {
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  closeSync(openPlainFile(join(folder, fileName), constants.O_WRONLY | constants.O_CREAT));
  syncFolder(folder);
}

export function isNewCluster(folder: string): boolean {
  return existsSync(join(folder, fileName));
}

/** Call this once the first volumes exist. */
export function unmarkNewCluster(folder: string): void {
  rmSync(join(folder, fileName), { force: true });
  syncFolder(folder);
}
