import { randomBytes } from "node:crypto";
import {
  closeSync,
  fsyncSync,
  lstatSync,
  openSync,
  readFileSync,
  readlinkSync,
  statSync,
  unlinkSync,
  writeSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { clusterSecretBytes } from "../../brick/crypt/cluster-secrets.ts";
import { isForeign } from "../../brick/platform/linux/foreign-names-io.ts";
import { readPlainFile } from "../../brick/platform/linux/plain-file-io.ts";
import { readText } from "../input/read-text.ts";

/** The file with the cluster secret: 64 hex digits that only its owner can read. */
export const secretFileName = "cluster.secret";
export const nextSecretFileName = `${secretFileName}.next`;
/** The only kind of link that is followed: one into a key folder (tools/endisk/keys/). */
const linkPattern = /^\/.*\/[0-9a-f]{32}-\d+-[0-9a-f]{16}\/cluster\.secret$/;

export class SecretFileError extends Error {
  override readonly name = "SecretFileError";
}

export function makeSecret(): Buffer {
  return randomBytes(clusterSecretBytes);
}

/** Writes the cluster secret into the folder. It fails if the file already exists. */
export function writeSecret(folder: string, secret: Buffer): void {
  writePrivateFile(join(folder, secretFileName), `${secret.toString("hex")}\n`);
}

/**
 * Writes a new file with mode 0600. Its content is durable on return; the caller syncs the folder.
 * If writing fails, the file is removed, because half a secret would block the next try.
 */
export function writePrivateFile(path: string, text: string): void {
  const file = openSync(path, "wx", 0o600);
  try {
    writeSync(file, text);
    fsyncSync(file);
  } catch (error) {
    unlinkSync(path);
    throw error;
  } finally {
    closeSync(file);
  }
}

/**
 * The folder that has the secret: the key folder to which `cluster.secret` links, or else the given
 * one. Root follows another user's link only to a folder of that user, or throws EFOREIGN.
 */
export function secretFolderOf(folder: string): string {
  const link = join(folder, secretFileName);
  const isLink = lstatSync(link, { throwIfNoEntry: false })?.isSymbolicLink();
  const target = isLink ? readlinkSync(link) : "";
  if (!linkPattern.test(target)) return folder;
  const { uid } = statSync(folder);
  if (isForeign(uid) && (statSync(target, { throwIfNoEntry: false })?.uid ?? uid) !== uid) {
    const error = new Error(`${link} leads to another user's secret`);
    throw Object.assign(error, { code: "EFOREIGN", path: link });
  }
  return dirname(target);
}

/** Returns null if the folder has no secret file, or if this machine lacks its key folder. */
export function readSecret(given: string, name = secretFileName): Buffer | null {
  const folder = secretFolderOf(given);
  const text = readPrivateFile(join(folder, name), readPlainFile);
  if (text === null) return null;
  if (!/^[0-9a-f]{64}\s*$/.test(text)) {
    throw new SecretFileError(`${join(folder, name)} does not hold 64 hex digits`);
  }
  return Buffer.from(text.trim(), "hex");
}

/**
 * The text of a file that others cannot read; null when it does not exist. By default it may be a
 * link or a pipe, which is right only for a path that the user has given.
 */
export function readPrivateFile(
  path: string,
  read: typeof readPlainFile = readFileSync,
): string | null {
  let mode: number;
  try {
    mode = statSync(path).mode;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return null;
    throw error;
  }
  if ((mode & 0o077) !== 0) {
    const shown = (mode & 0o777).toString(8).padStart(4, "0");
    const advice = "run chmod 600 on it, or on a copy if its file system has no modes, like exFAT";
    throw new SecretFileError(`${path} has mode ${shown}: others can read it; ${advice}`);
  }
  const bytes = read(path);
  return bytes && secretText(bytes, path);
}

export function secretText(bytes: Buffer, source: string): string {
  const { value, fault } = readText(bytes);
  if (fault !== undefined) throw new SecretFileError(`${source} ${fault}`);
  return value;
}
