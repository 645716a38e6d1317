import { assert } from "../../assert.ts";
import { isIntact } from "../../chunk/fragment.ts";
import type { SegmentFiles } from "../../log/segment-files.ts";
import { giveBack, isLent } from "../../memory/lent-memory.ts";
import { DiskError } from "../../platform/platform.ts";
import type { ChunkIndex } from "../index/chunk-index.ts";
import { type ChunkEntry, isSameLocation } from "../index/store-keys.ts";
import { type ChunkRun, runsOf } from "./chunk-runs.ts";

export type ChunkReadFault =
  /** The chunk is not stored here: try another brick. */
  | { code: "absent" }
  /** This copy is damaged: try another brick. The copy will be repaired from a good one. */
  | { code: "corrupt" }
  /** The disk failed, or too many reads are waiting: try another brick. */
  | { code: "io" };
export type ChunkRead = { ok: true; bytes: Buffer } | { ok: false; fault: ChunkReadFault };

const readsInFlightMax = 64;
const readsWaitingMax = 4096;

/** Chunks read together, whose bytes have not been checked. */
export interface ChunksRead {
  readonly reads: readonly ChunkRead[];
  /** Call when the bytes are no longer needed. */
  readonly giveBack: () => void;
}

/** Reads chunks from the log, a limited number at a time, and verifies them against their keys. */
export class ChunkReads {
  readonly #index: ChunkIndex;
  readonly #files: SegmentFiles;
  readonly #counters: { corruptChunks: number };
  /** Called for each chunk that is found damaged. */
  onDamaged: (key: Buffer) => void = () => {};
  #inFlight = 0;
  readonly #waiting: (() => void)[] = [];

  constructor(index: ChunkIndex, files: SegmentFiles, counters: { corruptChunks: number }) {
    this.#index = index;
    this.#files = files;
    this.#counters = counters;
  }

  async read(key: Buffer, entry: ChunkEntry): Promise<ChunkRead> {
    if (entry.damaged) return { ok: false, fault: { code: "corrupt" } };
    const read = await this.inTurn(() => this.#readNow(key, entry));
    return read ?? { ok: false, fault: { code: "io" } };
  }

  /**
   * Reads several chunks with few disk reads. The caller verifies each, and retries a bad one
   * singly. `alone` reads one chunk; it is used if the index has no entry or a disk read fails.
   */
  async readTogether(
    keys: readonly Buffer[],
    entries: readonly (ChunkEntry | null)[],
    alone: (at: number) => Promise<ChunkRead>,
  ): Promise<ChunksRead> {
    const whole = entries.map((entry) => (entry?.damaged ? null : entry));
    const bytes: (Buffer | null)[] = entries.map(() => null);
    const memory: Buffer[] = [];
    const version = this.#index.storedVersion;
    const readRun = async (run: ChunkRun) => {
      const read = await this.inTurn(() => this.#readRun(run));
      if (read === null) return;
      memory.push(read);
      for (const at of run.members) {
        if (!this.#index.isUnmoved(keys[at]!, entries[at]!, version)) continue;
        const { offsetBytes, lengthBytes } = entries[at]!;
        const from = offsetBytes - run.offsetBytes;
        assert(from >= 0 && from + lengthBytes <= read.length, "a run covers its chunks");
        bytes[at] = read.subarray(from, from + lengthBytes);
      }
    };
    await Promise.all(runsOf(whole).map(readRun));
    const reads = bytes.map((found, at): ChunkRead | Promise<ChunkRead> =>
      found === null ? alone(at) : { ok: true, bytes: found },
    );
    return {
      reads: await Promise.all(reads),
      giveBack: () => {
        for (const buffer of memory) if (isLent(buffer)) giveBack(buffer);
      },
    };
  }

  /** Returns null if the read fails or is short. */
  async #readRun({ segment, offsetBytes, lengthBytes }: ChunkRun): Promise<Buffer | null> {
    try {
      const read = await this.#files.readChunk(segment, offsetBytes, lengthBytes);
      return read.length === lengthBytes ? read : null;
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      return null;
    }
  }

  /** Runs a disk read within the concurrency limit. Returns null if the queue is full. */
  async inTurn<T>(act: () => Promise<T>): Promise<T | null> {
    if (this.#inFlight >= readsInFlightMax) {
      if (this.#waiting.length >= readsWaitingMax) return null;
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    } else this.#inFlight += 1;
    assert(this.#inFlight <= readsInFlightMax, "too many reads are in flight");
    try {
      return await act();
    } finally {
      assert(this.#inFlight > 0, "every read in flight is counted");
      const next = this.#waiting.shift();
      if (next === undefined) this.#inFlight -= 1;
      else next();
    }
  }

  async #readNow(key: Buffer, entry: ChunkEntry): Promise<ChunkRead> {
    const { segment, offsetBytes, lengthBytes } = entry;
    // Tries twice, because a transfer error does not prove that the medium is damaged.
    for (let attempt = 0; attempt < 2; attempt += 1) {
      let bytes: Buffer;
      try {
        bytes = await this.#files.readChunk(segment, offsetBytes, lengthBytes);
      } catch (error) {
        if (!(error instanceof DiskError)) throw error;
        // An unreadable sector or a missing file counts as damage.
        if (attempt === 0) continue;
        if (isLoss(error)) break;
        return { ok: false, fault: { code: "io" } };
      }
      if (bytes.length === lengthBytes && isIntact(key, bytes)) {
        return { ok: true, bytes };
      }
    }
    // The chunk may have been dropped or moved meanwhile, and its place used again.
    const now = this.#index.find(key);
    if (now === null) return { ok: false, fault: { code: "absent" } };
    if (!isSameLocation(now, entry)) return this.#readNow(key, now);
    this.noteCorrupt(key, entry);
    return { ok: false, fault: { code: "corrupt" } };
  }

  /** Marks the chunk as damaged: it counts as absent, and a put stores it again. */
  noteCorrupt(key: Buffer, entry: ChunkEntry): void {
    const now = this.#index.find(key);
    if (now === null || now.damaged) return;
    if (isSameLocation(now, entry)) this.markCorrupt(key, now);
  }

  /** Like `noteCorrupt`, for an entry that is current. */
  markCorrupt(key: Buffer, entry: ChunkEntry): void {
    this.#counters.corruptChunks += 1;
    this.#index.markDamaged(key, entry);
    this.onDamaged(key);
  }

  /** Rereads a chunk that is marked damaged, and clears the mark if it is intact. */
  async recheck(key: Buffer): Promise<boolean> {
    const entry = this.#index.find(key);
    if (entry === null || !entry.damaged) return entry !== null;
    try {
      const { segment, offsetBytes, lengthBytes } = entry;
      const bytes = await this.#files.readChunk(segment, offsetBytes, lengthBytes);
      if (bytes.length !== lengthBytes || !isIntact(key, bytes)) return false;
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      return false;
    }
    const now = this.#index.find(key);
    if (now?.segment !== entry.segment || now.offsetBytes !== entry.offsetBytes) return false;
    this.#index.markWhole(key, now);
    return true;
  }
}

function isLoss(error: DiskError): boolean {
  return error.code === "EIO" || error.code === "ENOENT";
}
