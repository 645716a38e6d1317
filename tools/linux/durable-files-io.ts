import fs from "node:fs";
import { dirname } from "node:path";

/**
 * Creates or replaces a file so that a power cut leaves the old text or the new one. The new one is
 * durable on return, and has `mode` whatever the umask is. Throws the errors of node:fs.
 */
export function writeDurably(
  path: string,
  text: string,
  { mode = 0o600, draftPath = `${path}.new` } = {},
): void {
  try {
    // An old draft may be a link.
    fs.rmSync(draftPath, { force: true });
    fs.writeFileSync(draftPath, text, { mode, flag: "wx", flush: true });
    fs.chmodSync(draftPath, mode);
    fs.renameSync(draftPath, path);
  } catch (error) {
    fs.rmSync(draftPath, { force: true });
    throw error;
  }
  syncFolder(dirname(path));
}

/** Syncs a folder, so that the creation and removal of its files are durable. */
export function syncFolder(folder: string): void {
  const file = fs.openSync(folder, "r");
  try {
    fs.fsyncSync(file);
  } finally {
    fs.closeSync(file);
  }
}
