import {
  type FileHandle,
  mkdir,
  open,
  readdir,
  readFile,
  rename,
  rmdir,
  stat,
  unlink,
  writeFile,
} from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import {
  type BackupStore,
  type FoundObject,
  type ObjectRange,
  type StoredObject,
  StoreError,
} from "./backup-store.ts";
import { codeOf, folderFault } from "./folder-faults.ts";
import { compareNames, isObjectName, requireObjectName } from "./object-name.ts";
import { rangeWithin } from "./object-range.ts";

/**
 * A repository in a folder, with one file per object. Files with "~" in their names are internal:
 * NAME~lock holds the expiry of an object's lock, and NAME~new-... is a write in progress.
 *
 * A folder without its marker, `repository.json`, is refused. Most likely its file system is not
 * mounted, so writes would fill another disk and be missing from the repository.
 */

const newMark = "~new-";
const createAttemptsMax = 5;
/** A temporary file unmodified for this long was left by a crash. */
const leftoverMs = 24 * 3_600_000;
/** Only the owner gets access, because backups may hold whole disks unencrypted. */
const fileMode = 0o600;
const folderMode = 0o700;

export interface FolderOptions {
  readonly markerName?: string;
  /** The clock that decides when locks expire. */
  readonly nowMs?: () => number;
}

export class FolderStore implements BackupStore {
  readonly address: string;
  readonly #markerName: string;
  readonly #nowMs: () => number;
  #writes = 0;

  constructor(folder: string, options: FolderOptions = {}) {
    this.address = resolve(folder);
    this.#markerName = options.markerName ?? "repository.json";
    this.#nowMs = options.nowMs ?? Date.now;
  }

  async put(name: string, parts: readonly Buffer[]): Promise<void> {
    requireObjectName(name);
    await this.#orFault(name, async () => {
      await this.#requireMarker(name);
      await this.#requireUnlocked(name);
      await this.#write(name, parts);
      // Recheck the mount: if the file system was unmounted meanwhile, the write hit another disk.
      await this.#requireMarker(name);
    });
  }

  async get(name: string, range?: ObjectRange): Promise<FoundObject | null> {
    requireObjectName(name);
    return this.#orFault(name, async () => {
      const file = await orNull(open(this.#pathOf(name), "r"));
      if (file === null) {
        await this.#requireMarker(name);
        return null;
      }
      try {
        const { size } = await file.stat();
        const { from, to } = rangeWithin(size, range);
        const bytes = Buffer.allocUnsafe(to - from);
        let at = 0;
        while (at < bytes.length) {
          const { bytesRead } = await file.read(bytes, at, bytes.length - at, from + at);
          if (bytesRead === 0) throw new StoreError("wrong", `${name} became shorter`);
          at += bytesRead;
        }
        return { bytes, sizeBytes: size };
      } finally {
        await file.close();
      }
    });
  }

  /** Lists only names that sort after `after`. */
  async *list(prefix: string, after = ""): AsyncIterable<StoredObject> {
    const folder = prefix.slice(0, prefix.lastIndexOf("/") + 1);
    // Reject prefixes such as "../", which could escape the repository's folder.
    if (folder !== "" && !isObjectName(folder.slice(0, -1))) return;
    await this.#orFault(folder, () => this.#requireMarker(`${folder}any/object`));
    yield* this.#listFolder(folder, prefix, after);
  }

  async remove(names: readonly string[]): Promise<void> {
    for (const name of names) requireObjectName(name);
    const folders = new Set<string>();
    for (const name of names) {
      await this.#orFault(name, () => this.#requireUnlocked(name));
    }
    for (const name of names) {
      await this.#orFault(name, async () => {
        const path = this.#pathOf(name);
        const isGone = (await orNull(unlink(path))) === null;
        if (isGone) await this.#requireMarker(name);
        await orNull(unlink(`${path}~lock`));
        folders.add(dirname(path));
      });
    }
    for (const folder of folders) {
      await this.#orFault(folder, () => this.#leaveFolder(folder));
    }
  }

  async lock(name: string, untilMs: number): Promise<void> {
    requireObjectName(name);
    await this.#orFault(name, async () => {
      await this.#requireMarker(name);
      if ((await orNull(stat(this.#pathOf(name)))) === null) {
        throw new StoreError("wrong", `there is no object ${name} to lock`);
      }
      if (untilMs <= (await this.lockedUntilMs(name))) return;
      await this.#write(`${name}~lock`, [Buffer.from(`${new Date(untilMs).toISOString()}\n`)]);
    });
  }

  #pathOf(name: string): string {
    return join(this.address, name);
  }

  /** Checks the mount by its marker file. Top-level files are exempt, as they may come first. */
  async #requireMarker(name: string): Promise<void> {
    if ((await orNull(stat(this.address))) === null) {
      const text = `${this.address} does not exist: create the folder, or mount its file system`;
      throw new StoreError("wrong", text);
    }
    if (!name.includes("/")) return;
    if ((await orNull(stat(this.#pathOf(this.#markerName)))) !== null) return;
    const text = `${this.address} has no ${this.#markerName}: mount its file system`;
    throw new StoreError("wrong", `${text}, or correct the address`);
  }

  /** Returns 0 if the object is not locked. */
  async lockedUntilMs(name: string): Promise<number> {
    const text = await orNull(readFile(`${this.#pathOf(name)}~lock`, "utf8"));
    if (text === null) return 0;
    const untilMs = Date.parse(text.trim());
    // An unreadable lock never expires: an operator has to remove it.
    return Number.isNaN(untilMs) ? Number.POSITIVE_INFINITY : untilMs;
  }

  async #requireUnlocked(name: string): Promise<void> {
    const untilMs = await this.lockedUntilMs(name);
    if (untilMs <= this.#nowMs()) return;
    const until = Number.isFinite(untilMs)
      ? `locked until ${new Date(untilMs).toISOString()}`
      : `locked, and ${name}~lock does not say until when`;
    throw new StoreError("locked", `${this.#pathOf(name)} is ${until}`);
  }

  async #write(name: string, parts: readonly Buffer[]): Promise<void> {
    const path = this.#pathOf(name);
    this.#writes += 1;
    const newPath = `${path}${newMark}${process.pid}-${this.#nowMs()}-${this.#writes}`;
    const file = await this.#create(newPath, name);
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
    for (let folder = dirname(path); ; folder = dirname(folder)) {
      await syncFolder(folder);
      if (folder.length <= this.address.length) return;
    }
  }

  /** Creates a file and its parent folders, but never the repository's root folder. */
  async #create(path: string, name: string): Promise<FileHandle> {
    for (let attempt = 1; ; attempt += 1) {
      const parts = name.split("/").slice(0, -1);
      for (const [index] of parts.entries()) {
        const folder = this.#pathOf(parts.slice(0, index + 1).join("/"));
        await mkdir(folder, { mode: folderMode }).catch(ignore("EEXIST"));
      }
      try {
        return await open(path, "wx", fileMode);
      } catch (error) {
        // A concurrent `remove` may have deleted the folder while it was still empty.
        if (codeOf(error) !== "ENOENT" || attempt === createAttemptsMax) throw error;
      }
    }
  }

  /** Makes removals durable, and deletes the folder and those above it when they are empty. */
  async #leaveFolder(path: string): Promise<void> {
    await orNull(syncFolder(path));
    for (let folder = path; folder.length > this.address.length; folder = dirname(folder)) {
      try {
        await rmdir(folder);
      } catch (error) {
        if (["ENOTEMPTY", "EEXIST"].includes(codeOf(error))) return;
        ignore("ENOENT")(error);
      }
    }
  }

  /** Lists a folder recursively. `folder` is "" for the root, or else ends with "/". */
  async *#listFolder(folder: string, prefix: string, after: string): AsyncIterable<StoredObject> {
    const path = this.#pathOf(folder);
    const entries = await this.#orFault(folder, () => orNull(readdir(path, typed)));
    // Append "/" to folder names so that they sort like their objects: "a/b" follows "a-b".
    const names = (entries ?? []).map((entry) =>
      entry.isDirectory() ? `${folder}${entry.name}/` : `${folder}${entry.name}`,
    );
    for (const name of names.sort(compareNames)) {
      if (name.endsWith("/")) {
        const isWanted = name.startsWith(prefix) && (name > after || after.startsWith(name));
        if (isWanted) yield* this.#listFolder(name, prefix, after);
        continue;
      }
      if (name.includes(newMark)) await this.#orFault(name, () => this.#removeLeftover(name));
      if (name <= after || !name.startsWith(prefix) || !isObjectName(name)) continue;
      const found = await this.#orFault(name, () => orNull(stat(this.#pathOf(name))));
      if (found !== null) yield { name, sizeBytes: found.size, storedMs: found.mtimeMs };
    }
  }

  async #removeLeftover(name: string): Promise<void> {
    const found = await orNull(stat(this.#pathOf(name)));
    if (found === null || found.mtimeMs > this.#nowMs() - leftoverMs) return;
    await orNull(unlink(this.#pathOf(name)));
  }

  async #orFault<T>(name: string, action: () => Promise<T>): Promise<T> {
    try {
      return await action();
    } catch (error) {
      throw folderFault(this.#pathOf(name), error);
    }
  }
}

const typed = { withFileTypes: true } as const;

/** Returns null if the file does not exist. */
async function orNull<T>(found: Promise<T>): Promise<T | null> {
  try {
    return await found;
  } catch (error) {
    ignore("ENOENT", "ENOTDIR")(error);
    return null;
  }
}

function ignore(...codes: readonly string[]): (error: unknown) => void {
  return (error) => {
    if (!codes.includes(codeOf(error))) throw error;
  };
}

async function syncFolder(path: string): Promise<void> {
  const folder = await open(path, "r");
  try {
    // Some network file systems cannot fsync a folder.
    await folder.sync().catch(ignore("EINVAL", "ENOTSUP"));
  } finally {
    await folder.close();
  }
}
