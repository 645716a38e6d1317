import { lstatSync, statSync } from "node:fs";
import { resolve } from "node:path";
import { BrickStartError } from "../command-line/brick-options.ts";

/**
 * A folder's owner can turn any name in it into a link at any time, and RocksDB follows links. So
 * root writes into no folder of another user: it refuses, or becomes that user.
 */

/** @throws BrickStartError if this is root, and the folder or the link to it is another user's. */
export function requireOwnFolder(given: string): void {
  if (process.geteuid?.() !== 0) return;
  const folder = resolve(given);
  const missing = { throwIfNoEntry: false };
  const uid = lstatSync(folder, missing)?.uid || statSync(folder, missing)?.uid;
  if (!uid) return;
  const why = `${folder} belongs to user ${uid}, and root writes into no folder of another user`;
  const how = "run this command as that user, or give the folder to root with `chown -R`";
  throw new BrickStartError("invalid", `${why}: ${how}`);
}

/** Root has only the rights of the folder's owner during `action`. Nothing else may run then. */
export async function asOwnerOf(folder: string, action: () => Promise<void>): Promise<void> {
  const { uid, gid } = statSync(folder);
  if (process.geteuid?.() !== 0 || uid === 0) return action();
  const ownGid = process.getegid!();
  process.setegid!(gid);
  process.seteuid!(uid);
  try {
    await action();
  } finally {
    process.seteuid!(0);
    process.setegid!(ownGid);
  }
}
