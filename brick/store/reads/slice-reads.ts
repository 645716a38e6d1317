import {
  blockChecksOf,
  type ChunkSpan,
  isBlockChecks,
  provableRange,
  unitBytesOf,
} from "../../chunk/block-checks.ts";
import { ChunkCache, outboardPart } from "../../chunk/chunk-cache.ts";
import { isFragmentLength, slicesInFragment } from "../../chunk/fragment.ts";
import { hashSliceBytes, isOutboardOf, isSliced, outboardOf } from "../../chunk/outboard.ts";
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

interface Wanted {
  readonly key: Buffer;
  readonly entry: ChunkEntry;
  /** `ChunkIndex.storedVersion` when the entry was found. */
  readonly version: number;
  readonly span: ChunkSpan;
}

/**
 * Reads parts of chunks. The caller verifies them against the chunk's outboard, which the brick
 * has from hashing the chunk when it came. If the outboard is missing, the first read computes it
 * from the whole chunk and stores it.
 */
export class SliceReads {
  /** Whether new outboards are block checks, which the cluster's feature level decides. */
  keepsBlockChecks: () => boolean = () => false;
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

  /** Reads an outboard and the span's `provableRange`. It is synchronous if they are cached. */
  read(key: Buffer, span: ChunkSpan): SliceRead | Promise<SliceRead> {
    const entry = this.#index.findNow(key);
    if (entry !== undefined) return this.#readFound(key, entry, span);
    const readLoaded = () => this.#readFound(key, this.#index.find(key), span);
    return this.#index.load([key])?.then(readLoaded) ?? readLoaded();
  }

  #readFound(
    key: Buffer,
    entry: ChunkEntry | null,
    span: ChunkSpan,
  ): SliceRead | Promise<SliceRead> {
    if (entry === null) return absent;
    const wanted = { key, entry, version: this.#index.storedVersion, span };
    if (isFragmentLength(entry.lengthBytes)) return this.#readOfFragment(wanted);
    const lastFromBytes = (span.first + span.count - 1) * unitBytesOf(span);
    if (!isSliced(entry.lengthBytes) || lastFromBytes >= entry.lengthBytes) return absent;
    const outboard = this.#findOutboard(wanted);
    return this.#readSlicesNow(wanted, outboard) ?? this.#readSlicesLater(wanted, outboard);
  }

  /** One read gets the slices and the fragment's outboard. The caller must verify both. */
  async #readOfFragment(wanted: Wanted): Promise<SliceRead> {
    const { key, entry } = wanted;
    const { first, count, inBlocks } = wanted.span;
    const place = slicesInFragment(key, entry.lengthBytes, first, count);
    if (place === null || inBlocks || entry.damaged) return absent;
    const rest = await this.#readPart(wanted, place.fromBytes, entry.lengthBytes - place.fromBytes);
    if (rest === null) return unread;
    const bytes = Buffer.from(rest.subarray(0, count * hashSliceBytes));
    const outboard = Buffer.from(rest.subarray(-place.tailBytes));
    if (isLent(rest)) giveBack(rest);
    return { ok: true, outboard, bytes };
  }

  /** Keeps and returns an outboard for a chunk whose slices have just given these hashes. */
  expect(key: Buffer, hashes: Buffer, bytes: Buffer | readonly Buffer[]): Buffer {
    const outboard = this.keepsBlockChecks() ? blockChecksOf(key, bytes) : hashes;
    this.#outboards.put(key, outboard, outboardPart);
    return outboard;
  }

  /** Writes the outboard that `expect` kept, if any, now that the chunk has a location. */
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

  /** The chunk's outboard; null if it must be computed; "later" if it needs a disk read. */
  #findOutboard({ key, entry }: Wanted): Buffer | null | "later" {
    if (entry.damaged) return null;
    const known = this.#outboards.get(key, outboardPart);
    if (known !== undefined) return known;
    const stored = this.#outboardFile.readNow(key, entry);
    if (Buffer.isBuffer(stored)) this.#outboards.put(key, stored, outboardPart);
    return stored;
  }

  #readSlicesNow(wanted: Wanted, outboard: Buffer | null | "later"): SliceRead | null {
    const { entry, span } = wanted;
    if (entry.damaged || outboard === "later") return null;
    try {
      if (!serves(outboard, span)) {
        // If the bytes fail verification, `#readSlicesLater` diagnoses the fault.
        const whole = this.#files.readNow(entry.segment, entry.offsetBytes, entry.lengthBytes);
        return whole === null ? null : this.#takeFromWhole(wanted, whole);
      }
      const { fromBytes, lengthBytes } = provableRange(outboard, span, entry.lengthBytes);
      const bytes = this.#files.readNow(entry.segment, entry.offsetBytes + fromBytes, lengthBytes);
      return bytes === null ? null : { ok: true, outboard, bytes };
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      return unread;
    }
  }

  async #readSlicesLater(wanted: Wanted, outboard: Buffer | null | "later"): Promise<SliceRead> {
    const { key, entry, span } = wanted;
    const known = outboard === "later" ? await this.#readStoredOutboard(key, entry) : outboard;
    if (serves(known, span)) {
      const range = provableRange(known, span, entry.lengthBytes);
      const bytes = await this.#readPart(wanted, range.fromBytes, range.lengthBytes);
      if (bytes !== null) return { ok: true, outboard: known, bytes };
    } else if (!entry.damaged) {
      const whole = await this.#readPart(wanted, 0, entry.lengthBytes);
      const found = whole === null ? null : this.#takeFromWhole(wanted, whole);
      if (found !== null) return found;
    }
    // ChunkReads diagnoses the fault, and marks the chunk if it is damaged.
    const read = await this.#reads.read(key, entry);
    return read.ok ? unread : read;
  }

  /** Verifies a whole chunk, stores its outboard and frees `whole`. Null if it is corrupt. */
  #takeFromWhole({ key, entry, span }: Wanted, whole: Buffer): SliceRead | null {
    const hashes = outboardOf(whole);
    let read: SliceRead | null = null;
    if (isOutboardOf(hashes, key)) {
      const kept = this.expect(key, hashes, whole);
      this.#outboardFile.write(entry, kept);
      const outboard = span.inBlocks ? kept : hashes;
      const { fromBytes, lengthBytes } = provableRange(outboard, span, whole.length);
      const bytes = Buffer.from(whole.subarray(fromBytes, fromBytes + lengthBytes));
      read = { ok: true, outboard, bytes };
    }
    if (isLent(whole)) giveBack(whole);
    return read;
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

/** A gateway that asks for slices may not know block checks yet. */
function serves(outboard: Buffer | null, span: ChunkSpan): outboard is Buffer {
  return outboard !== null && (span.inBlocks || !isBlockChecks(outboard));
}

const absent: SliceRead = { ok: false, fault: { code: "absent" } };
const unread: SliceRead = { ok: false, fault: { code: "io" } };
