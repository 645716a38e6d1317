import { randomBytes } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { keysFolder, masterKeyBytes } from "../../../brick/crypt/master-key.ts";
import { readPlainFile } from "../../../brick/platform/linux/plain-file-io.ts";
import { secretFolderOf } from "../../../control/api/api-secret-io.ts";
import { writeDurably } from "../../linux/durable-files-io.ts";
import { BrickStartError } from "../command-line/brick-options.ts";
import { hasDataKeys, masterKeyFileName, parseMasterKey } from "../keys/key-files-io.ts";

/**
 * Loads the master key, which encrypts a brick's volume keys, or creates it at the first start. It
 * lies beside the cluster's secret.
 */

export interface MasterKey {
  readonly bytes: Buffer;
  readonly path: string;
}

/** Loads or creates the master key for the keys in `storeFolder`. Throws BrickStartError. */
export function masterKeyOf(
  dataFolder: string,
  storeFolder: string,
  given: string | null,
): MasterKey {
  if (given !== null) return readMasterKey(given, "--master-key-file ");
  const inFolder = join(dataFolder, masterKeyFileName);
  const path = isThere(inFolder) ? inFolder : join(secretFolderOf(dataFolder), masterKeyFileName);
  if (isThere(path)) return readMasterKey(path, "");
  if (hasDataKeys(storeFolder)) {
    const why = `${path} is missing, but ${join(storeFolder, keysFolder)} has keys`;
    throw new BrickStartError(
      "invalid",
      `${why}: give the file they are sealed with as --master-key-file, or see docs/guides/keys.md`,
    );
  }
  makeMasterKey(path);
  return readMasterKey(path, "");
}

function readMasterKey(path: string, option: string): MasterKey {
  const refuse = (why: string) => new BrickStartError("invalid", `${option}${path} ${why}`);
  if (!isThere(path)) throw refuse("does not exist");
  const status = statSync(path);
  if (!status.isFile()) throw refuse("is not a file");
  if ((status.mode & 0o777) !== 0o600) {
    const shown = (status.mode & 0o777).toString(8).padStart(4, "0");
    throw refuse(`has mode ${shown}; it must be 0600: run chmod 600 on it`);
  }
  // A file that the operator names may be a link, as a Secret of Kubernetes is.
  const bytes = parseMasterKey(option === "" ? readPlainFile(path)! : readFileSync(path));
  if (bytes === null) throw refuse("does not hold a key: it must be 32 bytes, or 64 hex digits");
  return { bytes, path };
}

/** Writes a new key file atomically: a partial one would block every later start. */
function makeMasterKey(path: string): void {
  const draftPath = `${path}.${randomBytes(4).toString("hex")}`;
  writeDurably(path, `${randomBytes(masterKeyBytes).toString("hex")}\n`, { draftPath });
}

function isThere(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false }) !== undefined;
}
