import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { dirname, join } from "node:path";
import { keysFolder, masterKeyBytes } from "../../../brick/crypt/master-key.ts";
import { openPlainFile, readPlainFile } from "../../../brick/platform/linux/plain-file-io.ts";
import { readText } from "../../../control/input/read-text.ts";
import { syncFolder, writeDurably } from "../../linux/durable-files-io.ts";

/** Reads, replaces and removes files with keys. Each change is atomic, and durable on return. */

export const masterKeyFileName = "master.key";

/** Reads a folder's master key without checking its mode, which copying a folder may change. */
export function masterKeyIn(folder: string): Buffer | null {
  const bytes = readPlainFile(join(folder, masterKeyFileName));
  return bytes && parseMasterKey(bytes);
}

/** Whether the store has keys of volumes or repositories, which only its master key opens. */
export function hasDataKeys(storeFolder: string): boolean {
  const folder = join(storeFolder, keysFolder);
  const isThere = fs.statSync(folder, { throwIfNoEntry: false }) !== undefined;
  return isThere && fs.readdirSync(folder).some((name) => name.endsWith(".key"));
}

/** Accepts 32 raw bytes, or 64 hex digits with white space around them; else returns null. */
export function parseMasterKey(content: Buffer): Buffer | null {
  if (content.length === masterKeyBytes) return content;
  const text = readText(content).value?.trim() ?? "";
  return /^[0-9a-f]{64}$/i.test(text) ? Buffer.from(text, "hex") : null;
}

/** Null removes the file. */
export function writeKeyFile(path: string, key: Buffer | null): void {
  const text = key && `${key.toString("hex")}\n`;
  if (text === (readPlainFile(path)?.toString() ?? null)) return;
  shredding(path, () => (text === null ? fs.rmSync(path) : writeDurably(path, text)));
}

/** Puts a link in the place of whatever is at `path`. */
export function writeLink(path: string, target: string): void {
  const draft = `${path}.new`;
  shredding(path, () => {
    fs.rmSync(draft, { force: true });
    fs.symlinkSync(target, draft);
    fs.renameSync(draft, path);
  });
}

/**
 * Runs `unlink`, which removes or replaces the file, and then overwrites its old blocks. In the
 * other order, a power cut could leave a file with a wrong key.
 */
export function shredding(path: string, unlink: () => void): void {
  const found = fs.lstatSync(path, { throwIfNoEntry: false });
  const isWritable = found?.isFile() && (found.mode & 0o200) !== 0;
  const file = isWritable ? openPlainFile(path, fs.constants.O_WRONLY) : null;
  try {
    unlink();
    syncFolder(dirname(path));
    // A file with another name is somebody's copy.
    if (file === null || fs.fstatSync(file).nlink > 0) return;
    fs.writeSync(file, randomBytes(found!.size));
    fs.fsyncSync(file);
  } finally {
    if (file !== null) fs.closeSync(file);
  }
}
