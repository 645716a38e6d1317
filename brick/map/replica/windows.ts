import { assert } from "../../assert.ts";
import { recordBodyBytesMax } from "../../log/segments.ts";
import { messageBodyBytesMax } from "../../rpc/frame.ts";
import { KiB } from "../../sizes.ts";
import { ChangedRuns } from "./changed-runs.ts";
import { SettledRuns } from "./settled-runs.ts";

/**
 * A shard's record of the recent requests for one volume. It lets any later primary recognise a
 * retried request, and reject a gateway whose attachment has been superseded.
 */
export interface DedupWindow {
  /** Only the gateway of this attachment epoch may write. */
  epoch: number;
  /** The volume's generation in this shard. It starts at 1, and snapshots advance it. */
  generation: number;
  /** The gateway has the replies to all lower sequence numbers, and will not resend them. */
  lowWater: number;
  /** The outcomes of finished requests at or above the low-water mark. */
  readonly settled: SettledRuns;
}

/** The generation number that a volume has until its first snapshot. */
export const firstGeneration = 1;

/** A request whose sequence number is this far ahead of `lowWater` is refused. */
export const windowSpanMax = 4096;

/**
 * The most dedup windows in one shard. All of a cluster's volumes may be clones of one volume, and
 * so share its shards. New fences retire the windows of deleted volumes (requests.ts).
 */
export const windowsMax = 20_000;
/**
 * The most ranges of finished sequence numbers in all dedup windows of a shard; a window usually
 * has one. Above this limit the shard accepts only the oldest request of each gateway.
 */
export const settledRunsMax = 32_768;
/**
 * The most changed ranges of grains (1 TiB in all) that a shard tracks. Beyond that it forgets them
 * all, and comparisons with existing snapshots take longer because they read every record.
 */
export const changedRunsMax = 16_384;

/** One shard's records of recent requests, one `DedupWindow` per branch (volume history). */
export class DedupWindows {
  readonly #byBranch = new Map<number, DedupWindow>();
  readonly #changes = new Map<number, ChangedRuns>();
  #runCount = 0;
  #changedRunCount = 0;

  get size(): number {
    return this.#byBranch.size;
  }

  /** Whether so many requests finished out of order that this state could outgrow a log record. */
  get isRagged(): boolean {
    return this.#runCount >= settledRunsMax;
  }

  get(branch: number): Readonly<DedupWindow> | undefined {
    return this.#byBranch.get(branch);
  }

  /**
   * The newest generation in which a request changed the branch, or 0 if none did. It is not
   * persisted: after a restart, the branch counts as changed in its current generation.
   */
  changedIn(branch: number): number {
    return this.#changes.get(branch)?.newest ?? 0;
  }

  /**
   * Whether the aligned range of `grainsPerShardRun` grains that contains `grain` may have changed
   * in snapshot generation `generation` or later.
   */
  mayHaveChangedSince(branch: number, generation: number, grain: number): boolean {
    const changes = this.#changes.get(branch);
    return changes === undefined || changes.changedIn(grain) >= generation;
  }

  /** See `ChangedRuns.stretchEnd`. */
  stretchEnd(branch: number, generation: number, run: number): number {
    return this.#changes.get(branch)?.stretchEnd(run, generation) ?? Number.POSITIVE_INFINITY;
  }

  branches(): IterableIterator<number> {
    return this.#byBranch.keys();
  }

  /** Records a request's outcome: the changes that it made, or null if it was cancelled. */
  settle(
    entry: { branch: number; epoch: number; sequence: number; lowWater: number },
    changes: readonly { readonly grain: number }[] | null,
  ): void {
    const window = this.#byBranch.get(entry.branch);
    if (window === undefined || window.epoch !== entry.epoch) return;
    const landed = changes !== null;
    if (landed) this.#noteChanges(entry.branch, window.generation, changes);
    const { settled } = window;
    this.#runCount -= settled.count;
    if (entry.lowWater > window.lowWater) {
      settled.dropBelow(entry.lowWater);
      window.lowWater = entry.lowWater;
    }
    if (entry.sequence >= window.lowWater) settled.add(entry.sequence, landed);
    this.#runCount += settled.count;
  }

  #noteChanges(
    branch: number,
    generation: number,
    changed: readonly { readonly grain: number }[],
  ): void {
    const changes = this.#changes.get(branch)!;
    this.#changedRunCount -= changes.size;
    changes.note(generation, changed);
    this.#changedRunCount += changes.size;
    if (this.#changedRunCount <= changedRunsMax) return;
    for (const each of this.#changes.values()) each.unlist();
    this.#changedRunCount = 0;
  }

  /** Advances a volume's attachment epoch and snapshot generation. Neither ever decreases. */
  fence(branch: number, epoch: number, generation: number): void {
    const window = this.#byBranch.get(branch);
    const newest = Math.max(window?.generation ?? firstGeneration, generation);
    if (window !== undefined && window.epoch >= epoch) window.generation = newest;
    else {
      const begun = { epoch, generation: newest, lowWater: 1, settled: new SettledRuns() };
      this.set(branch, begun, this.#changes.get(branch) ?? new ChangedRuns(0));
    }
  }

  /** Removes the dedup window of a deleted volume. */
  retire(branch: number): void {
    this.#runCount -= this.#byBranch.get(branch)?.settled.count ?? 0;
    this.#changedRunCount -= this.#changes.get(branch)?.size ?? 0;
    this.#byBranch.delete(branch);
    this.#changes.delete(branch);
  }

  set(branch: number, window: DedupWindow, changes = new ChangedRuns(window.generation)): void {
    this.retire(branch);
    this.#byBranch.set(branch, window);
    this.#changes.set(branch, changes);
    this.#runCount += window.settled.count;
    this.#changedRunCount += changes.size;
  }
}

/**
 * The dedup windows, encoded in base64. Each has these big-endian fields (sizes in bytes):
 *
 *     branch[6] epoch[6] low-water mark[6] generation[4] run count[2], then the runs, ascending:
 *     first sequence above the low-water mark[2] count of sequences[2], 2^15 added if cancelled
 */
export type WindowsImage = string;

const windowBytes = 24;
const runBytes = 4;
const cancelledBit = 2 ** 15;
assert(windowSpanMax < cancelledBit);

/** Bytes reserved for everything else in a log record or message that carries dedup windows. */
const besideWindowsBytesMax = 64 * KiB;
/** The most entries in flight when a limit is reached. Each may overshoot the limit by one. */
export const entriesLateMax = 1024;
const imageWindowsMax = windowsMax + entriesLateMax;
/** Each gateway's oldest request is always accepted, so each dedup window may add one range. */
const imageRunsMax = settledRunsMax + imageWindowsMax + entriesLateMax;
const imageBytesMax = (4 / 3) * (imageWindowsMax * windowBytes + imageRunsMax * runBytes);
assert(imageBytesMax + besideWindowsBytesMax <= recordBodyBytesMax);
assert(recordBodyBytesMax <= messageBodyBytesMax);

export function imageOf(windows: DedupWindows): WindowsImage {
  const parts: Buffer[] = [];
  for (const branch of windows.branches()) {
    const { epoch, generation, lowWater, settled } = windows.get(branch)!;
    const out = Buffer.allocUnsafe(windowBytes + settled.count * runBytes);
    let at = out.writeUIntBE(branch, 0, 6);
    at = out.writeUIntBE(epoch, at, 6);
    at = out.writeUIntBE(lowWater, at, 6);
    at = out.writeUInt32BE(generation, at);
    at = out.writeUInt16BE(settled.count, at);
    for (const { first, count, landed } of settled) {
      at = out.writeUInt16BE(first - lowWater, at);
      at = out.writeUInt16BE(landed ? count : count + cancelledBit, at);
    }
    assert(at === out.length);
    parts.push(out);
  }
  return Buffer.concat(parts).toString("base64");
}

/** Decodes the dedup windows, or returns null if the encoding is malformed. */
export function windowsFrom(image: WindowsImage): DedupWindows | null {
  const bytes = Buffer.from(image, "base64");
  const windows = new DedupWindows();
  for (let at = 0; at < bytes.length;) {
    if (bytes.length - at < windowBytes) return null;
    const branch = bytes.readUIntBE(at, 6);
    const epoch = bytes.readUIntBE(at + 6, 6);
    const lowWater = bytes.readUIntBE(at + 12, 6);
    const generation = bytes.readUInt32BE(at + 18);
    const runsEnd = at + windowBytes + bytes.readUInt16BE(at + 22) * runBytes;
    if (runsEnd > bytes.length) return null;
    const settled = new SettledRuns();
    for (at += windowBytes; at < runsEnd; at += runBytes) {
      const length = bytes.readUInt16BE(at + 2);
      const first = lowWater + bytes.readUInt16BE(at);
      settled.append(first, length % cancelledBit, length < cancelledBit);
    }
    windows.set(branch, { epoch, generation, lowWater, settled });
  }
  return windows;
}
