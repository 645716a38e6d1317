import { isIntact } from "../../chunk/fragment.ts";
import { decodeBatch } from "../../log/batch.ts";
import { alignUp, batchAlignBytes, decodeBatchHeader } from "../../log/batch-format.ts";
import type { LogIdentity } from "../../log/log.ts";
import type { Segment } from "../../log/segment.ts";
import type { SegmentFiles } from "../../log/segment-files.ts";
import { SegmentReader } from "../../log/segment-reader.ts";
import type { SegmentTable } from "../../log/segment-table.ts";
import { visitPairs } from "../../platform/kv-batch.ts";
import {
  type Clock,
  DiskError,
  type DiskFile,
  type Kv,
  type KvChange,
} from "../../platform/platform.ts";
import { ShortTurns } from "../../platform/short-turns.ts";
import type { ChunkIndex } from "../index/chunk-index.ts";
import {
  type ChunkEntry,
  decodeChunkEntry,
  decodeScrubPosition,
  encodeScrubPosition,
  indexEnd,
  indexStart,
  readChunkKey,
  type ScrubPosition,
  scrubKvKey,
} from "../index/store-keys.ts";
import type { ChunkReads } from "../reads/chunk-reads.ts";

export interface ScrubStep {
  /** Log bytes examined. */
  scannedBytes: number;
  chunksVerified: number;
  /** Indexed chunks that can no longer be read. */
  damagedKeys: Buffer[];
  /** Ranges of the log that were written but hold no whole batch. */
  damagedRanges: { segment: number; fromBytes: number; toBytes: number }[];
  /** The end was reached; the next step starts from the beginning. */
  finished: boolean;
}

const indexEntriesPerRead = 1024;

/**
 * Reads the whole log, segment by segment, and checks every chunk against its key. It works in
 * steps, so that the caller sets the pace. A pass takes days, so checkpoints keep its position:
 * otherwise a brick that restarts often would never check the end of its log.
 */
export class Scrub {
  readonly #identity: LogIdentity;
  readonly #deps: { segments: SegmentTable; files: SegmentFiles; index: ChunkIndex; kv: Kv };
  readonly #reads: ChunkReads;
  readonly #turns: ShortTurns;
  #segment: number;
  #epoch: number;
  #atBytes: number;
  /** Where the last step ended. All damage before it is noted in the index. */
  #checkedTo: ScrubPosition;

  constructor(
    clock: Clock,
    identity: LogIdentity,
    deps: { segments: SegmentTable; files: SegmentFiles; index: ChunkIndex; kv: Kv },
    reads: ChunkReads,
  ) {
    this.#identity = identity;
    this.#deps = deps;
    this.#reads = reads;
    this.#turns = new ShortTurns(clock);
    this.#checkedTo = decodeScrubPosition(deps.kv.get(scrubKvKey));
    this.#segment = this.#checkedTo.segment;
    this.#epoch = this.#checkedTo.epoch;
    this.#atBytes = this.#checkedTo.offsetBytes;
  }

  /** The scrub's position, for a checkpoint to store. */
  collect(): KvChange[] {
    return [{ key: scrubKvKey, value: encodeScrubPosition(this.#checkedTo) }];
  }

  /** Examines about `budgetBytes`. Only one step at a time. */
  async step(budgetBytes: number): Promise<ScrubStep> {
    const step: ScrubStep = {
      scannedBytes: 0,
      chunksVerified: 0,
      damagedKeys: [],
      damagedRanges: [],
      finished: false,
    };
    while (step.scannedBytes < budgetBytes) {
      const segment = this.#currentSegment();
      if (segment === null) {
        this.#segment = 0;
        this.#atBytes = 0;
        step.finished = true;
        break;
      }
      // Scrub only what is flushed, not a commit that is still being written.
      const endBytes = segment.flushedBytes;
      try {
        const walk = async (file: DiskFile) => {
          const reader = new SegmentReader(file, endBytes, { reuses: true });
          await this.#walk(segment, reader, budgetBytes, step);
          reader.end();
        };
        await this.#deps.files.with(segment.number, walk, { passing: true });
      } catch (error) {
        if (!(error instanceof DiskError)) throw error;
        // The file is missing or cannot be opened, so all chunks in it are damaged.
        const fromBytes = this.#atBytes;
        step.damagedRanges.push({ segment: segment.number, fromBytes, toBytes: endBytes });
        step.scannedBytes += endBytes - fromBytes;
        this.#atBytes = endBytes;
      }
    }
    await this.#findDamagedEntries(step);
    this.#checkedTo = { segment: this.#segment, epoch: this.#epoch, offsetBytes: this.#atBytes };
    return step;
  }

  /** The segment at the cursor, or the next one with contents. */
  #currentSegment(): Segment | null {
    let best: Segment | null = null;
    for (const segment of this.#deps.segments.byNumber.values()) {
      if (segment.number < this.#segment || segment.flushedBytes === 0) continue;
      const done = segment.number === this.#segment && segment.epoch === this.#epoch;
      if (done && this.#atBytes >= segment.flushedBytes) continue;
      if (best === null || segment.number < best.number) best = segment;
    }
    if (best !== null && (best.number !== this.#segment || best.epoch !== this.#epoch)) {
      this.#segment = best.number;
      this.#epoch = best.epoch;
      this.#atBytes = 0;
    }
    return best;
  }

  async #walk(
    segment: Segment,
    reader: SegmentReader,
    budgetBytes: number,
    step: ScrubStep,
  ): Promise<void> {
    const { salt } = this.#identity;
    let damagedFrom = -1;
    const endDamage = (toBytes: number) => {
      if (damagedFrom < 0) return;
      step.damagedRanges.push({ segment: segment.number, fromBytes: damagedFrom, toBytes });
      damagedFrom = -1;
    };
    const { epoch } = segment;
    while (this.#atBytes < reader.sizeBytes && step.scannedBytes < budgetBytes) {
      if (segment.epoch !== epoch) return;
      const at = this.#atBytes;
      const head = await reader.read(at, batchAlignBytes);
      // The segment was recycled during the read.
      if (segment.epoch !== epoch) return;
      const header = decodeBatchHeader(head, 0, salt);
      const isValid =
        header !== null &&
        header.segment === segment.number &&
        header.epoch === segment.epoch &&
        header.offsetBytes === at &&
        at + header.lengthBytes <= reader.sizeBytes;
      if (!isValid) {
        if (damagedFrom < 0) damagedFrom = at;
        this.#atBytes += batchAlignBytes;
        step.scannedBytes += batchAlignBytes;
        continue;
      }
      endDamage(at);
      const bytes = await reader.read(at, header.lengthBytes);
      if (segment.epoch !== epoch) return;
      const decoded = decodeBatch(bytes, header, salt);
      const chunks = decoded.records.flatMap(({ header: { chunk }, bodyAt }) =>
        chunk === null ? [] : [{ ...chunk, from: bodyAt + chunk.offsetBytes }],
      );
      const entries = await this.#entriesOf(chunks.map(({ key }) => key));
      if (segment.epoch !== epoch) return;
      for (const [nth, { key, from, lengthBytes }] of chunks.entries()) {
        const entry = entries[nth];
        // Only the copy that the index points to is checked.
        if (entry?.segment !== segment.number || entry.offsetBytes !== at + from) continue;
        // A copy, because the reader's memory is reused and keys of damaged chunks are kept.
        this.#verify(Buffer.from(key), bytes.subarray(from, from + lengthBytes), entry, step);
        if (this.#turns.spend(lengthBytes)) {
          await this.#turns.next();
          if (segment.epoch !== epoch) return;
        }
      }
      const paddedBytes = alignUp(header.lengthBytes, batchAlignBytes);
      if (!decoded.intact) {
        const toBytes = at + paddedBytes;
        step.damagedRanges.push({ segment: segment.number, fromBytes: at, toBytes });
      }
      this.#atBytes += paddedBytes;
      step.scannedBytes += paddedBytes;
    }
    endDamage(this.#atBytes);
  }

  async #entriesOf(keys: readonly Buffer[]): Promise<(ChunkEntry | null)[]> {
    const entries: (ChunkEntry | null)[] = [];
    await this.#deps.index.findMany(keys, (nth, entry) => {
      entries[nth] = entry;
    });
    return entries;
  }

  #verify(key: Buffer, bytes: Buffer, entry: ChunkEntry, step: ScrubStep): void {
    // The chunk was found damaged earlier and is still not repaired, so it is reported again.
    if (entry.damaged) {
      this.#reads.onDamaged(key);
      return;
    }
    step.chunksVerified += 1;
    if (isIntact(key, bytes)) return;
    this.#reads.noteCorrupt(key, entry);
    step.damagedKeys.push(key);
  }

  /** Searches the whole index for chunks in damaged ranges, whose record headers may be lost. */
  async #findDamagedEntries(step: ScrubStep): Promise<void> {
    if (step.damagedRanges.length === 0) return;
    const { index, kv } = this.#deps;
    const suspects: Buffer[] = index.dirtyKeys();
    for (let start: Buffer | null = indexStart; start !== null; ) {
      const pairs = await kv.scan({ start, end: indexEnd, limit: indexEntriesPerRead });
      start = visitPairs(pairs, indexEntriesPerRead, (bytes, _keyAt, valueAt, endAt) => {
        const entry = decodeChunkEntry(bytes, valueAt, endAt);
        if (entry === null || !inRanges(entry, step)) return;
        suspects.push(readChunkKey(bytes, valueAt));
      });
    }
    for (const key of suspects) {
      await index.load([key]);
      const entry = index.find(key);
      if (entry === null || !inRanges(entry, step)) continue;
      if (entry.damaged) {
        this.#reads.onDamaged(key);
        continue;
      }
      const read = await this.#reads.read(key, entry);
      if (!read.ok && read.fault.code !== "absent") step.damagedKeys.push(key);
    }
  }
}

function inRanges(entry: { segment: number; offsetBytes: number }, step: ScrubStep): boolean {
  return step.damagedRanges.some(
    ({ segment, fromBytes, toBytes }) =>
      entry.segment === segment && entry.offsetBytes >= fromBytes && entry.offsetBytes < toBytes,
  );
}
