import { ChunkCache, outboardPart } from "../../chunk/chunk-cache.ts";
import { isFragmentLength, slicesInFragment } from "../../chunk/fragment.ts";
import {
  hashSliceBytes,
  isOutboardOf,
  isSliced,
  outboardOf,
  slicesBytes,
} from "../../chunk/outboard.ts";
import type { RecordLocation } from "../../log/log.ts";
import type { SegmentFiles } from "../../log/segment-files.ts";
import { giveBack, isLent } from "../../memory/lent-memory.ts";
import { DiskError } from "../../platform/platform.ts";
import type { ChunkIndex } from "../index/chunk-index.ts";
import type { ChunkEntry } from "../index/store-keys.ts";
import type { ChunkReadFault, ChunkReads } from "./chunk-reads.ts";
import type { OutboardFile } from "./outboard-file.ts";

export type SliceRead =
  | { readonly ok: true; readonly outboard: Buffer; readonly bytes: Buffer }
  | { readonly ok: false; readonly fault: ChunkReadFault };

interface SliceReadsDeps {
  readonly index: ChunkIndex;
  readonly files: SegmentFiles;
  readonly reads: ChunkReads;
  readonly outboardFile: OutboardFile;
}

/** Slices [first, first + count) of a chunk. */
interface Wanted {
  readonly key: Buffer;
  readonly entry: ChunkEntry;
  /** `ChunkIndex.storedVersion` when the entry was found. */
  readonly version: number;
  readonly first: number;
  readonly count: number;
}

/**
 * Reads slices of chunks. The caller verifies them against the chunk's outboard, which the brick
 * has from hashing the chunk when it came. If the outboard is missing, the first read computes it
 * from the whole chunk and stores it.
 */
export class SliceReads {
  readonly #index: ChunkIndex;
  readonly #files: SegmentFiles;
  readonly #reads: ChunkReads;
  readonly #outboards: ChunkCache;
  readonly #outboardFile: OutboardFile;

  constructor({ index, files, reads, outboardFile }: SliceReadsDeps, outboardCacheBytes: number) {
    this.#index = index;
    this.#files = files;
    this.#reads = reads;
    this.#outboards = new ChunkCache(outboardCacheBytes);
    this.#outboardFile = outboardFile;
  }

  close(): Promise<void> {
    return this.#outboardFile.close();
  }

  /** Reads `count` slices and the hashes that verify them. It is synchronous if they are cached. */
  read(key: Buffer, first: number, count: number): SliceRead | Promise<SliceRead> {
    const entry = this.#index.findNow(key);
    if (entry !== undefined) return this.#readFound(key, entry, first, count);
    const readLoaded = () => this.#readFound(key, this.#index.find(key), first, count);
    return this.#index.load([key])?.then(readLoaded) ?? readLoaded();
  }

  #readFound(
    key: Buffer,
    entry: ChunkEntry | null,
    first: number,
    count: number,
  ): SliceRead | Promise<SliceRead> {
    const version = this.#index.storedVersion;
    if (entry !== null && isFragmentLength(entry.lengthBytes)) {
      return this.#readOfFragment({ key, entry, version, first, count });
    }
    if (entry === null || slicesBytes(entry.lengthBytes, first, count) === 0) return absent;
    const wanted = { key, entry, version, first, count };
    const outboard = this.#findOutboard(wanted);
    return this.#readSlicesNow(wanted, outboard) ?? this.#readSlicesLater(wanted, outboard);
  }

  /** One read gets the slices and the fragment's outboard. The caller must verify both. */
  async #readOfFragment(wanted: Wanted): Promise<SliceRead> {
    const { key, entry, first, count } = wanted;
    const place = slicesInFragment(key, entry.lengthBytes, first, count);
    if (place === null || entry.damaged) return absent;
    const rest = await this.#readPart(wanted, place.fromBytes, entry.lengthBytes - place.fromBytes);
    if (rest === null) return unread;
    const bytes = Buffer.from(rest.subarray(0, count * hashSliceBytes));
    const outboard = Buffer.from(rest.subarray(-place.tailBytes));
    if (isLent(rest)) giveBack(rest);
    return { ok: true, outboard, bytes };
  }

  /** Keeps the slice hashes of a chunk that is about to be stored here. */
  expect(key: Buffer, outboard: Buffer): void {
    this.#outboards.put(key, outboard, outboardPart);
  }

  /** Writes the slice hashes that `expect` got, if any, now that the chunk has a location. */
  noteStored(key: Buffer, location: RecordLocation): void {
    const outboard = isSliced(location.lengthBytes)
      ? this.#outboards.get(key, outboardPart)
      : undefined;
    if (outboard !== undefined) this.#outboardFile.write(location, outboard);
  }

  /** See `ChunkIndex.loadNow`. */
  loadNow(keys: readonly Buffer[]): void {
    this.#index.loadNow(keys);
  }

  /**
   * The whole chunk, unverified, if it can be read without waiting. On null, use `ChunkStore.read`.
   */
  readWholeNow(key: Buffer): Buffer | null {
    const entry = this.#index.findNow(key);
    if (!entry || entry.damaged) return null;
    const { segment, offsetBytes, lengthBytes } = entry;
    try {
      return this.#files.readNow(segment, offsetBytes, lengthBytes);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      return null;
    }
  }

  /** The chunk's slice hashes; null if they must be computed; "later" if they need a disk read. */
  #findOutboard({ key, entry }: Wanted): Buffer | null | "later" {
    if (entry.damaged) return null;
    const known = this.#outboards.get(key, outboardPart);
    if (known !== undefined) return known;
    const stored = this.#outboardFile.readNow(key, entry);
    if (Buffer.isBuffer(stored)) this.#outboards.put(key, stored, outboardPart);
    return stored;
  }

  #readSlicesNow(wanted: Wanted, outboard: Buffer | null | "later"): SliceRead | null {
    const { entry, first, count } = wanted;
    if (entry.damaged || outboard === "later") return null;
    try {
      if (outboard === null) {
        // If the bytes fail verification, `#readSlicesLater` diagnoses the fault.
        const whole = this.#files.readNow(entry.segment, entry.offsetBytes, entry.lengthBytes);
        return whole === null ? null : this.#takeFromWhole(wanted, whole);
      }
      const offsetBytes = entry.offsetBytes + first * hashSliceBytes;
      const partBytes = slicesBytes(entry.lengthBytes, first, count);
      const bytes = this.#files.readNow(entry.segment, offsetBytes, partBytes);
      return bytes === null ? null : { ok: true, outboard, bytes };
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      return unread;
    }
  }

  async #readSlicesLater(wanted: Wanted, outboard: Buffer | null | "later"): Promise<SliceRead> {
    const { key, entry, first, count } = wanted;
    const known = outboard === "later" ? await this.#readStoredOutboard(key, entry) : outboard;
    if (known !== null) {
      const partBytes = slicesBytes(entry.lengthBytes, first, count);
      const bytes = await this.#readPart(wanted, first * hashSliceBytes, partBytes);
      return bytes === null ? unread : { ok: true, outboard: known, bytes };
    }
    const { lengthBytes, damaged } = entry;
    const whole = damaged ? null : await this.#readPart(wanted, 0, lengthBytes);
    const found = whole === null ? null : this.#takeFromWhole(wanted, whole);
    if (found !== null) return found;
    // ChunkReads diagnoses the fault, and marks the chunk if it is damaged.
    const read = await this.#reads.read(key, entry);
    return read.ok ? unread : read;
  }

  /** Verifies a whole chunk, stores its slice hashes and frees `whole`. Null if it is corrupt. */
  #takeFromWhole({ key, entry, first, count }: Wanted, whole: Buffer): SliceRead | null {
    const outboard = outboardOf(whole);
    const fromBytes = first * hashSliceBytes;
    const bytes = Buffer.from(whole.subarray(fromBytes, fromBytes + count * hashSliceBytes));
    if (isLent(whole)) giveBack(whole);
    if (!isOutboardOf(outboard, key)) return null;
    this.#outboards.put(key, outboard, outboardPart);
    this.#outboardFile.write(entry, outboard);
    return { ok: true, outboard, bytes };
  }

  async #readStoredOutboard(key: Buffer, entry: ChunkEntry): Promise<Buffer | null> {
    const stored = await this.#outboardFile.read(key, entry);
    if (stored !== null) this.#outboards.put(key, stored, outboardPart);
    return stored;
  }

  /** Reads part of a chunk without verifying it. Null if it cannot be read now. */
  async #readPart(
    { key, entry, version }: Wanted,
    fromBytes: number,
    partBytes: number,
  ): Promise<Buffer | null> {
    const offsetBytes = entry.offsetBytes + fromBytes;
    const bytes = await this.#reads.inTurn(async () => {
      try {
        return await this.#files.readChunk(entry.segment, offsetBytes, partBytes);
      } catch (error) {
        if (!(error instanceof DiskError)) throw error;
        return null;
      }
    });
    // The chunk's place may have been used again during the read.
    return bytes?.length === partBytes && this.#index.isUnmoved(key, entry, version) ? bytes : null;
  }
}

const absent: SliceRead = { ok: false, fault: { code: "absent" } };
const unread: SliceRead = { ok: false, fault: { code: "io" } };
