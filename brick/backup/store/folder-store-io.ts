import type { Stats } from "node:fs";
import { lstat, open, readdir, rename, rmdir, unlink, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import {
  type BackupStore,
  type FoundObject,
  type ObjectRange,
  objectBytesMax,
  type StoredObject,
  StoreError,
} from "./backup-store.ts";
import { codeOf, folderFault, ignoring, orNull } from "./folder-faults.ts";
import { compareNames, isObjectName, requireObjectName } from "./object-name.ts";
import { rangeWithin } from "./object-range.ts";
import { SafeFolder } from "./safe-folder-io.ts";

/**
 * A repository in a folder, with one file per object. Files with "~" in their names are internal:
 * NAME~lock holds the expiry of an object's lock, and NAME~new-... is a write in progress.
 *
 * A folder without a marker, such as `repository.json`, is refused. Most likely its file system is
 * not mounted, so writes would fill another disk and be missing from the repository.
 */

const leftoverName = /^[\w.-]+(?:~lock)?~new-\d+-\d+-\d+$/;
const createAttemptsMax = 5;
/** A temporary file unmodified for this long was left by a crash. */
const leftoverMs = 24 * 3_600_000;
/** A listing opens its folder once for this many files. Opening it takes most of the time. */
const statsAtOnce = 256;
const fileMode = 0o600;
/** A lock file holds one time. */
const lockRange = { fromBytes: 0, lengthBytes: 64 };
/** Entries that file systems, NAS boxes and desktops put into an otherwise empty disk or share. */
const systemEntry =
  /^(?:lost\+found|System Volume Information|\$RECYCLE\.BIN|[#@].*|\.(?:zfs|snapshots?|DS_Store|Trash.*|fseventsd|Spotlight.*))$/;

export interface FolderOptions {
  /** The folder counts as mounted if it has any of these entries. */
  readonly markerNames?: readonly string[];
  /** The clock that decides when locks expire. */
  readonly nowMs?: () => number;
}

/** An object's folders, from the root down to the one with its file, and the file's own name. */
type Act<Result> = (folders: readonly SafeFolder[], entry: string) => Promise<Result>;

export class FolderStore implements BackupStore {
  readonly address: string;
  readonly #markerNames: readonly string[];
  readonly #nowMs: () => number;
  #writes = 0;

  constructor(folder: string, options: FolderOptions = {}) {
    this.address = resolve(folder);
    this.#markerNames = options.markerNames ?? ["repository.json", "backups"];
    this.#nowMs = options.nowMs ?? Date.now;
  }

  async put(name: string, parts: readonly Buffer[]): Promise<void> {
    requireObjectName(name);
    const write: Act<boolean> = async (folders, entry) => {
      await this.#requireUnlocked(name, folders.at(-1)!, entry);
      return this.#write(folders, entry, parts);
    };
    // A concurrent `remove` may delete the object's folder while that is still empty.
    for (let attempt = 1; !(await this.#at(name, write, true)); attempt += 1) {
      if (attempt < createAttemptsMax) continue;
      throw new StoreError("unreachable", `${this.#pathOf(name)} cannot be created in its folder`);
    }
  }

  async get(name: string, range?: ObjectRange): Promise<FoundObject | null> {
    requireObjectName(name);
    return this.#at(name, (folders, entry) => readRange(folders.at(-1)!, entry, range));
  }

  /** Lists only names that sort after `after`. */
  async *list(prefix: string, after = ""): AsyncIterable<StoredObject> {
    const folder = prefix.slice(0, prefix.lastIndexOf("/") + 1);
    // Reject prefixes such as "../", which could escape the repository's folder.
    if (folder !== "" && !isObjectName(folder.slice(0, -1))) return;
    yield* this.#listFolder(folder, prefix, after);
  }

  async remove(names: readonly string[]): Promise<void> {
    for (const name of names) requireObjectName(name);
    for (const name of names) {
      await this.#at(name, (folders, entry) => this.#requireUnlocked(name, folders.at(-1)!, entry));
    }
    const byFolder = Map.groupBy(names, (name) => name.slice(0, name.lastIndexOf("/") + 1));
    for (const [path, own] of byFolder) {
      await this.#at(own[0]!, async (folders) => {
        const folder = folders.at(-1)!;
        for (const entry of own.map((name) => name.slice(path.length))) {
          await orNull(unlink(folder.pathOf(entry)));
          await orNull(unlink(folder.pathOf(`${entry}~lock`)));
        }
        await folder.sync();
        await removeEmpty(folders, path.split("/"));
      });
    }
  }

  async lock(name: string, untilMs: number): Promise<void> {
    requireObjectName(name);
    const isLocked = await this.#at(name, async (folders, entry) => {
      const folder = folders.at(-1)!;
      if ((await orNull(lstat(folder.pathOf(entry)))) === null) return false;
      if (untilMs <= (await lockOf(folder, entry))) return true;
      const text = `${new Date(untilMs).toISOString()}\n`;
      return this.#write(folders, `${entry}~lock`, [Buffer.from(text)]);
    });
    if (!isLocked) throw new StoreError("wrong", `there is no object ${name} to lock`);
  }

  /** Returns 0 if the object is not locked. */
  async lockedUntilMs(name: string): Promise<number> {
    return (await this.#at(name, (folders, entry) => lockOf(folders.at(-1)!, entry))) ?? 0;
  }

  async anyContent(): Promise<string | null> {
    const entries = await this.#at("any", ([root]) => readdir(root!.pathOf("")));
    return entries!.find((entry) => !systemEntry.test(entry)) ?? null;
  }

  #pathOf(name: string): string {
    return join(this.address, name);
  }

  /** Opens the object's folders, and runs `act`. Returns null if one of them does not exist. */
  async #at<Result>(name: string, act: Act<Result>, isCreated = false): Promise<Result | null> {
    const parts = name.split("/");
    const entry = parts.pop()!;
    const folders: SafeFolder[] = [];
    try {
      const root = await SafeFolder.open(this.address);
      if (root === null) {
        const text = `${this.address} does not exist: create the folder, or mount its file system`;
        throw new StoreError("wrong", text);
      }
      folders.push(root);
      // Top-level files need no marker, because they come first.
      if (parts.length > 0) await this.#requireMarker(root);
      for (const part of parts) {
        const folder = await folders.at(-1)!.folder(part, isCreated);
        if (folder === null) return null;
        folders.push(folder);
      }
      return await act(folders, entry);
    } catch (error) {
      throw folderFault(this.#pathOf(name), error);
    } finally {
      await Promise.allSettled(folders.map((folder) => folder.close()));
    }
  }

  async #requireMarker(root: SafeFolder): Promise<void> {
    for (const marker of this.#markerNames) {
      if ((await orNull(lstat(root.pathOf(marker)))) !== null) return;
    }
    const text = `${this.address} has no ${this.#markerNames[0]}: mount its file system`;
    throw new StoreError("wrong", `${text}, or correct the address`);
  }

  async #requireUnlocked(name: string, folder: SafeFolder, entry: string): Promise<void> {
    const untilMs = await lockOf(folder, entry);
    if (untilMs <= this.#nowMs()) return;
    const until = Number.isFinite(untilMs)
      ? `locked until ${new Date(untilMs).toISOString()}`
      : `locked, and ${name}~lock does not say until when`;
    throw new StoreError("locked", `${this.#pathOf(name)} is ${until}`);
  }

  /** Returns false if the folder has been deleted. */
  async #write(folders: readonly SafeFolder[], entry: string, parts: readonly Buffer[]) {
    this.#writes += 1;
    const path = folders.at(-1)!.pathOf(entry);
    const newPath = `${path}~new-${process.pid}-${Math.floor(this.#nowMs())}-${this.#writes}`;
    const file = await orNull(open(newPath, "wx", fileMode));
    if (file === null) return false;
    try {
      // 1. Make the data durable under a temporary name, which is never listed.
      await writeFile(file, parts);
      await file.sync();
      // 2. Rename it atomically.
      await rename(newPath, path);
    } catch (error) {
      // If this unlink fails, a later listing deletes the file as a leftover.
      await unlink(newPath).catch(() => {});
      throw error;
    } finally {
      await file.close();
    }
    // 3. Make the name durable, and those of the parent folders, which may be new.
    for (const folder of folders.toReversed()) await folder.sync();
    return true;
  }

  /** Lists a folder recursively. `path` is "" for the root, or else ends with "/". */
  async *#listFolder(path: string, prefix: string, after: string): AsyncIterable<StoredObject> {
    const entries = await this.#at(`${path}*`, async (folders) => {
      const found = await readdir(folders.at(-1)!.pathOf(""), { withFileTypes: true });
      // Append "/" to folder names so that they sort like their objects: "a/b" follows "a-b".
      return found.map((entry) => `${path}${entry.name}${entry.isDirectory() ? "/" : ""}`);
    });
    const names = (entries ?? []).filter((name) => name.startsWith(prefix)).sort(compareNames);
    for (let first = 0; first < names.length; first += statsAtOnce) {
      const page = names.slice(first, first + statsAtOnce);
      const stats = await this.#at(`${path}*`, (folders) => {
        const statsOf = (name: string) =>
          name > after && isObjectName(name)
            ? fileStats(folders.at(-1)!, name.slice(path.length))
            : null;
        return Promise.all(page.map(statsOf));
      });
      for (const [at, name] of page.entries()) {
        const found = stats?.[at];
        if (found) yield { name, sizeBytes: found.size, storedMs: found.mtimeMs };
        else if (name.endsWith("/")) {
          const isWanted =
            isObjectName(name.slice(0, -1)) && (name > after || after.startsWith(name));
          if (isWanted) yield* this.#listFolder(name, prefix, after);
        } else if (leftoverName.test(name.slice(path.length))) {
          await this.#at(name, (folders, entry) => this.#removeLeftover(folders.at(-1)!, entry));
        }
      }
    }
  }

  async #removeLeftover(folder: SafeFolder, entry: string): Promise<void> {
    const found = await fileStats(folder, entry);
    if (found === null || found.mtimeMs > this.#nowMs() - leftoverMs) return;
    // A listing must also work on a read-only file system.
    await unlink(folder.pathOf(entry)).catch(ignoring("ENOENT", "EROFS", "EACCES", "EPERM"));
  }
}

/** Returns null unless the entry is a regular file. */
async function fileStats(folder: SafeFolder, entry: string): Promise<Stats | null> {
  const found = await orNull(lstat(folder.pathOf(entry)));
  return found?.isFile() ? found : null;
}

async function readRange(folder: SafeFolder, entry: string, range?: ObjectRange) {
  const opened = await folder.file(entry);
  if (opened === null) return null;
  const { file, sizeBytes } = opened;
  try {
    const { from, to } = rangeWithin(sizeBytes, range);
    // Longer files are cut off: END did not write them, so they fail every check anyway.
    const bytes = Buffer.allocUnsafe(Math.min(to - from, objectBytesMax));
    for (let at = 0; at < bytes.length;) {
      const { bytesRead } = await file.read(bytes, at, bytes.length - at, from + at);
      if (bytesRead === 0) throw new StoreError("wrong", `${entry} became shorter`);
      at += bytesRead;
    }
    return { bytes, sizeBytes };
  } finally {
    await file.close();
  }
}

/** When the object's lock expires, or 0. An unreadable lock never does: an operator removes it. */
async function lockOf(folder: SafeFolder, entry: string): Promise<number> {
  const found = await readRange(folder, `${entry}~lock`, lockRange);
  if (found === null) return 0;
  const untilMs = Date.parse(found.bytes.toString().trim());
  return Number.isNaN(untilMs) ? Number.POSITIVE_INFINITY : untilMs;
}

/** Deletes the innermost folder and those above it while they are empty, but never the root. */
async function removeEmpty(folders: readonly SafeFolder[], names: readonly string[]) {
  for (let depth = folders.length - 2; depth >= 0; depth -= 1) {
    try {
      await rmdir(folders[depth]!.pathOf(names[depth]!));
    } catch (error) {
      if (["ENOTEMPTY", "EEXIST", "EBUSY"].includes(codeOf(error))) return;
      ignoring("ENOENT")(error);
    }
  }
}
