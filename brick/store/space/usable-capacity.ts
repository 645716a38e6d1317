import type { SegmentTable } from "../../log/segment-table.ts";

/**
 * A brick may be given more capacity than its file system has left: by mistake, or because other
 * bricks or programs use that too. No warning would then come before the disk is full. So a brick
 * reports only the capacity that its log can reach, and placement and warnings go by that.
 *
 * The brick refuses no data for it. Another program that fills the disk would otherwise make hosts
 * fail, where a full file system only makes the cluster go on without this brick.
 */

/** Smaller changes are ignored, as each costs a Raft round. The brick's reserve covers them. */
const stepShare = 1 / 64;

type LogFiles = Pick<SegmentTable, "usedBytes" | "preparedAheadBytes" | "preparedFreeBytes">;

export class UsableCapacity {
  /** The capacity that the brick was given. */
  readonly offeredBytes: number;
  bytes: number;
  /** The sum of `wantedBytes` of the other bricks in the same file system. */
  othersWantedBytes = () => 0;
  readonly #log: LogFiles;

  constructor(offeredBytes: number, log: LogFiles) {
    this.offeredBytes = offeredBytes;
    this.bytes = offeredBytes;
    this.#log = log;
  }

  /** How much more of the file system the log would take to reach the offered capacity. */
  wantedBytes(): number {
    const log = this.#log;
    const takenBytes = log.usedBytes() + log.preparedAheadBytes() + log.preparedFreeBytes;
    return Math.max(0, this.offeredBytes - takenBytes);
  }

  /** `spareBytes` is what logs may still take of the file system. They share it by their wants. */
  noteSpareSpace(spareBytes: number): void {
    // A full file system has rules of its own (docs/internals/space.md).
    if (spareBytes <= 0) return;
    const wantedBytes = this.wantedBytes();
    const grantedShare = spareBytes / Math.max(1, wantedBytes + this.othersWantedBytes());
    const reachedBytes = Math.ceil(this.offeredBytes - wantedBytes * (1 - grantedShare));
    if (grantedShare >= 1) this.bytes = this.offeredBytes;
    else if (Math.abs(reachedBytes - this.bytes) > stepShare * this.bytes)
      this.bytes = reachedBytes;
  }
}
