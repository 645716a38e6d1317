import { chunkKeyBytes } from "../../chunk/key.ts";
import type { OwnedKey } from "../../chunk/owner.ts";
import { crc32 } from "../../crc32.ts";
import { type Disk, DiskError, type DiskFile } from "../../platform/platform.ts";
import { chunkKvKey, indexEnd } from "../index/store-keys.ts";
import {
  type MarkKind,
  MarkTable,
  markKind,
  markWords,
  tableSlotBytes,
  writeMark,
} from "./mark-table.ts";

/**
 * A large brick gets more marks in an epoch than fit its memory. So they are divided into ranges by
 * the first bits of their keys, each small enough for one table. A range collects its marks in a
 * block, and full blocks go to one scratch file. A small brick has one range, and no file.
 *
 * A block begins with the number and the CRC-32 of the range's block before it, and those of the
 * last one stay in memory. So the file needs no directory, and any damage shows. It is never
 * synced, because no later start reads it.
 */

const marksFolder = "marks";
const headWords = 2;
const blockMarksMin = 16;
const rangeBitsMax = 16;
/** A range may get three times the marks that the number of chunks suggests. */
const slotsPerChunk = 4;
const tableSlotsMin = 2 ** 16;

export interface MarkFileDeps {
  readonly disk: Disk;
  /** Half is for a table, and a quarter for the blocks of each of two epochs. */
  readonly memoryBytes: number;
  /** False while the file system needs its last space for the index. */
  mayGrow(): boolean;
}

interface Range {
  /** The block that is being filled. It grows as needed. */
  block: Uint32Array;
  usedWords: number;
  count: number;
}

/** The marks that a brick has got in one epoch. */
export class MarkFile {
  count = 0;
  /** False once a block could not be written. That block stays in memory, so no mark is lost. */
  hasRoom = true;
  readonly #deps: MarkFileDeps;
  readonly #path: string;
  readonly #rangeBits: number;
  readonly #blockWords: number;
  readonly #tableSlotsMax: number;
  #ranges: Range[];
  /** Full blocks that are not in the file, by their numbers, which count from 1. */
  readonly #unwritten = new Map<number, Buffer>();
  #blockCount = 0;
  #file: DiskFile | null = null;
  /** The last use of the file. Each waits for the one before. */
  #lastUse: Promise<unknown>;

  /** The file is not made before `after` has resolved. */
  constructor(deps: MarkFileDeps, epoch: number, chunkCount: number, after: Promise<void>) {
    this.#deps = deps;
    this.#path = `${marksFolder}/${epoch}`;
    this.#lastUse = after;
    const slots = 2 ** Math.floor(Math.log2(deps.memoryBytes / 2 / tableSlotBytes));
    this.#tableSlotsMax = Math.max(tableSlotsMin, slots);
    const bits = Math.ceil(Math.log2((slotsPerChunk * Math.max(1, chunkCount)) / slots));
    this.#rangeBits = Math.min(rangeBitsMax, Math.max(0, bits));
    const length = 2 ** this.#rangeBits;
    const blockMarks = Math.floor(deps.memoryBytes / 4 / length / (4 * markWords));
    this.#blockWords = headWords + markWords * Math.max(blockMarksMin, blockMarks);
    const block = new Uint32Array(headWords);
    this.#ranges = Array.from({ length }, () => ({ block, usedWords: headWords, count: 0 }));
  }

  get rangeCount(): number {
    return 2 ** this.#rangeBits;
  }

  get memoryBytes(): number {
    const words = this.#ranges.reduce((sum, { block }) => sum + block.length, 0);
    return 4 * (words + this.#unwritten.size * this.#blockWords);
  }

  rangeOf(key: Buffer): number {
    return key.readUInt16BE(0) >>> (rangeBitsMax - this.#rangeBits);
  }

  /** The first key of a range in the chunk index, or the index's end after the last range. */
  startOf(range: number): Buffer {
    if (range === this.rangeCount) return indexEnd;
    const first = Buffer.alloc(chunkKeyBytes);
    first.writeUInt16BE(range << (rangeBitsMax - this.#rangeBits));
    return chunkKvKey(first);
  }

  add(chunk: OwnedKey, kind: MarkKind = markKind.live): void {
    const range = this.#ranges[this.rangeOf(chunk.key)]!;
    if (range.usedWords === range.block.length) this.#makeRoom(range);
    writeMark(range.block, range.usedWords, chunk, kind);
    range.usedWords += markWords;
    range.count += 1;
    this.count += 1;
  }

  #makeRoom(range: Range): void {
    const { block } = range;
    if (block.length < this.#blockWords) {
      const words = headWords + markWords * Math.max(blockMarksMin, 2 * range.count);
      range.block = new Uint32Array(Math.min(words, this.#blockWords));
      range.block.set(block);
      return;
    }
    const bytes = Buffer.from(block.buffer);
    this.#blockCount += 1;
    this.#unwritten.set(this.#blockCount, bytes);
    range.block = new Uint32Array(this.#blockWords);
    range.block.set([this.#blockCount, crc32(bytes)]);
    range.usedWords = headWords;
  }

  /** Writes the full blocks, as far as there is space. */
  async flush(): Promise<void> {
    if (this.#unwritten.size === 0) return;
    const isWritten = await this.#use(async () => {
      const { disk, mayGrow } = this.#deps;
      for (const [number, bytes] of this.#unwritten) {
        if (!this.hasRoom || !mayGrow()) return false;
        this.#file ??= await disk.open(this.#path, { create: true, synced: false });
        await this.#file.write((number - 1) * bytes.length, [bytes]);
        this.#unwritten.delete(number);
      }
      return true;
    });
    if (isWritten !== true) this.hasRoom = false;
  }

  /** All marks of a range. Null if any of them is lost, or if they are too many for a table. */
  async load(nth: number): Promise<MarkTable | null> {
    const table = new MarkTable(this.#ranges[nth]?.count ?? 0, this.#tableSlotsMax);
    return (await this.#readBlocks(nth, (marks) => table.addAll(marks))) && table;
  }

  /** See `MarkTable.matchReleased`. It sees every release that was added before this call. */
  async matchReleased(nth: number, table: MarkTable): Promise<void> {
    await this.#readBlocks(nth, (marks) => {
      table.matchReleased(marks);
      return true;
    });
  }

  /** Hands out the marks of a range. Null if any is lost, or if `take` has returned false. */
  #readBlocks(nth: number, take: (marks: Uint32Array) => boolean): Promise<true | null> {
    return this.#use(async () => {
      const range = this.#ranges[nth];
      if (range === undefined) return null;
      let block = range.block.subarray(0, range.usedWords);
      while (take(block.subarray(headWords))) {
        const [number, checksum] = [block[0]!, block[1]!];
        if (number === 0) return true;
        const blockBytes = 4 * this.#blockWords;
        const bytes =
          this.#unwritten.get(number) ??
          (await this.#file!.read((number - 1) * blockBytes, blockBytes));
        if (bytes.length !== blockBytes || crc32(bytes) !== checksum) return null;
        // A copy, because the bytes that were read may not be aligned for words.
        block = new Uint32Array(new Uint8Array(bytes).buffer);
      }
      return null;
    });
  }

  /** Frees the memory and the file. Every later `load` finds the marks lost. */
  async discard(): Promise<void> {
    this.#ranges = [];
    this.hasRoom = false;
    await this.#use(async () => {
      const file = this.#file;
      this.#file = null;
      this.#unwritten.clear();
      if (file === null) return;
      await file.close();
      await this.#deps.disk.remove(this.#path);
    });
  }

  #use<T>(action: () => Promise<T>): Promise<T | null> {
    const result = this.#lastUse.then(action).catch(nullIfDiskError);
    this.#lastUse = result;
    return result;
  }
}

/** Removes the files that an earlier process has left. */
export async function removeMarkFiles(disk: Disk): Promise<void> {
  for (const name of (await disk.list(marksFolder).catch(nullIfDiskError)) ?? []) {
    await disk.remove(`${marksFolder}/${name}`).catch(nullIfDiskError);
  }
}

function nullIfDiskError(error: unknown): null {
  if (!(error instanceof DiskError)) throw error;
  return null;
}
