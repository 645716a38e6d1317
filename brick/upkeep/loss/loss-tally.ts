import { liveGeneration, type Reader } from "../../cluster/branches.ts";
import type { Point } from "../../cluster/cluster-state.ts";
import {
  type BranchLoss,
  type ByteRange,
  bytesIn,
  type FoundLoss,
  joinedRanges,
  type LostBytes,
  lostBranchesMax,
  lostGenerationsMax,
  lostRangesMax,
} from "../../cluster/records/loss-records.ts";
import { readThrough } from "../../map/replica/read-points.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { formKeyOf } from "../../map/table/stored-parts.ts";
import { grainBytes, sectorBytes } from "../../sizes.ts";
import { keyName } from "../../store/index/chunk-index.ts";

/** A grain whose map record references a lost chunk. */
export interface LostGrain {
  readonly branch: number;
  readonly grain: number;
  /** The generation in which that record was last changed. */
  readonly changedIn: number;
}

interface Tally {
  /** Lost byte ranges, keyed by their string form because many snapshots lose the same range. */
  readonly present: Map<string, ByteRange>;
  readonly past: Map<string, ByteRange>;
  readonly generations: Set<number>;
  isInJournal: boolean;
}

/**
 * Works out which bytes of which volumes and snapshots are lost. It resolves each grain as a read
 * would, so lost data that a volume or clone has since overwritten does not count.
 */
export class LossTally {
  /** The keys of the lost chunks that a volume or snapshot still references. */
  readonly readKeys = new Set<string>();
  readonly #replica: Replica;
  readonly #lostKeys: ReadonlyMap<string, unknown>;
  readonly #branches = new Map<number, Tally>();

  constructor(replica: Replica, lostKeys: ReadonlyMap<string, unknown>) {
    this.#replica = replica;
    this.#lostKeys = lostKeys;
  }

  add(lost: LostGrain, reader: Reader): void {
    const points = pointsOf(reader, lost);
    if (points === null) return;
    const { grain } = lost;
    const { branch, generation } = points[0]!;
    for (const extent of readThrough(this.#replica, points, grain, 1).get(grain) ?? []) {
      const name = keyName(formKeyOf(extent));
      if (!this.#lostKeys.has(name)) continue;
      this.readKeys.add(name);
      const first = grain * grainBytes + extent.firstSector * sectorBytes;
      const range = [first, first + extent.sectorCount * sectorBytes] as const;
      const tally = this.#tallyOf(branch);
      (generation === liveGeneration ? tally.present : tally.past).set(range.join(), range);
      if (reader.recoveryPoints !== undefined) tally.isInJournal = true;
      else if (generation !== liveGeneration) tally.generations.add(generation);
    }
  }

  /** Returns the totals. Pass `isPartial` if some grains with lost chunks were not added. */
  result(isPartial: boolean): FoundLoss {
    const all = [...this.#branches].sort(([a], [b]) => a - b);
    const isCut =
      all.length > lostBranchesMax ||
      all.some(([, { generations }]) => generations.size > lostGenerationsMax);
    const branches = all.slice(0, lostBranchesMax).map(
      ([branch, { present, past, generations, isInJournal }]): BranchLoss => ({
        branch,
        present: lostBytesOf(present),
        past: lostBytesOf(past),
        generations: [...generations].sort((a, b) => a - b).slice(0, lostGenerationsMax),
        isInJournal,
      }),
    );
    return { chunks: this.readKeys.size, branches, isPartial: isPartial || isCut };
  }

  #tallyOf(branch: number): Tally {
    const tally = this.#branches.get(branch) ?? {
      present: new Map(),
      past: new Map(),
      generations: new Set(),
      isInJournal: false,
    };
    this.#branches.set(branch, tally);
    return tally;
  }
}

/**
 * The chain of snapshot layers through which a volume, snapshot or journal reads the grain. For a
 * journal, only the first recovery point after the record was written is checked: if that does not
 * read the record, no later one does. Returns null if there is no such recovery point.
 */
function pointsOf({ points, recoveryPoints }: Reader, lost: LostGrain): readonly Point[] | null {
  if (recoveryPoints === undefined || points[0]!.branch !== lost.branch) return points;
  const generation = recoveryPoints.find((recoveryPoint) => recoveryPoint > lost.changedIn);
  return generation === undefined ? null : points.with(0, { branch: lost.branch, generation });
}

function lostBytesOf(found: ReadonlyMap<string, ByteRange>): LostBytes {
  const ranges = joinedRanges([...found.values()]);
  return { bytes: bytesIn(ranges), ranges: ranges.slice(0, lostRangesMax) };
}
