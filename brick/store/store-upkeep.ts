import type { SegmentFiles } from "../log/segment-files.ts";
import type { Segments } from "../log/segments.ts";
import type { Checkpoints } from "./checkpoints.ts";
import { recycleSegments } from "./recycle.ts";
import type { IndexSpace } from "./space/index-space.ts";
import { packedBytesOf } from "./space/space.ts";
import type { StoreCounters } from "./store-counters.ts";
import type { Superblock, SuperblockCopies } from "./superblock.ts";
import type { Scrub, ScrubStep } from "./upkeep/scrub.ts";
import type { CleaningStep, SegmentCleaner } from "./upkeep/segment-cleaner.ts";
import type { SlotEvacuator } from "./upkeep/slot-evacuator.ts";

/** How badly the log needs segments: not at all, soon, or so that writes wait for them. */
export type LogNeed = "none" | "short" | "awaited";

/** Until writes wait, slots keep this much free: in segments, and as a share of the capacity. */
const keptSlotSegments = 3;
const keptSlotShare = 1 / 50;

interface UpkeepDeps {
  readonly superblock: Superblock;
  readonly copies: SuperblockCopies;
  readonly files: SegmentFiles;
  readonly segments: Segments;
  readonly indexSpace: IndexSpace;
  readonly checkpoints: Checkpoints;
  readonly cleaner: SegmentCleaner;
  readonly evacuator: SlotEvacuator;
  readonly scrub: Scrub;
  readonly counters: StoreCounters;
}

/**
 * Background work on the store, in steps that the caller paces: the segment cleaner
 * empties segments that are mostly dead, recycling frees them, and the scrub finds damage.
 */
export class StoreUpkeep {
  readonly #deps: UpkeepDeps;
  #isRecycling = false;

  constructor(deps: UpkeepDeps) {
    this.#deps = deps;
  }

  /** Whether `cleanStep` is in the middle of a segment. */
  get isCleaning(): boolean {
    return this.#deps.cleaner.isBusy || this.#deps.evacuator.isBusy;
  }

  /** Copies live chunks out of a segment, if at most `liveShareMax` of it must go to the log. */
  async cleanStep(
    budgetBytes: number,
    liveShareMax: number,
    need: LogNeed = "none",
  ): Promise<CleaningStep> {
    const { segments, cleaner, evacuator } = this.#deps;
    const worthBytes = liveShareMax * packedBytesOf(segments.table.segmentBytes);
    // On a full disk, copying is useless if it fills the log before the segment is empty.
    const liveBytesMax = Math.min(worthBytes, segments.claimableBytes("cleaning"));
    if (!this.isCleaning && this.#isEvacuationDue(need, liveBytesMax)) evacuator.begin();
    const step = await (evacuator.isBusy
      ? evacuator.step()
      : cleaner.step(budgetBytes, liveBytesMax));
    this.#deps.counters.cleanerCopiedBytes += step.copiedBytes;
    return step;
  }

  #isEvacuationDue(need: LogNeed, liveBytesMax: number): boolean {
    const { segments, cleaner, indexSpace } = this.#deps;
    const { slots, countMax } = segments.table;
    if (need === "none" || indexSpace.isOutOfSpace) return false;
    const keptCount = Math.max(keptSlotSegments, keptSlotShare * countMax);
    if (need === "short") return slots.freeBytes >= keptCount * slots.segmentBytes;
    // What finds no free slot goes to the log. That must be less than a segment of the log costs.
    const loggedBytes = Math.max(0, slots.segmentBytes - slots.freeBytes);
    return loggedBytes <= liveBytesMax && !cleaner.hasSegment(loggedBytes);
  }

  /** Whether a checkpoint would free slots. */
  hasDroppedSlots(): boolean {
    return this.#deps.segments.table.slots.droppedBytes > 0;
  }

  /** Lets `recycle` free all but `keptCount` of the segments whose slots are all free. */
  closeEmptySlots(keptCount: number): void {
    this.#deps.segments.table.slots.closeEmpty(keptCount);
  }

  /** The segments that a checkpoint and `recycle` would free. */
  emptyBytes(): number {
    const { byNumber, segmentBytes } = this.#deps.segments.table;
    let bytes = 0;
    for (const { state, liveBytes } of byNumber.values()) {
      if (state === "closed" && liveBytes === 0) bytes += segmentBytes;
    }
    return bytes;
  }

  /** Frees some segments without live data, and returns their count. Repeat it until that is 0. */
  async recycle(): Promise<number> {
    if (this.#isRecycling) return 0;
    this.#isRecycling = true;
    const { checkpoints, counters } = this.#deps;
    // Wait, or a running checkpoint could overwrite a recycled segment's new state in the index.
    await checkpoints.idle();
    const count = await recycleSegments(this.#deps, checkpoints.coveredPosition);
    counters.recycledSegments += count;
    this.#isRecycling = false;
    return count;
  }

  /** Checks about `budgetBytes` more of the log; see Scrub. */
  scrubStep(budgetBytes: number): Promise<ScrubStep> {
    return this.#deps.scrub.step(budgetBytes);
  }
}
