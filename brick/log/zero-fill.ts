import { assert } from "../assert.ts";
import { zeros } from "../memory/zero-block.ts";
import { isNoSpace, type Platform, type TimerHandle } from "../platform/platform.ts";
import { KiB, MiB } from "../sizes.ts";
import type { CommitPace } from "./commit-pace.ts";
import type { Segment } from "./segment.ts";
import type { SegmentFiles } from "./segment-files.ts";
import { ZeroFillPace } from "./zero-fill-pace.ts";

/**
 * If commits are larger than `smallBytesMax`, zeroing their space pays off only on an idle disk.
 * A `slice` is one write of zeros. A commit may have to wait for it, but each costs two flushes.
 */
const whereFlushesAre = {
  fast: { smallBytesMax: 16 * KiB, sliceBytes: 320 * KiB },
  slow: { smallBytesMax: 256 * KiB, sliceBytes: 4 * MiB },
};
/** If commits are small and less zeroed space than this is left, zero it even under load. */
const urgentBytes = 1 * MiB;
/** The moving average of the commit size spans about this many commits. */
const judgedCommits = 64;
/** After this long without a commit the log is idle, but not before so many flush times. */
const quietMsMin = 20;
const quietFlushes = 10;

/**
 * Writes zeros into the fallocated space ahead of the log. A commit into unwritten space also
 * changes file system metadata, which costs 0.05 ms on a fast disk, and an extra flush on a
 * journaling file system. Zeroing runs while the log is idle. Small commits gain the most, so for
 * them it also runs under load.
 *
 * The log must not write into the range that is being zeroed: see `writableBytes`.
 */
export class ZeroFill {
  readonly #platform: Platform;
  readonly #files: SegmentFiles;
  readonly #pace: CommitPace;
  /** The current segment and the prepared ones, in order. */
  readonly #ahead: () => readonly Segment[];
  /** How many bytes should be zeroed ahead of the log. */
  readonly #wantedBytes: () => number;
  /** Called when a range has been zeroed, so that the log may write there. */
  readonly #onFilled: () => void;
  /** For each segment with fallocated space, the offset up to which it is written or zeroed. */
  readonly #filledBytes = new Map<Segment, number>();
  readonly #rest = new ZeroFillPace();
  #meanBytes = 0;
  #writtenBytes = 0;
  /** The log's `readCount` at the last zeroing write, to detect reads since then. */
  #readsAtSlice = 0;
  #timer: TimerHandle | null = null;
  #filling: Segment | null = null;
  #inFlight: Promise<void> = Promise.resolve();
  #stopped = false;

  constructor(
    platform: Platform,
    files: SegmentFiles,
    pace: CommitPace,
    ahead: () => readonly Segment[],
    wantedBytes: () => number,
    onFilled: () => void,
  ) {
    this.#platform = platform;
    this.#files = files;
    this.#pace = pace;
    this.#ahead = ahead;
    this.#wantedBytes = wantedBytes;
    this.#onFilled = onFilled;
  }

  /** The offset up to which the log may write: it must stay out of a range being zeroed. */
  writableBytes(segment: Segment): number {
    return segment === this.#filling ? this.#filledBytes.get(segment)! : segment.preparedBytes;
  }

  /** Call when more space was reserved in the segment, after `preparedBytes`. */
  noteReserved(segment: Segment): void {
    const filledBytes = this.#filledBytes.get(segment) ?? Number.POSITIVE_INFINITY;
    // Take the minimum, because the file may have been truncated since it was zeroed.
    this.#filledBytes.set(segment, Math.min(filledBytes, segment.preparedBytes));
  }

  /** A commit of `bytes` is about to be written at the end of the segment. */
  noteCommit(segment: Segment, bytes: number): void {
    this.#writtenBytes += bytes;
    this.#meanBytes += (bytes - this.#meanBytes) / judgedCommits;
    const filledBytes = this.#filledBytes.get(segment);
    if (filledBytes !== undefined && filledBytes < segment.writtenBytes) {
      assert(segment !== this.#filling, "a commit overlaps the zeros being written");
      this.#filledBytes.set(segment, segment.writtenBytes);
    }
  }

  /** Starts or schedules zeroing, if it is needed. */
  startIfNeeded(): void {
    if (this.#filling !== null || this.#stopped) return;
    // Where flushes are slow, resting costs more than it saves: each commit would flush twice.
    if (this.#timer !== null && !(this.#pace.isFlushSlow && this.#isUrgent())) return;
    const segment = this.#next();
    if (segment === null) return;
    if (this.#isUrgent()) this.#begin(segment);
    else if (this.#timer === null) this.#wait(this.#quietMs);
  }

  /** How long to pause after a zeroing write that began at `begunMs`. */
  restMsAfter(begunMs: number): number {
    const { readCount } = this.#files;
    const isRead = readCount !== this.#readsAtSlice;
    this.#readsAtSlice = readCount;
    return this.#rest.restMsAfter(this.#platform.clock.nowMs() - begunMs, { isRead });
  }

  /** Call when a segment is no longer ahead of the log. Resolves once no zeros can reach it. */
  async forget(segment: Segment): Promise<void> {
    if (this.#filling === segment) await this.#inFlight;
    this.#filledBytes.delete(segment);
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#timer?.cancel();
    await this.#inFlight;
  }

  get #limits() {
    return this.#pace.isFlushSlow ? whereFlushesAre.slow : whereFlushesAre.fast;
  }

  get #quietMs(): number {
    return Math.max(quietMsMin, quietFlushes * this.#pace.flushMs);
  }

  #wait(delayMs: number): void {
    const writtenBytes = this.#writtenBytes;
    this.#timer = this.#platform.clock.after(delayMs, () => {
      this.#timer = null;
      const segment = writtenBytes === this.#writtenBytes ? this.#next() : null;
      if (segment === null) this.startIfNeeded();
      else this.#begin(segment);
    });
  }

  /** The first segment that needs zeros, or null. */
  #next(): Segment | null {
    const wantedBytes = this.#wantedBytes();
    let aheadBytes = 0;
    for (const segment of this.#ahead()) {
      const filledBytes = this.#filledBytes.get(segment) ?? segment.preparedBytes;
      aheadBytes += filledBytes - segment.writtenBytes;
      if (aheadBytes >= wantedBytes) return null;
      if (filledBytes < segment.preparedBytes) return segment;
      this.#filledBytes.delete(segment);
    }
    return null;
  }

  /** True if commits are small and will soon reach the end of the zeroed space. */
  #isUrgent(): boolean {
    if (this.#writtenBytes === 0 || this.#meanBytes > this.#limits.smallBytesMax) return false;
    const [current] = this.#ahead();
    const filledBytes = this.#filledBytes.get(current!);
    return filledBytes !== undefined && filledBytes - current!.writtenBytes < urgentBytes;
  }

  #begin(segment: Segment): void {
    // The end of one write lets the log into the range, where a second one would wipe batches.
    assert(this.#filling === null, "only one write of zeros runs at a time");
    this.#timer?.cancel();
    this.#timer = null;
    this.#filling = segment;
    // `#fill` may finish before this assignment, so `#filling` tracks whether it is running.
    this.#inFlight = this.#fill(segment);
  }

  async #fill(segment: Segment): Promise<void> {
    const from = this.#filledBytes.get(segment)!;
    const length = Math.min(this.#limits.sliceBytes, segment.preparedBytes - from);
    const begunMs = this.#platform.clock.nowMs();
    try {
      await this.#files.with(segment.number, async (file) => {
        await file.write(from, zerosOf(length));
        await file.sync();
      });
    } catch (error) {
      // A full disk does no harm here: the space is reserved, and zeros are optional.
      if (!isNoSpace(error)) this.#platform.crash(error);
    }
    this.#filledBytes.set(segment, from + length);
    this.#filling = null;
    this.#onFilled();
    if (!this.#stopped) this.#wait(this.restMsAfter(begunMs));
  }
}

function zerosOf(lengthBytes: number): Buffer[] {
  const length = Math.ceil(lengthBytes / zeros.length);
  return Array.from({ length }, (_, at) => zeros.subarray(0, lengthBytes - at * zeros.length));
}
