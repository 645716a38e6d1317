import { isIntact } from "../../chunk/fragment.ts";
import { decodeBatch } from "../../log/batch.ts";
import { alignUp, batchAlignBytes, decodeBatchHeader } from "../../log/batch-format.ts";
import type { LogIdentity } from "../../log/log.ts";
import type { Segment } from "../../log/segment.ts";
import type { SegmentFiles } from "../../log/segment-files.ts";
import { SegmentReader } from "../../log/segment-reader.ts";
import type { SegmentTable } from "../../log/segment-table.ts";
import { type Slot, slotBytes } from "../../log/slot-table.ts";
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
  decodeScrubPosition,
  encodeScrubPosition,
  type ScrubPosition,
  scrubKvKey,
} from "../index/store-keys.ts";
import type { ChunkReads } from "../reads/chunk-reads.ts";
import { type CheckedSlot, checkSlots, slotsFrom } from "../slots/slot-reader.ts";

export interface ScrubStep {
  /** Log bytes examined. */
  scannedBytes: number;
  chunksVerified: number;
  /** Indexed chunks that can no longer be read. */
  damagedKeys: Buffer[];
  /** Ranges of the log that were written but hold no whole batch, and damaged slots. */
  damagedRanges: { segment: number; fromBytes: number; toBytes: number }[];
  /** The end was reached; the next step starts from the beginning. */
  finished: boolean;
}

/**
 * Reads log and slots, segment by segment, and checks every chunk against its key. It works in
 * steps, so that the caller sets the pace. A pass takes days, so checkpoints keep its position:
 * otherwise a brick that restarts often would never check the end of its log.
 */
export class Scrub {
  readonly #identity: LogIdentity;
  readonly #deps: { segments: SegmentTable; files: SegmentFiles; index: ChunkIndex; kv: Kv };
  readonly #reads: ChunkReads;
  readonly #turns: ShortTurns;
  /** Damaged slots whose chunks the next step looks for. */
  readonly #suspects: Slot[] = [];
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

  /** Reports damaged slots. Only a search of the whole index can tell which chunks they held. */
  suspect(slots: readonly Slot[]): void {
    for (const { segment, offsetBytes } of slots) this.#suspects.push({ segment, offsetBytes });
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
      if (segment.state === "slots") {
        await this.#walkSlots(segment, budgetBytes, step);
        continue;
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
    for (const slot of this.#suspects.splice(0)) {
      if (!this.#deps.segments.slots.isNamed(slot)) continue;
      const { segment, offsetBytes: fromBytes } = slot;
      step.damagedRanges.push({ segment, fromBytes, toBytes: fromBytes + slotBytes });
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

  /** Only slots with a chunk are read, and count as scanned. */
  async #walkSlots(segment: Segment, budgetBytes: number, step: ScrubStep): Promise<void> {
    const note = (checked: CheckedSlot[]) => {
      step.scannedBytes += checked.length * slotBytes;
      step.chunksVerified += checked.length;
      this.suspect(checked.filter(({ entry }) => entry === null));
      for (const { key, entry } of checked) if (entry?.damaged) this.#reads.onDamaged(key);
    };
    while (this.#atBytes < segment.flushedBytes && step.scannedBytes < budgetBytes) {
      const first = { segment: segment.number, offsetBytes: this.#atBytes };
      const slots = slotsFrom(first, budgetBytes - step.scannedBytes);
      await checkSlots(this.#deps, slots, note, this.#turns);
      this.#atBytes += slots.length * slotBytes;
    }
    // Free slots cost a little too, so that one step cannot pass all segments of a large brick.
    step.scannedBytes += batchAlignBytes;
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
    for await (const { key, entry } of this.#deps.index.search((found) => inRanges(found, step))) {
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
