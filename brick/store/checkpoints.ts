import { assert } from "../assert.ts";
import type { Log, LogBoundary } from "../log/log.ts";
import type { SegmentTable } from "../log/segment-table.ts";
import type { MemoryParts } from "../memory/memory-budget.ts";
import { BatchEncoder } from "../platform/kv-batch.ts";
import type { Clock, EncodedBatch, KvChange } from "../platform/platform.ts";
import { isCheckpointDue } from "./checkpoint-due.ts";
import type { ChunkIndex } from "./index/chunk-index.ts";
import { checkpointKvKey, checkpointNumberChanges, encodeCheckpoint } from "./index/store-keys.ts";
import { changedRows, markRowsWritten, rowChange } from "./segment-rows.ts";
import type { IndexSpace } from "./space/index-space.ts";
import type { StoreParticipant } from "./store-options.ts";

/** How many changes are encoded per turn of the event loop. That takes about 0.2 ms. */
const changesPerTurn = 32;
/** Dropped slots call for a checkpoint at this share of the capacity, and at least a segment. */
const droppedShareMax = 1 / 100;

interface CheckpointDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly index: ChunkIndex;
  readonly segments: SegmentTable;
  readonly indexSpace: IndexSpace;
  readonly participants: readonly StoreParticipant[];
  /** Parts that only add rows of their own. */
  readonly upkeep: () => readonly Pick<StoreParticipant, "collect">[];
  readonly memory: MemoryParts;
  readonly counters: { checkpoints: number };
  readonly superblock: { readonly slotGeneration: number };
  /** Calls `done` once the superblock has this generation durably. */
  saveSlotGeneration(slotGeneration: number, done: () => void): void;
}

export interface LastCheckpoint {
  /** Counted from 1; 0 if there has been no checkpoint. */
  readonly number: number;
  /** The checkpoint covers the log before this position. */
  readonly coveredPosition: number;
}

/**
 * A checkpoint is one synced batch in the key-value store. The next start replays only the log
 * after it. A checkpoint takes as long as hundreds of commands, which continue meanwhile; their
 * changes belong to the next checkpoint. Only one checkpoint runs at a time.
 */
export class Checkpoints {
  /** The last checkpoint covers the log before this position. */
  coveredPosition: number;
  readonly #deps: CheckpointDeps;
  #lastNumber: number;
  #coveredLogBytes = 0;
  #isRequested = false;
  #isInProgress = false;
  #isEnding = false;
  #idleWaiters: (() => void)[] = [];

  constructor(deps: CheckpointDeps, last: LastCheckpoint) {
    this.#deps = deps;
    this.#lastNumber = last.number;
    this.coveredPosition = last.coveredPosition;
  }

  /**
   * Requests a checkpoint that covers everything so far. It is postponed while a commit's callbacks
   * run, while another checkpoint is in progress, and while the index has no space.
   */
  request(): void {
    if (this.#isEnding) return;
    this.#isRequested = true;
    this.beginPostponed();
  }

  /** Begins a postponed checkpoint, if nothing prevents it any more. */
  beginPostponed(): void {
    const { log, indexSpace } = this.#deps;
    if (!this.#isRequested || this.#isInProgress || indexSpace.isOutOfSpace) return;
    if (log.answered !== null) this.#begin(log.answered);
  }

  /** Call after a commit. A due checkpoint begins in a later turn of the event loop. */
  checkDueSoon(): void {
    if (!this.#isInProgress && !this.#isEnding && this.#isDue()) this.#isRequested = true;
    if (this.#isRequested && !this.#isInProgress)
      this.#deps.clock.soon(() => this.beginPostponed());
  }

  /** Resolves when no checkpoint is in progress. */
  async idle(): Promise<void> {
    while (this.#isInProgress)
      await new Promise<void>((resolve) => this.#idleWaiters.push(resolve));
  }

  /** Makes the final checkpoint and waits for it. No checkpoint begins afterwards. */
  async end(): Promise<void> {
    this.request();
    this.#isEnding = true;
    await this.idle();
    this.#isRequested = false;
  }

  #isDue(): boolean {
    const { log, index, participants, memory, segments } = this.#deps;
    const droppedSegments = segments.slots.droppedBytes / segments.segmentBytes;
    if (droppedSegments >= Math.max(1, droppedShareMax * segments.countMax)) return true;
    let participantBytes = 0;
    for (const { dirtyBytes } of participants) participantBytes += dirtyBytes;
    const logBytes = log.counters.writtenBytes - this.#coveredLogBytes;
    const indexEntries = index.dirtyCount;
    return isCheckpointDue({ indexEntries, participantBytes, logBytes }, memory);
  }

  /** Writes the state as of now, although encoding it takes several turns. */
  #begin(boundary: LogBoundary): void {
    const { log, index, segments, participants, upkeep, counters } = this.#deps;
    assert(!this.#isInProgress, "only one checkpoint runs at a time");
    assert(boundary.position >= this.coveredPosition, "checkpoints never move backwards");
    this.#isRequested = false;
    this.#isInProgress = true;
    const logBytes = log.counters.writtenBytes;
    const freesSlots = segments.slots.collect();
    const slotGeneration = this.#deps.superblock.slotGeneration + (freesSlots ? 1 : 0);
    const totals = { chunkCount: index.count, chunkBytes: index.bytes, slotGeneration };
    const head = { key: checkpointKvKey, value: encodeCheckpoint({ ...boundary, ...totals }) };
    const number = this.#lastNumber + 1;
    const rows = changedRows(segments, boundary);
    const changes = [index, ...upkeep(), ...participants].map((part) => part.collect());
    this.#encodeChanges(
      inTurn([...changes, rows.map(rowChange), checkpointNumberChanges(number), [head]]),
      new BatchEncoder(),
      (batch) => {
        this.#write(batch, (isWritten) => {
          if (isWritten) {
            index.collected();
            markRowsWritten(rows);
            for (const participant of participants) participant.collected();
            this.#lastNumber = number;
            this.coveredPosition = boundary.position;
            this.#coveredLogBytes = logBytes;
            counters.checkpoints += 1;
          } else this.#isRequested = true;
          if (isWritten && freesSlots) this.#freeSlots(slotGeneration);
          else this.#finish();
        });
      },
    );
  }

  /** The index may fall back to an older checkpoint, and only the superblock would reveal that. */
  #freeSlots(slotGeneration: number): void {
    this.#deps.saveSlotGeneration(slotGeneration, () => {
      this.#deps.segments.slots.freeCollected();
      this.#finish();
    });
  }

  #encodeChanges(
    changes: Iterator<KvChange>,
    encoder: BatchEncoder,
    done: (batch: EncodedBatch) => void,
  ): void {
    for (let left = changesPerTurn; left > 0; left -= 1) {
      const next = changes.next();
      if (next.done === true) {
        done(encoder.end());
        return;
      }
      encoder.add(next.value);
    }
    this.#deps.clock.soon(() => this.#encodeChanges(changes, encoder, done));
  }

  #write(batch: EncodedBatch, done: (isWritten: boolean) => void): void {
    const { indexSpace } = this.#deps;
    // The index may have run out of space since the checkpoint began.
    if (indexSpace.isOutOfSpace) done(false);
    else indexSpace.writeLater(batch, done);
  }

  #finish(): void {
    assert(this.#isInProgress, "a checkpoint finishes once");
    this.#isInProgress = false;
    this.beginPostponed();
    if (this.#isInProgress) return;
    const waiting = this.#idleWaiters;
    this.#idleWaiters = [];
    for (const resolve of waiting) resolve();
  }
}

function* inTurn(sources: readonly Iterable<KvChange>[]): IterableIterator<KvChange> {
  for (const source of sources) yield* source;
}
