import { chunkSharedMessage, hasKeysMax } from "../../chunk/chunk-messages.ts";
import {
  type BrickRecord,
  brickOf,
  type ClusterState,
  isReachable,
  keptVolumes,
} from "../../cluster/cluster-state.ts";
import { isGone } from "../../cluster/losses.ts";
import { isInWritePath } from "../../cluster/placement/bypass.ts";
import { numbersOf } from "../../cluster/placement/failure-domain.ts";
import { stays, takesNew } from "../../cluster/placement/placement.ts";
import { canTakeWrite, copiesNeeded, type Redundancy } from "../../cluster/placement/redundancy.ts";
import { mayTake, obeysReleases } from "../../cluster/space/brick-space.ts";
import { isAsWritten } from "../../map/table/grain.ts";
import type { Debt } from "../../map/table/grain-splice.ts";
import { partsOf } from "../../map/table/stored-parts.ts";
import type { Calls } from "../../rpc/calls.ts";
import { type BrickNumber, sectorBytes } from "../../sizes.ts";
import {
  heldBytesOf,
  logBytesOf,
  type Pack,
  planPack,
  readSectorsOf,
  type Source,
} from "./rewrite-plan.ts";
import { coveredBytesOf, type ReadRecord } from "./rewrite-records.ts";

/** Decides which chunks of a grain a compaction moves, and what that is worth. */

/** Hidden bytes below this share of the chunks that must be copied for them do not count. */
const freedShareMin = 1 / 32;
/** A shared chunk is copied only if at most this share is read, since others keep it. */
const sharedReadShareMax = 1 / 3;

/** `unsure`: the brick that says "shared" has not yet had the marks that restore its owners. */
export type Sharing = ReadonlyMap<Source, "shared" | "unsure">;

export interface GrainToCompact {
  readonly records: readonly ReadRecord[];
  readonly sources: ReadonlyMap<string, Source>;
  readonly copies: number;
}

export interface CompactionPlan extends Pack {
  /** The grain's debt. All of it is payable, now or once the bricks know their owners. */
  readonly debt: Debt;
  /** What the chunks that are moved take, over all copies. */
  readonly heldBytes: number;
  /** What the plan frees on the bricks that are up. It is negative if it takes space there. */
  readonly freedBytes: number;
  /** It frees nothing unless other grains let go of shared chunks too, which they may never do. */
  readonly takesSpace: boolean;
}

export function planCompaction(
  state: ClusterState,
  grain: GrainToCompact,
  sharing: Sharing,
): CompactionPlan {
  const { records, sources, copies } = grain;
  const heldOn = (some: readonly Source[], counts: (brick: BrickNumber) => boolean) =>
    some.reduce((sum, source) => {
      const holdersMax = copies + (source.dataFragments ?? 1) - 1;
      return sum + Math.min(holdersMax, source.holders.filter(counts).length) * heldBytesOf(source);
    }, 0);
  const isListed = (brick: BrickNumber) => brick !== 0;
  const gainOf = (source: Source) =>
    heldOn([source], isListed) - copies * logBytesOf([{ sectorCount: readSectorsOf(source) }]);
  const sharedShareMax = sharing.size > 0 && hasSlackFor(state, copies) ? sharedReadShareMax : 0;
  const mayMove = (source: Source) => {
    const isKept =
      sharing.has(source) && readSectorsOf(source) > sharedShareMax * source.chunkSectors;
    // Coded and compressed chunks grow back into plain copies.
    return !isKept && (isAsWritten(source) || gainOf(source) > 0);
  };
  const present = records.find(({ generation }) => generation === 0)?.value.extents ?? [];
  const pack = planPack(present, sources, mayMove);
  const heldBytes = heldOn(pack.sources, isListed);
  const takenBytes = copies * logBytesOf(pack.chunks) - coveredBytesOf(records);
  const gainBytes =
    heldBytes - takenBytes >= freedShareMin * heldBytes ? heldBytes - takenBytes : 0;
  let hiddenBytes = gainBytes;
  // An overestimate only delays writes, but an underestimate refuses them.
  for (const source of sources.values()) {
    const isMoved = pack.sources.includes(source);
    if (isMoved && sharing.get(source) === "shared") hiddenBytes -= gainOf(source);
    if (!isMoved && sharing.get(source) === "unsure") hiddenBytes += Math.max(0, gainOf(source));
  }
  const bytes = Math.max(gainBytes, hiddenBytes, copies * pack.scatteredSectors * sectorBytes);
  const upBytes = heldOn(pack.sources, (brick) => isReachable(brickOf(state, brick)));
  const debt = { bytes, hiddenBytes: Math.max(0, hiddenBytes) };
  const freedBytes = gainBytes > 0 ? upBytes - takenBytes : 0;
  const shared = pack.sources.filter((source) => sharing.has(source));
  const takesSpace = shared.length > 0 && heldBytes - heldOn(shared, isListed) < takenBytes;
  return { ...pack, debt, heldBytes, freedBytes, takesSpace };
}

/**
 * Whether enough bricks can store a copy outside their reserve. Their free space would not tell: it
 * includes hidden bytes, and their estimate does not know what is shared.
 */
export function hasSlackFor(state: ClusterState, copies: number): boolean {
  const bricks = numbersOf(Object.values(state.bricks).filter(hasSlack));
  return canTakeWrite(state, { copies, degradedWrites: false }, bricks);
}

export function hasSlack(brick: BrickRecord): boolean {
  return takesNew(brick) && mayTake(brick, "unsharing");
}

/** What a rewrite can store while bricks are down. Repair and pinned copies add the rest later. */
export function redundancyNow(
  state: ClusterState,
  { copies, deviceClass, pins }: Redundancy,
): Redundancy {
  return {
    deviceClass,
    copies: copiesNeeded(state, { copies, degradedWrites: true }),
    pins: pins.filter((brick) => isInWritePath(brickOf(state, brick))),
  };
}

/** Whether a rewrite now would leave the chunk with fewer copies, or without its pinned one. */
export function isDegraded(
  state: ClusterState,
  { holders }: Pick<Source, "holders">,
  wanted: Redundancy,
  now: Redundancy,
): boolean {
  // A brick that is being rebuilt may return with its copy.
  const staying = holders.filter((it) => stays(state, it) || brickOf(state, it)?.status === "down");
  const losesPin = wanted.pins.some((pin) => staying.includes(pin) && !now.pins.includes(pin));
  return losesPin || now.copies < Math.min(wanted.copies, staying.length);
}

/** Clones and copies share chunks, so one volume that forbids degraded writes decides for all. */
export function allowDegradedWrites(state: ClusterState): boolean {
  return keptVolumes(state).every(({ degradedWrites }) => degradedWrites);
}

/** Whether every holder of these chunks would drop its copy at once. */
export function areReleasable(state: ClusterState, sources: readonly Source[]): boolean {
  const isReady = (brick: BrickNumber) =>
    obeysReleases(brickOf(state, brick)) || isGone(state, brick);
  return sources.every(({ holders }) => holders.every(isReady));
}

/** Asks one holder of each chunk whether other grains name it. Null if one has not answered. */
export async function askSharing(
  calls: Calls,
  state: ClusterState,
  sources: readonly Source[],
): Promise<Sharing | null> {
  const sharing = new Map<Source, "shared" | "unsure">();
  const bestHolder = ({ holders }: Source) =>
    holders.find((brick) => obeysReleases(brickOf(state, brick))) ??
    holders.find((brick) => isReachable(brickOf(state, brick)));
  const asked = [...Map.groupBy(sources, bestHolder)].map(async ([brick, all]) => {
    if (brick === undefined) for (const source of all) sharing.set(source, "unsure");
    while (brick !== undefined && all.length > 0) {
      const some = all.splice(0, hasKeysMax);
      const keys = some.map(
        (it) => partsOf(it).find(({ holders }) => holders.includes(brick))!.key,
      );
      const areShared = await calls.request(brick, chunkSharedMessage, keys);
      if (areShared?.length !== some.length) return false;
      const answer = obeysReleases(brickOf(state, brick)) ? "shared" : "unsure";
      for (const [at, source] of some.entries()) if (areShared[at]) sharing.set(source, answer);
    }
    return true;
  });
  return (await Promise.all(asked)).includes(false) ? null : sharing;
}
