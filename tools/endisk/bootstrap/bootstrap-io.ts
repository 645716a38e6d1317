import { rmSync } from "node:fs";
import { join } from "node:path";
import { secretFileName } from "../../../control/api/api-secret-io.ts";
import type { BrickOptions, JoinOptions } from "../command-line/brick-options.ts";
import {
  type BrickIdentity,
  establishIdentity,
  readIdentity,
} from "../data-folder/brick-identity-io.ts";
import { stateFolder } from "../runtime/state-folder-io.ts";
import { requireEmpty } from "../setup/folders-io.ts";
import { missingBrick, readRecord, writeRecord } from "./brick-record-io.ts";
import { requireOutsideImage } from "./container-io.ts";

/**
 * A container has one command for its first start and all later ones. So `endisk brick --bootstrap`
 * makes a brick if its folder never had one. Every step can be repeated after a kill, and the brick
 * stores no data before the machine has a record of it.
 */

/** Leaves a brick in the folder, which the caller has locked. It joins if `options.join` is set. */
export async function bootstrap(options: BrickOptions): Promise<void> {
  const folder = options.dataFolder;
  requireOutsideImage(stateFolder());
  const known = readIdentity(folder);
  const record = known === null ? readRecord(folder) : null;
  if (record !== null) throw missingBrick(folder, record);
  const identity = known ?? (await makeBrick(options, options.join));
  if (known === null && options.join === null) {
    options.log(`created a new cluster ${identity.clusterId} in ${folder}`, "info");
  }
  recordBrick(options, identity);
}

/** Makes a brick that joins with `invitation`, or else is the first of a new cluster. */
export async function makeBrick(
  options: BrickOptions,
  invitation: JoinOptions | null,
): Promise<BrickIdentity> {
  requireEmpty(options.dataFolder);
  // A kill may have left half a secret.
  rmSync(join(options.dataFolder, secretFileName), { force: true });
  const made = await establishIdentity({ ...options, join: invitation, init: invitation === null });
  return made.identity;
}

/** A brick with data starts even if the machine's own disk is full or read-only. */
export function recordBrick({ dataFolder, log }: BrickOptions, identity: BrickIdentity): void {
  try {
    writeRecord(dataFolder, identity);
  } catch (error) {
    if (!identity.begun) throw error;
    log(`the record of ${dataFolder} cannot be renewed: ${(error as Error).message}`, "warn");
  }
}
