import { hash } from "node:crypto";
import fs from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { secretIdOf } from "../../../brick/crypt/cluster-secrets.ts";
import { recoveryKeyOf } from "../../../brick/crypt/recovery-key.ts";
import { readPlainFile } from "../../../brick/platform/linux/plain-file-io.ts";
import {
  nextSecretFileName,
  readSecret,
  secretFileName,
  secretFolderOf,
} from "../../../control/api/api-secret-io.ts";
import { asOwnerNow } from "../../linux/as-owner-io.ts";
import { nearestExisting, realPathOf } from "../../linux/disks-io.ts";
import { syncFolder } from "../../linux/durable-files-io.ts";
import { liesIn } from "../../linux/mounts.ts";
import { isInImage, stateFolder } from "../runtime/state-folder-io.ts";
import { masterKeyFileName, masterKeyIn, writeKeyFile } from "./key-files-io.ts";
import type { BrickKeys } from "./sealed-keys.ts";

/**
 * A disk that is sold, returned or stolen must open nothing. So a brick keeps the cluster's secret
 * and its master key in a key folder, among the files of its machine.
 */

/** Where the package's unit has its key folders. */
export const packageKeysRoot = "/var/lib/endisk-keys";

const shownFileName = "recovery-key.shown";

/** The types of tmpfs, ramfs and overlayfs in statfs(2). */
const volatileTypes = [0x01021994, 0x858458f6, 0x794c7630];

export interface BrickName {
  readonly clusterId: string;
  readonly number: number;
}

function keysRoot(): string {
  return resolve(process.env.ENDISK_KEYS || join(stateFolder(), "keys"));
}

/** A copy of a data folder gets a key folder of its own, or its rotation would hit the original. */
export function keyFolderFor(dataFolder: string, { clusterId, number }: BrickName): string {
  return join(keysRoot(), `${clusterId}-${number}-${placeOf(dataFolder)}`);
}

function placeOf(dataFolder: string): string {
  return hash("sha256", fs.realpathSync(dataFolder)).slice(0, 16);
}

/** Whether the folder links to a key folder of its own brick. */
export function hasOwnLink(dataFolder: string, { clusterId, number }: BrickName): boolean {
  return basename(secretFolderOf(dataFolder)).startsWith(`${clusterId}-${number}-`);
}

/** Whether the folder's link leads to keys that were stored for a folder at another path. */
export function hasKeysOfAnother(dataFolder: string): boolean {
  const linked = secretFolderOf(dataFolder);
  return linked !== dataFolder && !basename(linked).endsWith(placeOf(dataFolder));
}

/** Throws if the keys would go wherever the data go, or could vanish while the data stay. */
export function requireFitForKeys(keyFolder: string, dataFolder: string): void {
  if (liesIn(realPathOf(keyFolder), realPathOf(dataFolder))) {
    throw new Error(`${dirname(keyFolder)} lies inside the data folder`);
  }
  // A copy of the unit of 1.0.0-rc.1 has its state folder there, which a purge deletes.
  if (liesIn(keyFolder, "/var/cache")) throw new Error(`${dirname(keyFolder)} is a cache`);
  const existing = nearestExisting(keyFolder);
  if (fs.statSync(existing).dev === fs.statSync(dataFolder).dev) return;
  if (!volatileTypes.includes(fs.statfsSync(existing).type) && !isInImage(existing)) return;
  throw new Error(`${dirname(keyFolder)} would not outlive a reboot or a new container`);
}

/** Durable on return. It deletes no master key. `isShown`: an admin has their recovery key. */
export function storeKeys(keyFolder: string, keys: BrickKeys, isShown = false): void {
  const existing = nearestExisting(keyFolder);
  const store = () => {
    fs.mkdirSync(keyFolder, { recursive: true, mode: 0o700 });
    // An earlier attempt may have made the key folder, and not synced its parent.
    for (let made = keyFolder; made === keyFolder || made.length > existing.length;) {
      made = dirname(made);
      syncFolder(made);
    }
    if (keys.masterKey !== null) writeKeyFile(join(keyFolder, masterKeyFileName), keys.masterKey);
    writeKeyFile(join(keyFolder, secretFileName), keys.secret);
    writeKeyFile(join(keyFolder, nextSecretFileName), keys.nextSecret);
    if (isShown) writeShown(keyFolder, keys.secret);
  };
  if (keysRoot() === packageKeysRoot) asOwnerNow(packageKeysRoot, store);
  else store();
}

/** The keys of a data folder, wherever they lie. Null if this machine lacks them. */
export function readKeys(dataFolder: string): BrickKeys | null {
  const secret = readSecret(dataFolder);
  if (secret === null) return null;
  const masterKey = masterKeyIn(dataFolder) ?? masterKeyIn(secretFolderOf(dataFolder));
  return { secret, nextSecret: readSecret(dataFolder, nextSecretFileName), masterKey };
}

/** Records beside the brick's keys that the recovery key of this secret was shown to an admin. */
export function noteRecoveryKeyShown(dataFolder: string, secret: Buffer): void {
  writeShown(secretFolderOf(dataFolder), secret);
}

function writeShown(keyFolder: string, secret: Buffer): void {
  writeKeyFile(join(keyFolder, shownFileName), Buffer.from(secretIdOf(secret), "hex"));
}

export function wasRecoveryKeyShown(dataFolder: string, secret: Buffer): boolean {
  const id = readPlainFile(join(secretFolderOf(dataFolder), shownFileName));
  return id?.toString().trim() === secretIdOf(secret);
}

/** The cluster's recovery keys, as the bricks that run or ran on this machine know them. */
export function machineRecoveryKeys(clusterId: string): Buffer[] {
  const root = keysRoot();
  const names = ifReadable(() => fs.readdirSync(root)) ?? [];
  return names
    .filter((name) => name.startsWith(`${clusterId}-`))
    .flatMap((name) => ifReadable(() => readSecret(join(root, name))) ?? [])
    .map(recoveryKeyOf);
}

/** Keys that are missing, or belong to another user, count as null. */
export function ifReadable<Value>(read: () => Value): Value | null {
  try {
    return read();
  } catch (error) {
    const { code = "" } = error as NodeJS.ErrnoException;
    if (["ENOENT", "ENOTDIR", "EACCES", "EFOREIGN"].includes(code)) return null;
    throw error;
  }
}
