import type { StageTimes } from "../metrics/stage-times.ts";

/** The categories of commands in the statistics. COMPARE AND WRITE, for instance, is a write. */
export type CommandKind = "read" | "write" | "unmap" | "copy";

/** A command that has waited this long is reported as stalled. */
export const stalledAfterMs = 5000;
/** A stall stays reported for this long, because the host's retry starts a new wait. */
const stalledToldMs = 2 * stalledAfterMs;

/** Counters of one brick's volume I/O. They only increase. */
export class VolumeStats {
  readonly stages: StageTimes;
  reads = 0;
  readBytes = 0;
  writes = 0;
  writeBytes = 0;
  unmaps = 0;
  unmapBytes = 0;
  copies = 0;
  /** Commands that ended with a fault. */
  faults = 0;
  /** Counts map operations that committed with fewer copies than the volume requires. */
  degradedWrites = 0;
  /** Counts grain writes whose data travelled inside the map update, and those stored before it. */
  piecesInline = 0;
  piecesStored = 0;
  /** The inline ones that would have been stored first if many writes had waited. */
  piecesInlineLarge = 0;
  piecesZero = 0;
  /** Counts grain writes of copy commands that only referenced an existing chunk. */
  piecesReferenced = 0;
  /** Counts the rounds of small writes that were announced to the logs. */
  writeRounds = 0;
  readHedges = 0;
  writeHedges = 0;
  /** Counts reads that found a chunk missing or damaged on a brick that the map lists for it. */
  missingCopyReads = 0;
  damagedCopyReads = 0;
  lookups = 0;
  forwarded = 0;
  /** The commands that waited for a limit, the sum of their waits, and those that got BUSY. */
  throttled = 0;
  throttledMs = 0;
  throttledBusy = 0;
  /** Prefetched bytes: the total requested, those that a read used, and those dropped unused. */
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
    }
  }
}

/** Observers of volume I/O. They must be cheap and must not throw. */
export interface VolumeHooks {
  /**
   * Called when a command completes, with its latency. `doneBytes` is 0 if it failed. `port` is
   * the initiator port, or empty if no host sent the command.
   */
  answered(
    kind: CommandKind,
    elapsedMs: number,
    volume: string,
    doneBytes: number,
    port: string,
  ): void;
  /** A read has failed because no brick has this chunk. */
  chunkLost?(key: Buffer): void;
}

export const noHooks: VolumeHooks = { answered: () => {} };
