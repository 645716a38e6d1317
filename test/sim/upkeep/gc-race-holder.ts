import { memoryKv } from "../../../brick/backup/testing/memory-kv.ts";
import { noOwner } from "../../../brick/chunk/owner.ts";
import { encodeBatch } from "../../../brick/platform/kv-batch.ts";
import { type Disk, DiskError, type DiskFile, type Kv } from "../../../brick/platform/platform.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import { ChunkIndex, keyName } from "../../../brick/store/index/chunk-index.ts";
import { indexEnd, indexStart } from "../../../brick/store/index/store-keys.ts";
import { checkpoint, entryOf, segments } from "../../../brick/store/index/testing/chunk-index.ts";
import { StoreCounters } from "../../../brick/store/store-counters.ts";
import { Marks } from "../../../brick/store/upkeep/marks.ts";
import { Protection } from "../../../brick/store/upkeep/protection.ts";

/** So little that the marks of the race fill several ranges, and reach the file. */
const memoryBytes = 4096;
/** Each mark is sent as if so many records named the chunk, so that the marks reach the file. */
const namesPerChunk = 8;
const damageChance = 0.004;
const fullChance = 0.01;

/** One boot of a brick in the race: the product's index and marks, on a disk that fails. */
export class RaceHolder {
  readonly kv: Kv;
  readonly index: ChunkIndex;
  readonly protection: Protection;
  readonly marks: Marks;
  readonly counters = new StoreCounters();

  /** After a power cut, the log gives back the chunks of `before`, but not their protection. */
  constructor(prng: Prng, faults: { diskFaults: number }, before?: RaceHolder) {
    const kv = before?.kv ?? memoryKv();
    kv.scan = async ({ start, end, limit }) =>
      encodeBatch(
        kv.range(start, end, limit).map(([key, value]) => ({ key, value })),
        1024,
      );
    kv.getManyLater = async (keys) => kv.getMany(keys);
    this.kv = kv;
    const totals = { count: kv.range(indexStart, indexEnd, 2 ** 16).length, bytes: 0 };
    const index = new ChunkIndex(kv, segments, totals, { locationCacheSlots: 64 });
    this.index = index;
    const noteChange = () => {};
    const protection = new Protection({ index, mayChange: () => true, noteChange });
    this.protection = protection;
    const file = { disk: failingDisk(prng, faults), memoryBytes, mayGrow: () => true };
    this.marks = new Marks({ ...file, kv, index, protection, counters: this.counters, noteChange });
    for (const key of before?.index.dirtyKeys() ?? []) if (!this.has(key)) this.write(key);
  }

  has(key: Buffer): boolean {
    return this.index.find(key) !== null;
  }

  write(key: Buffer): void {
    this.index.set(keyName(key), { ...entryOf(1), gcEpoch: this.protection.entryEpoch }, null);
  }

  /** Answers a mark from this source (chunk/mark-messages.ts), as the store does. */
  mark(epoch: number, source: string, key: Buffer): Promise<boolean[]> {
    this.protection.advanceTo(epoch);
    const chunk = { key, owner: noOwner };
    if (source === "recheck") return this.marks.recheck(epoch, [chunk]);
    if (source !== "walk") return this.protection.protectMany([chunk]);
    return this.marks.take(epoch, Array(namesPerChunk).fill(chunk));
  }

  checkpoint(): void {
    checkpoint(this.index, this.kv);
  }
}

function failingDisk(prng: Prng, faults: { diskFaults: number }): Disk {
  const open = async () => {
    const blocks = new Map<number, Buffer>();
    const file: Partial<DiskFile> = {
      write: async (offsetBytes, buffers) => {
        if (!prng.chance(fullChance)) return void blocks.set(offsetBytes, Buffer.concat(buffers));
        faults.diskFaults += 1;
        throw new DiskError("ENOSPC", "the disk is full");
      },
      read: async (offsetBytes) => {
        const block = blocks.get(offsetBytes)!;
        if (!prng.chance(damageChance)) return block;
        faults.diskFaults += 1;
        return block.fill(0, prng.between(0, block.length - 1));
      },
      close: async () => {},
    };
    return file;
  };
  return { open, list: async () => [], remove: async () => {} } as unknown as Disk;
}
