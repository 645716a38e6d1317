import { belongsTo, blockChecksBytes } from "../../chunk/block-checks.ts";
import { isSliced, outboardBytes, slicedBytesMin } from "../../chunk/outboard.ts";
import { type Disk, DiskError, type DiskFile } from "../../platform/platform.ts";
import type { ChunkEntry } from "../index/store-keys.ts";

export const outboardsPath = "outboards";

/** With this many writes in flight, further outboards are dropped; a read recomputes them. */
const inFlightMax = 64;
/**
 * The file is the log scaled down by this factor. That leaves room even for the densest outboard:
 * that of the smallest chunk with a short last slice.
 */
const logBytesPerByte = Math.floor(slicedBytesMin / outboardBytes(slicedBytesMin + 1));
/** Zeros for the gaps in a merged write. Another chunk in between would make a longer one. */
const gap = Buffer.alloc(Math.floor(slicedBytesMin / logBytesPerByte) - 1);

type ChunkLocation = Pick<ChunkEntry, "segment" | "offsetBytes">;

interface QueuedOutboard {
  /** Offset in the file. */
  readonly atBytes: number;
  readonly outboard: Buffer;
}

/** One merged write: the outboards of neighbouring chunks, with zeros in the gaps. */
interface Run {
  readonly atBytes: number;
  endBytes: number;
  readonly parts: Buffer[];
}

/**
 * A file of outboards (the slice hashes or block checks that verify parts of a chunk). Without its
 * outboard, a small read has to read and hash the whole chunk. A chunk's location in the log
 * determines the offset of its outboard.
 *
 * The file is only a cache. Each outboard is verified against the chunk's key, and a torn, stale or
 * missing one is recomputed. So nothing is synced, and errors are ignored.
 *
 * Without it and the cache in memory, small reads take 156 % more CPU time.
 */
export class OutboardFile {
  readonly #disk: Disk;
  readonly #segmentBytes: number;
  readonly #hasSpace: () => boolean;
  #opening: Promise<void> | null = null;
  /** Null until the file is open, or if it cannot be opened. */
  #file: DiskFile | null = null;
  #sizeBytes = 0;
  readonly #inFlight = new Set<Promise<unknown>>();
  /** These are written after the current callback, so that those of one commit can be merged. */
  #queued: QueuedOutboard[] = [];

  constructor(disk: Disk, segmentBytes: number, hasSpace: () => boolean) {
    this.#disk = disk;
    this.#segmentBytes = segmentBytes;
    this.#hasSpace = hasSpace;
  }

  /** The chunk's verified outboard, null if none is stored, or "later" if `read` is needed. */
  readNow(key: Buffer, entry: ChunkEntry): Buffer | null | "later" {
    if (this.#opening === null) return "later";
    const atBytes = this.#offsetOf(entry);
    const lengthBytes = this.#lengthOf(entry);
    if (this.#file === null || lengthBytes <= 0) return null;
    try {
      const found = this.#file.readNow?.(atBytes, lengthBytes) ?? null;
      return found === null ? "later" : proven(found, key, entry);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      return null;
    }
  }

  async read(key: Buffer, entry: ChunkEntry): Promise<Buffer | null> {
    await this.#ensureOpen();
    const now = this.readNow(key, entry);
    if (now !== "later") return now;
    try {
      const found = await this.#file!.read(this.#offsetOf(entry), this.#lengthOf(entry));
      return proven(found, key, entry);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      return null;
    }
  }

  /** Stores a chunk's outboard on a best-effort basis. */
  write(location: ChunkLocation, outboard: Buffer): void {
    if (this.#queued.length === 0) queueMicrotask(() => this.#writeQueued());
    this.#queued.push({ atBytes: this.#offsetOf(location), outboard });
  }

  /** Moves a chunk's stored outboard, if any, after the chunk was copied to a new location. */
  move(key: Buffer, from: ChunkEntry, to: ChunkEntry): void {
    if (!isSliced(from.lengthBytes) || this.#inFlight.size >= inFlightMax) return;
    const moved = this.read(key, from).then((outboard) => outboard && this.write(to, outboard));
    this.#track(moved);
  }

  async close(): Promise<void> {
    await this.#opening;
    // A finished read may start a write.
    while (this.#inFlight.size > 0) await Promise.all(this.#inFlight);
    await this.#file?.close();
    this.#file = null;
  }

  #ensureOpen(): Promise<void> {
    this.#opening ??= this.#open();
    return this.#opening;
  }

  async #open(): Promise<void> {
    try {
      const file = await this.#disk.open(outboardsPath, { create: true, synced: false });
      this.#sizeBytes = await file.sizeBytes();
      this.#file = file;
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
    }
  }

  #writeQueued(): void {
    const runs = runsOf(this.#queued);
    this.#queued = [];
    for (const run of runs) if (this.#inFlight.size < inFlightMax) this.#track(this.#write(run));
  }

  async #write({ atBytes, endBytes, parts }: Run): Promise<void> {
    await this.#ensureOpen();
    if (this.#file === null || !this.#hasSpace()) return;
    try {
      await this.#file.write(atBytes, parts);
      this.#sizeBytes = Math.max(this.#sizeBytes, endBytes);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
    }
  }

  #track(writing: Promise<unknown>): void {
    this.#inFlight.add(writing);
    void writing.finally(() => this.#inFlight.delete(writing));
  }

  #offsetOf({ segment, offsetBytes }: ChunkLocation): number {
    return Math.floor((segment * this.#segmentBytes + offsetBytes) / logBytesPerByte);
  }

  /** Enough for an outboard of either kind, as far as the file goes. */
  #lengthOf(entry: ChunkEntry): number {
    const longest = Math.max(blockChecksBytes(entry.lengthBytes), outboardBytes(entry.lengthBytes));
    return Math.min(longest, this.#sizeBytes - this.#offsetOf(entry));
  }
}

/** The chunk's outboard, if `found` begins with one of either kind. */
function proven(found: Buffer, key: Buffer, { lengthBytes }: ChunkEntry): Buffer | null {
  for (const bytesOf of [blockChecksBytes, outboardBytes]) {
    const outboard = found.subarray(0, bytesOf(lengthBytes));
    if (belongsTo(outboard, key)) return outboard;
  }
  return null;
}

/** Groups the queued outboards into as few writes as possible. */
function runsOf(outboards: readonly QueuedOutboard[]): Run[] {
  const runs: Run[] = [];
  for (const { atBytes, outboard } of outboards.toSorted((a, b) => a.atBytes - b.atBytes)) {
    const endBytes = atBytes + outboard.length;
    const run = runs.at(-1);
    const gapBytes = run === undefined ? -1 : atBytes - run.endBytes;
    if (run === undefined || gapBytes < 0 || gapBytes > gap.length) {
      runs.push({ atBytes, endBytes, parts: [outboard] });
      continue;
    }
    if (gapBytes > 0) run.parts.push(gap.subarray(0, gapBytes));
    run.parts.push(outboard);
    run.endBytes = endBytes;
  }
  return runs;
}
