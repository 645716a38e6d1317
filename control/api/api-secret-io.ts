import { randomBytes } from "node:crypto";
import {
  closeSync,
  fsyncSync,
  openSync,
  readFileSync,
  statSync,
  unlinkSync,
  writeSync,
} from "node:fs";
import { open, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { ClusterSecrets, clusterSecretBytes } from "../../brick/crypt/cluster-secrets.ts";
import { holdFolder } from "../../brick/platform/linux/held-folder-io.ts";
import { readPlainFile } from "../../brick/platform/linux/plain-file-io.ts";

/** The file with the cluster secret: 64 hex digits that only its owner can read. */
export const secretFileName = "cluster.secret";
const fileNames = { secret: secretFileName, nextSecret: `${secretFileName}.next` };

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

/** The secrets of the brick in this folder. `secret` is the one that its file has now. */
export function openSecrets(given: string, secret: Buffer): ClusterSecrets {
  const held = { secret, nextSecret: readSecret(given, fileNames.nextSecret) };
  const folder = holdFolder(given).path;
  return new ClusterSecrets(held, async (which, changed) => {
    const path = join(folder, fileNames[which]);
    const draft = join(folder, `${secretFileName}.new`);
    await rm(draft, { force: true });
    if (changed === null) await rm(path, { force: true });
    else {
      const text = `${changed.toString("hex")}\n`;
      await writeFile(draft, text, { flag: "wx", mode: 0o600, flush: true });
      await rename(draft, path);
    }
    const handle = await open(folder, "r");
    await handle.sync().finally(() => handle.close());
  });
}

/** Returns null if the folder has no secret file. */
export function readSecret(folder: string, name = secretFileName): Buffer | null {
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
  return read(path)?.toString() ?? null;
}
