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
  /** Copies that can be read now. The fewer there are, the more urgent it is. */
  readonly living: number;
  /** Holders that stay. */
  readonly kept: readonly BrickNumber[];
  /** Bricks that have it, the best first. */
  readonly sources: readonly BrickNumber[];
  /** Bricks that are to get a copy. */
  readonly targets: readonly BrickNumber[];
  /**
   * With the targets there are enough copies. Otherwise the rest waits for more bricks with space.
   */
  readonly full: boolean;
  /** A copy was lost or never made; false: it only moves, as from a draining brick. */
  readonly lost: boolean;
  /** The leaving brick whose copy is replaced; 0: none, the copy was never made. */
  readonly from: BrickNumber;
}

/** Whether copies on the brick count: it is neither draining nor gone for good. */
function stays(state: ClusterState, number: BrickNumber): boolean {
  const status = brickOf(state, number)?.status;
  return status === "up" || status === "down" || status === "joining";
}

/**
 * What copies may be missing for, as text: bricks that drain or are lost, and volumes that want
 * more copies than before. "": nothing. When it changes, repair walks begin again.
 */
export function repairCause(state: ClusterState): string {
  const leaving = Object.values(state.bricks)
    .filter((brick) => !stays(state, brick.number))
    .map((brick) => `${brick.number}${brick.status}`);
  const widened = widenedVolumes(state).map(({ branch, copies }) => `${branch}x${copies}`);
  return [...leaving, ...widened].join(",");
}

/**
 * A text that changes when copies may have to move to another failure domain; repair walks then
 * begin again. It lists the bricks of each domain and, if only few domains take copies, those.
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

/** Whether these holders share a failure domain, and a brick in another one could take a copy. */
export function maySpread(
  state: ClusterState,
  holders: readonly BrickNumber[],
  copies: number,
): boolean {
  if (!domainsOf(state).isShared) return false;
  const staying = holders.filter((brick) => stays(state, brick));
  if (!areTogether(state, staying, copies)) return false;
  const open = Object.values(state.bricks).flatMap((one) => (takesNew(one) ? one.number : []));
  return inOtherDomains(state, staying, open).length > 0;
}

/** Whether copies on the brick no longer count. */
export function leaves(state: ClusterState, number: BrickNumber): boolean {
  return !stays(state, number);
}

/**
 * A task for each chunk of the grain for which some extent names too few bricks, or bricks in too
 * few failure domains. `pins` keep their copies in any case. Extents of one chunk may name
 * different bricks, because copying sectors copies the holders as they are. The union of these
 * bricks counts, and repair then names the same bricks in all extents.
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

/** The extents of a grain that name the same chunk are together. */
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

/** The extents together name enough copies. Nothing is copied; only the map changes. */
function planNaming(state: ClusterState, grain: number, extent: Extent): RepairTask {
  const { key, holders } = extent;
  const kept = holders.filter((brick) => stays(state, brick));
  const sources = holders.filter((brick) => isReachable(brickOf(state, brick)));
  const size = { chunkBytes: extent.chunkSectors * sectorBytes, living: sources.length };
  return { key, grain, ...size, kept, sources, targets: [], full: true, lost: false, from: 0 };
}

/** Moves copies that share a failure domain with another one to domains that have none. */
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
  // The key decides who gives a copy up, so that all bricks of the domain get space back.
  const ranked = new Set([...placement.order(key), ...sources, ...task.kept]);
  const others = [...ranked].filter((one) => task.kept.includes(one) && !onPin.includes(one));
  const keptCount = Math.max(
    copies - targets.length,
    onPin.length + domainCount(state, task.kept) - domainCount(state, onPin),
  );
  const kept = [...onPin, ...spreadOverDomains(state, onPin, others)].slice(0, keptCount);
  return { ...task, kept, targets };
}

/**
 * The repair of one extent; null: it has its copies; "stuck": it lacks some, but nothing can be
 * done now. A brick that is down still counts, because its chunks come back with it.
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
