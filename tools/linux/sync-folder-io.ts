import { closeSync, fsyncSync, openSync } from "node:fs";

/** Syncs a folder, so that the creation and removal of its files are durable. */
export function syncFolder(folder: string): void {
  const file = openSync(folder, "r");
  try {
    fsyncSync(file);
  } finally {
    closeSync(file);
  }
}
