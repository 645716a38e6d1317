import fs from "node:fs";
import path from "node:path";
import { createXXHash3 } from "hash-wasm";
import type { Kv, KvChange } from "../../../brick/platform/platform.ts";
import { isIn, type KeyRange } from "../../../brick/rescue/key-range.ts";
import type { SalvagedKv } from "../../../brick/rescue/stopped-disk.ts";
import { KiB } from "../../../brick/sizes.ts";
import { openQuietly } from "./quiet-file-io.ts";
import { type BlockPlace, changesIn, salvageTable, type TableChange } from "./rocks-table.ts";

const batchPairs = 4096;
/** Files are read in pieces of one disk block, so that an I/O error loses only that block. */
const pieceBytes = 4 * KiB;

/** Copies the readable contents of the folder's RocksDB tables into another store. */
export async function salvageTables(
  folder: string,
  wanted: KeyRange,
  into: Kv,
): Promise<SalvagedKv["gaps"]> {
  const hasher = await createXXHash3();
  const hash = (bytes: Buffer) => {
    hasher.init().update(bytes);
    return Buffer.from(hasher.digest("binary")).readUInt32BE(4);
  };
  const names = fs.readdirSync(folder).filter((name) => name.endsWith(".sst"));
  const files: fs.promises.FileHandle[] = [];
  try {
    const gaps: SalvagedKv["gaps"][number][] = [];
    const tables: TableReader[] = [];
    for (const name of names.sort()) {
      const file = await openQuietly(path.join(folder, name));
      files.push(file);
      const table = salvageTable(readAll(file.fd), hash);
      gaps.push(...table.gaps);
      tables.push(new TableReader(file.fd, table.blocks, tables.length));
    }
    copyNewest(tables, wanted, into);
    return gaps.filter(({ end }) => end === null || wanted.first.compare(end) < 0);
  } finally {
    for (const file of files) await file.close();
  }
}

/** Reads a whole file. Unreadable blocks are returned as zeros. */
function readAll(fd: number): Buffer {
  const bytes = Buffer.alloc(fs.fstatSync(fd).size);
  for (let at = 0; at < bytes.length; at += pieceBytes) {
    try {
      fs.readSync(fd, bytes, at, Math.min(pieceBytes, bytes.length - at), at);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EIO") throw error;
    }
  }
  return bytes;
}

function copyNewest(tables: TableReader[], wanted: KeyRange, into: Kv): void {
  let pairs: KvChange[] = [];
  const write = () => {
    if (pairs.length > 0) into.write(pairs, { sync: false });
    pairs = [];
  };
  for (const { key, value } of newestIn(tables)) {
    if (value === null || !isIn(key, wanted)) continue;
    pairs.push({ key, value });
    if (pairs.length === batchPairs) write();
  }
  write();
}

/** Merges the tables, and yields the newest change of each key in key order. */
function* newestIn(tables: TableReader[]): IterableIterator<TableChange> {
  const left = tables.filter(({ change }) => change !== null).sort(byChange);
  let last: Buffer | null = null;
  while (left.length > 0) {
    const table = left[0]!;
    const change = table.change!;
    if (last === null || !last.equals(change.key)) yield change;
    last = change.key;
    table.advance();
    if (table.change === null) {
      left.shift();
      continue;
    }
    // Restore the sort order by insertion. That is cheap, because few tables overlap.
    for (let at = 1; at < left.length && byChange(table, left[at]!) > 0; at += 1) {
      left[at - 1] = left[at]!;
      left[at] = table;
    }
  }
}

/** Orders by key, then newest first. Old entries have sequence 0; then the newer file wins. */
function byChange(a: TableReader, b: TableReader): number {
  const [first, second] = [a.change!, b.change!];
  return first.key.compare(second.key) || second.sequence - first.sequence || b.number - a.number;
}

class TableReader {
  /** The number in the table's file name. Newer tables have higher numbers. */
  readonly number: number;
  readonly #changes: Iterator<TableChange>;
  /** The next change, or null at the end of the table. */
  change: TableChange | null = null;

  constructor(fd: number, blocks: readonly BlockPlace[], number: number) {
    this.number = number;
    this.#changes = changesOf(fd, blocks);
    this.advance();
  }

  advance(): void {
    const { done, value } = this.#changes.next();
    this.change = done ? null : value;
  }
}

function* changesOf(fd: number, blocks: readonly BlockPlace[]): IterableIterator<TableChange> {
  for (const { atBytes, endBytes } of blocks) {
    const block = Buffer.allocUnsafe(endBytes - atBytes);
    fs.readSync(fd, block, 0, block.length, atBytes);
    yield* changesIn(block);
  }
}
