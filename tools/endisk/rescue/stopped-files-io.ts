import fs from "node:fs/promises";
import path from "node:path";
import { memoryPartsDefault } from "../../../brick/memory/memory-budget.ts";
import { toDiskError } from "../../../brick/platform/linux/disk-call.ts";
import { openRealKv } from "../../../brick/platform/linux/kv-io.ts";
import { DiskError, type Kv } from "../../../brick/platform/platform.ts";
import type { KeyRange } from "../../../brick/rescue/key-range.ts";
import type { SalvagedKv, StoppedFiles } from "../../../brick/rescue/stopped-disk.ts";
import { salvageTables } from "./kv-salvage-io.ts";
import { copyQuietly, openQuietly } from "./quiet-file-io.ts";

/** RocksDB needs no worker threads here, since a rescue's main thread is otherwise idle. */
const kvMemory = { ...memoryPartsDefault, kvThreads: 0 } as const;
const manifestName = /^MANIFEST-\d+$/;
const journalName = /^(\d+)\.log$/;
/**
 * Offset for the file numbers of salvaged write-ahead logs, so that RocksDB sees them as newest.
 */
const salvagedJournals = 1e6;

/** The files of a stopped brick on this machine. */
export class RealStoppedFiles implements StoppedFiles {
  readonly #store: string;
  readonly #work: string;
  readonly #indexFolder: string | null;
  readonly #kvs: Kv[] = [];
  #folderCount = 0;

  /**
   * `store` is the brick's store folder. `work` is a new scratch folder, which gets all writes.
   * `indexFolder` contains the index, and is null if the brick's index was not found.
   */
  constructor(store: string, work: string, indexFolder: string | null = store) {
    this.#indexFolder = indexFolder;
    this.#store = store;
    this.#work = work;
  }

  async open(name: string) {
    const file = await withDiskErrors(() => openQuietly(path.join(this.#store, name)));
    return {
      read: (offsetBytes: number, lengthBytes: number) =>
        withDiskErrors(() => readFully(file, offsetBytes, lengthBytes)),
      sizeBytes: () => withDiskErrors(async () => (await file.stat()).size),
      close: () => file.close(),
    };
  }

  async list(folder: string): Promise<string[]> {
    try {
      return (await fs.readdir(path.join(this.#store, folder))).sort();
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return [];
      throw toDiskError(error as NodeJS.ErrnoException);
    }
  }

  /**
   * Opens a scratch copy of a RocksDB. Table files are immutable, so they are only linked. The
   * manifests and write-ahead logs are copied, because RocksDB writes to them.
   */
  async copyKv(folder: string): Promise<Kv> {
    const from = this.#kvPath(folder);
    const to = await this.#newFolder();
    const entries = await withDiskErrors(() => fs.readdir(from, { withFileTypes: true }));
    const names = entries.filter((entry) => entry.isFile()).map(({ name }) => name);
    for (const name of names) {
      const original = path.join(from, name);
      const copy = path.join(to, name);
      if (name.endsWith(".sst")) await fs.symlink(original, copy);
      else if (manifestName.test(name) || name.endsWith(".log")) await copyQuietly(original, copy);
    }
    // Rebuild `CURRENT`, which names the newest manifest, because the original may be damaged.
    const manifest = names
      .filter((name) => manifestName.test(name))
      .sort(byNumber)
      .at(-1);
    if (manifest === undefined) throw new DiskError("ENOENT", `${from} has no manifest`);
    await fs.writeFile(path.join(to, "CURRENT"), `${manifest}\n`);
    return this.#open(to);
  }

  /** Salvages the tables, and lets RocksDB replay its write-ahead logs on top of them. */
  async salvageKv(folder: string, wanted: KeyRange): Promise<SalvagedKv> {
    const from = this.#kvPath(folder);
    const to = await this.#newFolder();
    return withDiskErrors(async () => {
      const tables = await openRealKv(to, kvMemory);
      const gaps = await salvageTables(from, wanted, tables).finally(() => tables.close());
      for (const name of await fs.readdir(from)) {
        const number = journalName.exec(name)?.[1];
        if (number === undefined) continue;
        const copy = `${salvagedJournals + Number(number)}.log`;
        await copyQuietly(path.join(from, name), path.join(to, copy));
      }
      return { kv: await this.#open(to), gaps };
    });
  }

  async emptyKv(): Promise<Kv> {
    return this.#open(await this.#newFolder());
  }

  /** When the file was written last, in wall-clock milliseconds. */
  async writtenMs(name: string): Promise<number> {
    return (await fs.stat(path.join(this.#store, name))).mtimeMs;
  }

  async close(): Promise<void> {
    for (const kv of this.#kvs) await kv.close();
  }

  #kvPath(folder: string): string {
    if (this.#indexFolder === null) throw new DiskError("ENOENT", "the index was not found");
    return path.resolve(this.#indexFolder, folder);
  }

  async #open(folder: string): Promise<Kv> {
    const kv = await openRealKv(folder, kvMemory);
    this.#kvs.push(kv);
    return kv;
  }

  async #newFolder(): Promise<string> {
    this.#folderCount += 1;
    const folder = path.join(this.#work, `index-${this.#folderCount}`);
    await fs.mkdir(folder, { recursive: true });
    return folder;
  }
}

function byNumber(a: string, b: string): number {
  return Number(a.slice(a.indexOf("-") + 1)) - Number(b.slice(b.indexOf("-") + 1));
}

/** Returns fewer bytes than requested only at the end of the file. */
async function readFully(
  file: fs.FileHandle,
  offsetBytes: number,
  lengthBytes: number,
): Promise<Buffer> {
  const bytes = Buffer.allocUnsafe(lengthBytes);
  let filled = 0;
  while (filled < lengthBytes) {
    const left = lengthBytes - filled;
    const { bytesRead } = await file.read(bytes, filled, left, offsetBytes + filled);
    if (bytesRead === 0) break;
    filled += bytesRead;
  }
  return bytes.subarray(0, filled);
}

async function withDiskErrors<T>(act: () => Promise<T>): Promise<T> {
  try {
    return await act();
  } catch (error) {
    // An error without a code is a bug in this program, not a disk error.
    if ((error as NodeJS.ErrnoException).code === undefined) throw error;
    throw toDiskError(error as NodeJS.ErrnoException);
  }
}
