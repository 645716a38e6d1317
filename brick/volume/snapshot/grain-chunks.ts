import type { ChunkCache } from "../../chunk/chunk-cache.ts";
import type { VolumeCipher } from "../../crypt/volume-cipher.ts";
import { type Extent, plainKeyOf } from "../../map/table/grain.ts";
import { giveBack, isLent } from "../../memory/lent-memory.ts";
import { grainBytes, sectorBytes, sectorsPerGrain } from "../../sizes.ts";
import type { ChunkReader } from "../chunks/chunk-reader.ts";
import { type FetchOutcome, lossName } from "../chunks/fetch-outcome.ts";
import type { MissingCopy } from "../chunks/missing-copies.ts";
import { assemble } from "../gateway/read-parts.ts";

/** The most chunks of a grain that are held at a time. Each sector may lie in another large one. */
const batchExtentsMax = 16;

/** A chunk's data in pooled memory, which is reused after `release`. */
interface BorrowedChunk {
  readonly ok: true;
  readonly bytes: Buffer;
  readonly missing?: readonly MissingCopy[] | undefined;
  release(): void;
}

/** `lost` if no brick has the chunk, or `away` if some bricks have not answered. */
interface MissingChunk {
  readonly ok: false;
  readonly fault: "lost" | "away";
  /** The chunk and its storage form (`lossName`). */
  readonly name: string;
}

export type GrainRead =
  | { readonly ok: true; readonly bytes: Buffer; readonly missing: readonly MissingCopy[] }
  | MissingChunk
  /** An extent overruns its chunk, or is encrypted with another key. */
  | { readonly ok: false; readonly fault: "malformed" };

/**
 * Assembles whole grains from their chunks. It reads from the chunk cache but never adds to it,
 * because a backup reads everything only once.
 */
export class GrainChunks {
  readonly #chunks: ChunkCache;
  readonly #reader: ChunkReader;
  readonly #soon: (action: () => void) => void;
  #isFlushDue = false;

  constructor(chunks: ChunkCache, reader: ChunkReader, soon: (action: () => void) => void) {
    this.#chunks = chunks;
    this.#reader = reader;
    this.#soon = soon;
  }

  async read(
    grain: number,
    extents: readonly Extent[],
    cipher: VolumeCipher | null,
    mayBeReleased = false,
  ): Promise<GrainRead> {
    const bytes = Buffer.alloc(grainBytes);
    const missing: MissingCopy[] = [];
    for (let first = 0; first < extents.length; first += batchExtentsMax) {
      const batch = extents.slice(first, first + batchExtentsMax);
      const found = await Promise.all(batch.map((extent) => this.#borrow(extent, mayBeReleased)));
      const borrowed = found.filter((chunk) => chunk.ok);
      try {
        const failed = found.find((chunk) => !chunk.ok);
        if (failed !== undefined) return failed;
        missing.push(...borrowed.flatMap((chunk) => chunk.missing ?? []));
        const parts: Buffer[] = [];
        const { firstSector } = batch[0]!;
        const chunks = borrowed.map((chunk) => ({ bytes: chunk.bytes, fromBytes: 0 }));
        const rest = { grain, firstSector, endSector: sectorsPerGrain, extents: batch, chunks };
        if (!assemble(rest, cipher, parts)) return { ok: false, fault: "malformed" };
        let at = firstSector * sectorBytes;
        for (const part of parts) at += part.copy(bytes, at);
      } finally {
        for (const chunk of borrowed) chunk.release();
      }
    }
    return { ok: true, bytes, missing };
  }

  #borrow(extent: Extent, mayBeReleased: boolean): Promise<BorrowedChunk | MissingChunk> {
    const cached = this.#chunks.get(plainKeyOf(extent));
    if (cached !== undefined) {
      const release = () => {
        if (isLent(cached)) giveBack(cached);
      };
      return Promise.resolve({ ok: true, bytes: cached, release });
    }
    this.#flushSoon();
    return new Promise((resolve) => {
      const done = (outcome: FetchOutcome) => {
        if (!outcome.ok) {
          resolve({ ...outcome, name: lossName(extent) });
          return;
        }
        const { bytes, memory, missing } = outcome;
        memory?.hold();
        resolve({ ok: true, bytes, missing, release: () => memory?.release() });
      };
      this.#reader.fetch(extent, done, mayBeReleased);
    });
  }

  /** Defers sending, so that chunk requests made in the same event-loop turn share messages. */
  #flushSoon(): void {
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    this.#soon(() => {
      this.#isFlushDue = false;
      this.#reader.flush();
    });
  }
}
