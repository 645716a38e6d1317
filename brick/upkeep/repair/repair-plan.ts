import {
  brickOf,
  type ClusterState,
  isReachable,
  replicasWanted,
  widenedVolumes,
} from "../../cluster/cluster-state.ts";
import {
  areTogether,
  domainCount,
  domainsOf,
  inOtherDomains,
  isLasting,
  spreadOverDomains,
} from "../../cluster/failure-domain.ts";
import { type Placement, takesNew } from "../../cluster/placement.ts";
import { type Extent, hasChunk, holdersMax } from "../../map/table/grain.ts";
import { type BrickNumber, sectorBytes } from "../../sizes.ts";

/** A chunk with too few copies, and how to repair it. */
export interface RepairTask {
  readonly key: Buffer;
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

/** Whether the brick's copies count towards redundancy: it is not draining, failed or removed. */
function stays(state: ClusterState, number: BrickNumber): boolean {
  const status = brickOf(state, number)?.status;
  return status === "up" || status === "down" || status === "joining";
}

/**
 * A fingerprint of the reasons why copies may be missing: draining or lost bricks, and volumes
 * whose number of copies was raised. Empty if there are none. Repair walks restart when it changes.
 */
export function repairCause(state: ClusterState): string {
  const leaving = Object.values(state.bricks)
    .filter((brick) => !stays(state, brick.number))
    .map((brick) => `${brick.number}${brick.status}`);
  const widened = widenedVolumes(state).map(({ branch, copies }) => `${branch}x${copies}`);
  return [...leaving, ...widened].join(",");
}

/**
 * A fingerprint of the failure domains. When it changes, repair rescans for copies to spread out.
 * It lists each domain's bricks and, if fewer domains accept data than copies are wanted, those.
 */
export function spreadCause(state: ClusterState): string {
  const { of, isShared } = domainsOf(state);
  if (!isShared) return "";
  const lasting = Object.values(state.bricks).filter(isLasting);
  const domains = [...Map.groupBy(lasting, ({ number }) => of(number)).values()];
  const open = domains.filter((bricks) => bricks.some(takesNew));
  const text = (some: typeof domains) =>
    some.map((bricks) => bricks.map(({ number }) => number).join("+")).join();
  return `${text(domains)};${open.length < replicasWanted(state) ? text(open) : ""}`;
}

/** Whether some of these bricks share a failure domain while another domain could take a copy. */
export function maySpread(
  state: ClusterState,
  holders: readonly BrickNumber[],
  copies: number,
): boolean {
  if (!domainsOf(state).isShared) return false;
  const staying = holders.filter((brick) => stays(state, brick));
  if (!areTogether(state, staying, copies)) return false;
  const open = Object.values(state.bricks).flatMap((brick) =>
    takesNew(brick) ? brick.number : [],
  );
  return inOtherDomains(state, staying, open).length > 0;
}

/** Whether the brick is draining or gone, so that its copies no longer count. */
export function leaves(state: ClusterState, number: BrickNumber): boolean {
  return !stays(state, number);
}

/**
 * Plans a task for each chunk of the grain that has too few copies or failure domains. Bricks in
 * `pins` always keep their copies. Extents that share a chunk may list different bricks for it,
 * because a copied extent inherits its list. Repair counts the union and writes it to every extent.
 */
export function planRepairs(
  state: ClusterState,
  placement: Placement,
  copies: number,
  grain: number,
  extents: readonly Extent[],
  pins: readonly BrickNumber[] = [],
): (RepairTask | "stuck")[] {
  const tasks: (RepairTask | "stuck")[] = [];
  for (const same of extentsByChunk(extents)) {
    const staying = ({ holders }: Extent) => holders.filter((brick) => stays(state, brick));
    const isWell = (extent: Extent) =>
      staying(extent).length >= copies && !maySpread(state, extent.holders, copies);
    if (same.every(isWell)) continue;
    const all = new Set([...same.flatMap(staying), ...same.flatMap(({ holders }) => holders)]);
    const merged = { ...same[0]!, holders: [...all].slice(0, holdersMax) };
    const task = planExtent(state, placement, copies, grain, merged);
    if (task !== null) tasks.push(task);
    else if (!maySpread(state, merged.holders, copies))
      tasks.push(planNaming(state, grain, merged));
    else tasks.push(planSpread(state, placement, copies, planNaming(state, grain, merged), pins));
  }
  return tasks;
}

/** Groups a grain's extents by the chunk that they reference. */
export function extentsByChunk(extents: readonly Extent[]): Iterable<readonly Extent[]> {
  const byKey = new Map<string, Extent[]>();
  for (const extent of extents) {
    if (!hasChunk(extent)) continue;
    const name = extent.key.toString("latin1");
    const same = byKey.get(name);
    if (same === undefined) byKey.set(name, [extent]);
    else same.push(extent);
  }
  return byKey.values();
}

/** Plans a repair that only updates the map, because the chunk already has enough copies. */
function planNaming(state: ClusterState, grain: number, extent: Extent): RepairTask {
  const { key, holders } = extent;
  const kept = holders.filter((brick) => stays(state, brick));
  const sources = holders.filter((brick) => isReachable(brickOf(state, brick)));
  const size = { chunkBytes: extent.chunkSectors * sectorBytes, living: sources.length };
  return { key, grain, ...size, kept, sources, targets: [], full: true, lost: false, from: 0 };
}

/** Plans to move copies that share a failure domain into domains that have no copy. */
function planSpread(
  state: ClusterState,
  placement: Placement,
  copies: number,
  task: RepairTask,
  pins: readonly BrickNumber[],
): RepairTask | "stuck" {
  const { key, sources } = task;
  if (sources.length === 0) return "stuck";
  const apart = spreadOverDomains(
    state,
    [],
    inOtherDomains(state, task.kept, placement.order(key)),
  );
  const missing = copies - domainCount(state, task.kept);
  const targets = apart.slice(0, Math.min(missing, domainCount(state, apart)));
  const onPin = task.kept.filter((brick) => pins.includes(brick));
  // The key decides which brick gives up its copy, so that the freed space is spread evenly.
  const ranked = new Set([...placement.order(key), ...sources, ...task.kept]);
  const others = [...ranked].filter((brick) => task.kept.includes(brick) && !onPin.includes(brick));
  const keptCount = Math.max(
    copies - targets.length,
    onPin.length + domainCount(state, task.kept) - domainCount(state, onPin),
  );
  const kept = [...onPin, ...spreadOverDomains(state, onPin, others)].slice(0, keptCount);
  return { ...task, kept, targets };
}

/**
 * Plans the repair of one extent. Returns null if it has enough copies, or "stuck" if it cannot be
 * repaired now. A brick that is down still counts, because its chunks return with it.
 */
export function planExtent(
  state: ClusterState,
  placement: Placement,
  copies: number,
  grain: number,
  extent: Extent,
): RepairTask | "stuck" | null {
  const kept = extent.holders.filter((brick) => stays(state, brick));
  const missing = copies - kept.length;
  if (missing <= 0) return null;
  const sources = extent.holders.filter((brick) => isReachable(brickOf(state, brick)));
  const fresh = placement.order(extent.key).filter((brick) => !extent.holders.includes(brick));
  const targets = spreadOverDomains(state, kept, fresh).slice(0, missing);
  if (targets.length === 0 || sources.length === 0) return "stuck";
  const statuses = extent.holders.map((brick) => brickOf(state, brick)?.status ?? "removed");
  const lost =
    !statuses.includes("draining") || statuses.includes("failed") || statuses.includes("removed");
  const full = targets.length === missing;
  const chunkBytes = extent.chunkSectors * sectorBytes;
  const living = sources.length;
  const from = extent.holders.find((brick) => !stays(state, brick)) ?? 0;
  return { key: extent.key, grain, chunkBytes, living, kept, sources, targets, full, lost, from };
}
