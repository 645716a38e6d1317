import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { dirname, join, resolve } from "node:path";
import { lockFile } from "../../../brick/platform/linux/c-library-io.ts";
import type { Log } from "../../../brick/platform/log-levels.ts";
import { syncFolder } from "../../linux/durable-files-io.ts";
import { BrickStartError } from "../command-line/brick-options.ts";
import { requireOwnFolder } from "./folder-owner-io.ts";
import {
  type IndexLink,
  indexFault,
  indexLinkName,
  indexName,
  markName,
  namesIn,
  readIndexLink,
  writeIndexLink,
} from "./index-link-io.ts";

/**
 * Finds, moves and locks a brick's index before its store opens. `--index DIR` is needed only once:
 * the index moves to DIR/index, and the store remembers the place (index-link-io.ts).
 */

/** TMPFS_MAGIC and RAMFS_MAGIC of statfs(2). */
const memoryFileSystems = [0x01021994, 0x858458f6];

export interface IndexRequest {
  readonly storeFolder: string;
  /** The value of `--index`; null leaves the index where it is. */
  readonly wanted: string | null;
  readonly brick: { readonly uuid: string; readonly begun: boolean };
  readonly log: Log;
}

export interface HeldIndex {
  /** The folder that contains `index`, unless that is the store's own folder. */
  readonly apartFolder: string | undefined;
  /** Call once the store has accepted the index. Earlier copies of either are then refused. */
  renewMark(): void;
  release(): void;
}

/** Returns null for a brick that was never given `--index`. */
export function holdIndex(request: IndexRequest): HeldIndex | null {
  const { wanted, brick } = request;
  const store = resolve(request.storeFolder);
  const found = readIndexLink(store) ?? (wanted === null ? null : beginLink(store, brick));
  if (found === null) return null;
  const from = resolve(store, found.folder);
  const folder = wanted === null ? from : resolve(wanted);
  requireOwnFolder(folder);
  const isCopied = folder !== from && namesIn(join(folder, indexName)).length === 0;
  const source = isCopied ? from : folder;
  if (source !== from) refuseLeftover(folder, from, found);
  const fault = indexFault(source, found, brick.begun);
  if (fault !== null) throw new BrickStartError("invalid", fault);
  if (folder !== from) refuseVolatile(folder, store);
  if (`${folder}/`.startsWith(`${join(from, indexName)}/`)) {
    const why = "that is inside the present index; choose a folder outside it";
    throw new BrickStartError("invalid", `--index ${folder}: ${why}`);
  }
  // RocksDB would report a read-only disk as a failure of its lock file, without a remedy.
  if (!isCopied) fs.accessSync(join(folder, indexName), fs.constants.W_OK);
  let lock = lockIndex(source);
  // The store's own folder is named ".", so that the data directory can be moved.
  const link = { ...found, folder: folder === store ? "." : folder };
  try {
    if (isCopied) {
      request.log(`moving the index from ${from} to ${folder}`, "info");
      copyIndex(from, folder, brick.uuid); // 1. A whole, durable copy.
      const oldLock = lock;
      lock = lockIndex(folder);
      fs.closeSync(oldLock);
    }
    if (folder !== from) writeIndexLink(store, link); // 2. From now on the copy is the index.
    // 3. Only now the old one goes. Outside the store, a copy of this brick may still need it.
    if (isCopied && from === store) fs.rmSync(join(from, indexName), { recursive: true });
    else if (isCopied) request.log(`this brick no longer uses ${join(from, indexName)}`, "info");
  } catch (error) {
    fs.closeSync(lock);
    throw error;
  }
  const index = join(folder, indexName);
  return {
    apartFolder: folder === store ? undefined : folder,
    renewMark: () => {
      const names = namesIn(index);
      // Read the link again: an attempt that found the disk full may have renamed the mark.
      const { tokens } = readIndexLink(store)!;
      const old = tokens.find((token) => names.includes(markName(link.uuid, token)))!;
      const next = newToken();
      writeIndexLink(store, { ...link, tokens: [old, next] }); // 1. A crash may leave either mark.
      const pathOf = (token: string) => join(index, markName(link.uuid, token));
      fs.renameSync(pathOf(old), pathOf(next)); // 2. This works on a full file system, too.
      syncFolder(index);
      writeIndexLink(store, { ...link, tokens: [next] }); // 3. The old mark is refused.
    },
    release: () => fs.closeSync(lock),
  };
}

/** A move leaves the old index behind, where it is in the way of a move back to that folder. */
function refuseLeftover(folder: string, from: string, link: IndexLink): void {
  const index = join(folder, indexName);
  const isOwn = namesIn(index).some((name) => name.startsWith(markName(link.uuid, "")));
  if (!isOwn || indexFault(folder, link, false) === null) return;
  if (indexFault(from, link, true) !== null) return;
  const why = `${index} is from another start, and the brick's index is in ${from}`;
  const how = `move ${index} away, or choose another folder`;
  throw new BrickStartError("invalid", `--index ${folder}: ${why}: ${how}`);
}

/** The index holds the address map, so a reboot must not empty its folder while the log stays. */
function refuseVolatile(folder: string, store: string): void {
  const isInMemory = (path: string) =>
    fs.existsSync(path) && memoryFileSystems.includes(fs.statfsSync(path).type);
  if (!isInMemory(fs.existsSync(folder) ? folder : dirname(folder)) || isInMemory(store)) return;
  const why = "its file system is in memory (tmpfs), so a reboot would lose the brick's data";
  throw new BrickStartError("invalid", `--index ${folder}: ${why}; choose a folder on a disk`);
}

function newToken(): string {
  return randomBytes(8).toString("hex");
}

/** Marks the index in the store's own folder as this brick's, before its first move. */
function beginLink(store: string, { uuid, begun }: IndexRequest["brick"]) {
  const index = join(store, indexName);
  if (begun && namesIn(index).length === 0) {
    const how = `restore it or ${join(store, indexLinkName)}, or start once without --index`;
    throw new BrickStartError("invalid", `--index: there is no index in ${index} to move: ${how}`);
  }
  const link = { folder: ".", uuid, tokens: [newToken()] };
  fs.mkdirSync(index, { recursive: true, mode: 0o700 });
  fs.writeFileSync(join(index, markName(uuid, link.tokens[0]!)), "");
  for (const folder of [index, store, dirname(store)]) syncFolder(folder);
  writeIndexLink(store, link);
  return link;
}

/** A copy of the data directory names the same index, so the lock on that directory is no help. */
function lockIndex(folder: string): number {
  const index = join(folder, indexName);
  const lock = fs.openSync(index, "r");
  if (lockFile(lock, "exclusive")) return lock;
  fs.closeSync(lock);
  throw new BrickStartError("in_use", `the index in ${index} is in use by another process`);
}

/** The copy gets its name last. That fails if another brick has put its index there meanwhile. */
function copyIndex(from: string, to: string, uuid: string): void {
  const partial = join(to, `${indexName}.partial-${uuid}`);
  try {
    // The parent is not made: if it is missing, its file system is probably not mounted.
    if (!fs.existsSync(to)) fs.mkdirSync(to, { mode: 0o700 });
    syncFolder(dirname(to));
    fs.rmSync(partial, { recursive: true, force: true });
    fs.mkdirSync(partial, { mode: 0o700 });
    for (const name of namesIn(join(from, indexName))) {
      fs.copyFileSync(join(from, indexName, name), join(partial, name));
      const file = fs.openSync(join(partial, name), "r+");
      try {
        fs.fsyncSync(file);
      } finally {
        fs.closeSync(file);
      }
    }
    syncFolder(partial);
    fs.renameSync(partial, join(to, indexName));
    syncFolder(to);
  } catch (error) {
    if (fs.existsSync(partial)) fs.rmSync(partial, { recursive: true });
    const why = `cannot copy the index there (${(error as Error).message})`;
    throw new BrickStartError("invalid", `--index ${to}: ${why}; it stays in ${from}`);
  }
}
