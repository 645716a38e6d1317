import { existsSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/**
 * A start creates files for the index and for Raft, also if others have used up the inodes. So a
 * brick keeps some empty files, deletes them before its store opens, and makes them again.
 */

const folderName = "spare-inodes";
/** A start takes eight inodes, and keeps three. */
const spareCount = 32;
/** Where inodes are short, so many stay free for the running brick. */
const leftCount = 8;

/** Lends the inodes to `start`. If that fails, they are kept for the next attempt. */
export async function withSpareInodes<Value>(dataFolder: string, start: () => Promise<Value>) {
  const folder = join(dataFolder, folderName);
  const hadSpares = existsSync(folder);
  rmSync(folder, { recursive: true, force: true });
  try {
    return await start();
  } catch (error) {
    // A folder that has no brick yet must stay empty.
    if (hadSpares) takeSpareInodes(dataFolder);
    throw error;
  }
}

/** Takes as many as there are. It never throws, since the brick runs without them too. */
export function takeSpareInodes(dataFolder: string): void {
  const pathOf = (number: number) => join(dataFolder, folderName, String(number));
  let count = 0;
  try {
    try {
      mkdirSync(join(dataFolder, folderName));
      for (; count < spareCount + leftCount; count += 1) writeFileSync(pathOf(count), "");
    } finally {
      for (let at = Math.max(0, count - leftCount); at < count; at += 1) rmSync(pathOf(at));
    }
  } catch {
    return;
  }
}
