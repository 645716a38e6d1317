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

interface UpkeepDeps {
  readonly superblock: Superblock;
  readonly copies: SuperblockCopies;
  readonly files: SegmentFiles;
  readonly segments: Segments;
  readonly indexSpace: IndexSpace;
  readonly checkpoints: Checkpoints;
  readonly cleaner: SegmentCleaner;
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

  /** Copies live chunks out of a segment whose live share is at most `liveShareMax`. */
  async cleanStep(budgetBytes: number, liveShareMax: number): Promise<CleaningStep> {
    const { segments, cleaner } = this.#deps;
    const worthBytes = liveShareMax * packedBytesOf(segments.table.segmentBytes);
    // On a full disk, copying is useless if it fills the log before the segment is empty.
    const liveBytesMax = Math.min(worthBytes, segments.claimableBytes("cleaning"));
    const step = await cleaner.step(budgetBytes, liveBytesMax);
    this.#deps.counters.cleanerCopiedBytes += step.copiedBytes;
    return step;
  }

  /** Whether a checkpoint and `recycle` would free a segment. */
  hasEmptySegment(): boolean {
    for (const { state, liveBytes } of this.#deps.segments.table.byNumber.values()) {
      if (state === "closed" && liveBytes === 0) return true;
    }
    return false;
  }

  /** Frees segments that hold no live data, and returns their count. */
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
