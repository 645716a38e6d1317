import { statSync } from "node:fs";
import { resolve } from "node:path";
import { tracePath } from "../../../brick/platform/linux/foreign-names-io.ts";
import { BrickStartError } from "../command-line/brick-options.ts";

/**
 * A folder's owner can turn any name in it into a link at any time, and RocksDB follows links. So
 * root writes into no folder of another user: it refuses, or becomes that user.
 */

/** @throws BrickStartError if this is root, and any part of the path is another user's. */
export function requireOwnFolder(given: string): void {
  if (process.geteuid?.() !== 0) return;
  const folder = resolve(given);
  requireTrustedParents(folder);
  const uid = statSync(folder, { throwIfNoEntry: false })?.uid;
  if (!uid) return;
  const why = `${folder} belongs to user ${uid}, and root writes into no folder of another user`;
  const how = "run this command as that user, or choose a folder of root";
  throw new BrickStartError("invalid", `${why}: ${how}`);
}

/** @throws BrickStartError if this is root, and another user can change where the path leads. */
export function requireTrustedParents(folder: string): void {
  const { foreign, real } = tracePath(folder);
  const outer = foreign.find(({ path }) => path !== real);
  if (outer === undefined) return;
  const why = `${outer.path} belongs to user ${outer.uid}, who could make ${folder} lead anywhere`;
  throw new BrickStartError("invalid", `${why}: choose a path whose folders and links are root's`);
}
