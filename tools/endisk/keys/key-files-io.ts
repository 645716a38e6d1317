import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { dirname } from "node:path";
import { openPlainFile, readPlainFile } from "../../../brick/platform/linux/plain-file-io.ts";
import { syncFolder, writeDurably } from "../../linux/durable-files-io.ts";

/** Replaces and removes files with keys. Each change is atomic, and durable on return. */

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
