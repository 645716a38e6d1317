import { assert } from "../../assert.ts";
import { type OwnedKey, ownedName } from "../../chunk/owner.ts";
import {
  brickOf,
  type ClusterState,
  isReachable,
  replicasWanted,
} from "../../cluster/cluster-state.ts";
import { domainsOf, isLasting } from "../../cluster/placement/failure-domain.ts";
import { repairPlacement, stays, takesNew } from "../../cluster/placement/placement.ts";
import {
  compare,
  isShort,
  needsDrainingCopy,
  type Redundancy,
} from "../../cluster/placement/redundancy.ts";
import { type Extent, hasStoredChunk, holdersMax } from "../../map/table/grain.ts";
import { copyBytesOf, formKeyOf } from "../../map/table/stored-parts.ts";
import type { BrickNumber } from "../../sizes.ts";

/** A chunk with too few copies, or a fragment without a proper holder, and how to repair it. */
export interface RepairTask extends OwnedKey {
  readonly grain: number;
  readonly chunkBytes: number;
  /** The number of readable copies. The fewer there are, the more urgent the repair. */
  readonly living: number;
  /** The bricks that keep their existing copy. */
  readonly kept: readonly BrickNumber[];
  /** The bricks to copy the chunk from, in order of preference. */
  readonly sources: readonly BrickNumber[];
  /** Bricks that are to get a copy. */
  readonly targets: readonly BrickNumber[];
  /** True if `targets` restores all copies. Otherwise the remaining ones wait for free space. */
  readonly full: boolean;
  /** True if a copy was lost or never made. False if it only moves, as from a draining brick. */
  readonly lost: boolean;
  /** The draining or lost brick whose copy is replaced, or 0 if the copy was never made. */
  readonly from: BrickNumber;
}

/**
 * A fingerprint of the draining and lost bricks, which may leave copies missing. Empty if there are
 * none. Repair walks restart when it changes.
 */
export function repairCause(state: ClusterState): string {
  const leaving = Object.values(state.bricks)
    .filter((brick) => !stays(state, brick.number))
    .map((brick) => `${brick.number}${brick.status}`);
  return leaving.join(",");
}

/**
 * A fingerprint of the failure domains. When it changes, repair rescans for copies to spread out.
 * It lists each domain's bricks and, if fewer domains accept data than copies are wanted, those.
 */
export function spreadCause(state: ClusterState): string {
  const { tiers, isShared } = domainsOf(state);
  if (!isShared) return "";
  const lasting = Object.values(state.bricks).filter(isLasting);
  const texts = tiers.map(({ of }) => {
    const domains = [...Map.groupBy(lasting, ({ number }) => of(number)).values()];
    const open = domains.filter((bricks) => bricks.some(takesNew));
    const text = (some: typeof domains) =>
      some.map((bricks) => bricks.map(({ number }) => number).join("+")).join();
    const areEnough = open.length >= Math.min(domains.length, replicasWanted(state));
    return `${text(domains)};${areEnough ? "enough" : text(open)}`;
  });
  return texts.join(";");
}

/**
 * Plans a task for each chunk of the grain that has too few copies or failure domains. Extents that
 * share a chunk may list different bricks for it, because a copied extent inherits its list. Repair
 * counts the union and writes it to every extent.
 */
export function planRepairs(
  state: ClusterState,
  wanted: Redundancy,
  grain: number,
  extents: readonly Extent[],
  mayTake = (_target: BrickNumber) => true,
): (RepairTask | "stuck")[] {
  return [...extentsByChunk(extents)].flatMap((same) => {
    // Coded chunks are planned in fragment-plan.ts.
    if (same[0]!.dataFragments !== undefined) return [];
    if (!same.some(({ holders }) => isShort(state, wanted, holders))) return [];
    const listed = same.flatMap(({ holders }) => holders);
    const all = new Set([...listed.filter((brick) => stays(state, brick)), ...listed]);
    const holders = [...all].slice(0, holdersMax);
    return planChunk(state, wanted, grain, { ...same[0]!, holders }, mayTake);
  });
}

/** Groups a grain's extents by the chunk that they reference, its form and its owner. */
export function extentsByChunk(extents: readonly Extent[]): Iterable<readonly Extent[]> {
  const byKey = new Map<string, Extent[]>();
  for (const extent of extents) {
    if (!hasStoredChunk(extent)) continue;
    const name = ownedName({ key: formKeyOf(extent), owner: extent.owner });
    const same = byKey.get(name);
    if (same === undefined) byKey.set(name, [extent]);
    else same.push(extent);
  }
  return byKey.values();
}

/** Plans the repair of one chunk. If it has its copies already, only the map must change. */
function planChunk(
  state: ClusterState,
  { copies, deviceClass, pins }: Redundancy,
  grain: number,
  extent: Extent,
  mayTake: (target: BrickNumber) => boolean,
): RepairTask | "stuck" {
  const { key, owner, holders } = extent;
  const staying = holders.filter((brick) => stays(state, brick));
  const sources = holders.filter((brick) => isReachable(brickOf(state, brick)));
  const chunk = { key, owner, grain, chunkBytes: copyBytesOf(extent), living: sources.length };
  const task = { ...chunk, sources, kept: staying, targets: [], full: true, lost: false, from: 0 };
  if (!isShort(state, { copies }, holders)) return task;
  const open = repairPlacement(state, { copies, deviceClass }, pins[0] ?? null).orderNear(
    key,
    holders,
  );
  // The key decides which brick gives up its copy, so that the freed space is spread evenly.
  const ranked = [...new Set([...open, ...sources, ...staying])].filter((brick) =>
    staying.includes(brick),
  );
  // Pinned bricks that lack the chunk are preferred, but filling them is not repair's work.
  const wanted = { copies, pins: pins.filter((pin) => staying.includes(pin)) };
  const { missing, surplus } = compare(state, wanted, ranked, open.filter(mayTake));
  let targets = missing;
  if (needsDrainingCopy(state, [...holders, ...missing], copies)) {
    // Stay one copy short: an incomplete task keeps draining bricks in the map, if they are up.
    const draining = holders.filter((brick) => brickOf(state, brick)?.status === "draining");
    if (draining.some((brick) => !sources.includes(brick))) return "stuck";
    targets = missing.slice(0, Math.max(0, copies - 1 - staying.length));
  }
  if (targets.length === 0 || sources.length === 0) return "stuck";
  const kept = staying.filter((brick) => !surplus.includes(brick));
  assert(kept.length + targets.length >= Math.min(copies, staying.length), "repair loses no copy");
  assert(!targets.some((brick) => staying.includes(brick)), "no brick counts as two copies");
  if (staying.length >= copies) return { ...task, kept, targets };
  const statuses = holders.map((brick) => brickOf(state, brick)?.status ?? "removed");
  const lost =
    !statuses.includes("draining") || statuses.includes("failed") || statuses.includes("removed");
  const from = holders.find((brick) => !stays(state, brick)) ?? 0;
  return { ...task, kept, targets, full: kept.length + targets.length >= copies, lost, from };
}
