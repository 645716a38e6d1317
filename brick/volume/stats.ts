import type { StageTimes } from "../metrics/stage-times.ts";

/** What a command counts as: COMPARE AND WRITE, for instance, is a write. */
export type CommandKind = "read" | "write" | "unmap" | "copy";

/** A command that has waited for so long is stalled. */
export const stalledAfterMs = 5000;
/** A stall stays reported for this long, because the host's retry starts a new wait. */
const stalledToldMs = 2 * stalledAfterMs;

/** Plain counters of one brick's volume I/O; they only grow. */
export class VolumeStats {
  readonly stages: StageTimes;
  reads = 0;
  readBytes = 0;
  writes = 0;
  writeBytes = 0;
  unmaps = 0;
  unmapBytes = 0;
  copies = 0;
  copyBytes = 0;
  /** Commands that ended with a fault. */
  faults = 0;
  /** Pieces committed with fewer copies than the volume asks for. */
  degradedWrites = 0;
  /** Pieces whose bytes travelled inside the map update, and those stored first. */
  piecesInline = 0;
  piecesStored = 0;
  piecesZero = 0;
  /** Pieces of copies, which refer to chunks that are there. */
  piecesReferenced = 0;
  /** Grains of atomic writes of several grains. */
  piecesGrouped = 0;
  /** Chunk copies that were there already. */
  deduplicatedCopies = 0;
  deduplicatedBytes = 0;
  readHedges = 0;
  writeHedges = 0;
  /** A brick named in an extent did not have the chunk, or had it damaged. */
  missingCopyReads = 0;
  damagedCopyReads = 0;
  mapResends = 0;
  lookups = 0;
  forwarded = 0;
  /** Bytes requested ahead of reads, and what became of them: used by a read, or dropped. */
  aheadBytes = 0;
  aheadUsedBytes = 0;
  aheadDroppedBytes = 0;

  /** When a stalled command was last seen, by the uuid of its volume. */
  readonly #stalledMs = new Map<string, number>();

  constructor(stages: StageTimes) {
    this.stages = stages;
  }

  noteStalled(uuid: string, nowMs: number): void {
    this.#stalledMs.set(uuid, nowMs);
  }

  /** The uuids of the volumes that had a stalled command within `stalledToldMs`. */
  stalledVolumes(nowMs: number): string[] {
    for (const [uuid, seenMs] of this.#stalledMs) {
      if (nowMs - seenMs > stalledToldMs) this.#stalledMs.delete(uuid);
    }
    return [...this.#stalledMs.keys()];
  }

  countCommand(kind: CommandKind, lengthBytes: number): void {
    if (kind === "read") {
      this.reads += 1;
      this.readBytes += lengthBytes;
    } else if (kind === "write") {
      this.writes += 1;
      this.writeBytes += lengthBytes;
    } else if (kind === "unmap") {
      this.unmaps += 1;
      this.unmapBytes += lengthBytes;
    } else {
      this.copies += 1;
      this.copyBytes += lengthBytes;
    }
  }
}

/** Observers of volume I/O. They must be cheap and must not throw. */
export interface VolumeHooks {
  /** A command on a volume has ended after this long; `doneBytes` is 0 after a fault. */
  answered(kind: CommandKind, elapsedMs: number, volume: string, doneBytes: number): void;
  /** A read has failed because no brick has this chunk. */
  chunkLost?(key: Buffer): void;
}

export const noHooks: VolumeHooks = { answered: () => {} };
