import { codedBytesMin } from "../../chunk/fragment.ts";
import type { ColdForm } from "../../cluster/branches.ts";
import {
  type BrickRecord,
  brickOf,
  type ClusterState,
  isReachable,
  keptVolumes,
} from "../../cluster/cluster-state.ts";
import { isLasting, stays } from "../../cluster/placement/placement.ts";
import {
  copiesFor,
  isWriteUnsafe,
  needsDrainingCopy,
  type RecordRedundancy,
} from "../../cluster/placement/redundancy.ts";
import { mayRepairOn } from "../../cluster/space/background.ts";
import { mayTake } from "../../cluster/space/brick-space.ts";
import { codeObstacle } from "../../cluster/volume-codes.ts";
import type { Extent } from "../../map/table/grain.ts";
import { copyBytesOf, partBytesOf } from "../../map/table/stored-parts.ts";
import type { BrickNumber } from "../../sizes.ts";
import { lacksFragments, planFragmentRepairs } from "./fragment-plan.ts";
import { planRepairs, type RepairTask } from "./repair-plan.ts";

/**
 * A *repair* gives a chunk back the redundancy that it had. A *raise* adds what an operator has
 * asked for since. No data are at risk while that waits, so it comes after all repairs, and holds
 * up no drain when it is deferred. Both leave hosts their space (cluster/space/background.ts).
 * Tenants can ask for raises at any time. So these have walks of their own, and never void what
 * repair knows, on which `/ready` and `brick can-stop` depend.
 */

/** A fingerprint of the raises that are not complete. Empty if there are none. */
export function raiseCause(state: ClusterState): string {
  return keptVolumes(state)
    .filter(({ copiesMade }) => copiesMade !== undefined)
    .map(({ branch, copies }) => `${branch}x${copies}`)
    .join();
}

/** Whether a reader of the record waits for more copies or parity. */
export function isBeingRaised(wanted: RecordRedundancy): boolean {
  return wanted.copiesMade < wanted.copies || wanted.coded.copiesMade < wanted.coded.copies;
}

/** Work that has to wait. A chunk that lacks a copy meanwhile is also `"stuck"`. */
export interface DeferredTask {
  /** The bytes that no brick can take. 0 if the chunk is left to the coder or to repair. */
  readonly blockedBytes: number;
}

/**
 * Whether the chunk gets its further redundancy from the rewrite into another k. A copy or a parity
 * fragment made before that would only be garbage, and could take the space that the rewrite needs.
 */
export function isRaisedByCoder(
  state: ClusterState,
  wanted: RecordRedundancy,
  { dataFragments }: ColdForm,
  extent: Extent,
): boolean {
  const { copies, copiesMade } = copiesFor(wanted, extent);
  if (copiesMade === copies || extent.dataFragments === dataFragments) return false;
  const code = { copies: wanted.coded.copies, dataFragments };
  return copyBytesOf(extent) >= codedBytesMin && codeObstacle(state, code) === null;
}

/**
 * Whether a coded chunk without a task could be spread if more bricks were up or had space. It must
 * be retried, because `spreadCause` counts only the failure domains that copies need.
 */
function awaitsDomain(state: ClusterState, copies: number, extent: Extent): boolean {
  const { dataFragments } = extent;
  if (dataFragments === undefined || !lacksFragments(state, copies, extent)) return false;
  return codeObstacle(state, { copies, dataFragments }) === null;
}

/** Whether the chunk can be read, and a brick without it has no space for repairs. */
function mayLackSpace(state: ClusterState, { holders }: Extent): boolean {
  const isClosed = (brick: BrickRecord) =>
    isLasting(brick) &&
    !holders.includes(brick.number) &&
    (brick.full || !mayTake(brick, "repair"));
  return (
    holders.some((brick) => isReachable(brickOf(state, brick))) &&
    Object.values(state.bricks).some(isClosed)
  );
}

type Planned = RepairTask | DeferredTask | "stuck";

/** Plans the repair or the raise of the chunk that all these extents name. */
export function planRedundancy(
  work: "repair" | "raise",
  state: ClusterState,
  wanted: RecordRedundancy,
  { grain, extents }: { grain: number; extents: readonly Extent[] },
  isLeftToCoder: (extent: Extent) => boolean,
): Planned[] {
  const extent = extents.reduce((a, b) => (b.holders.length < a.holders.length ? b : a));
  const plan = (copies: number, hasSpace?: (brick: BrickNumber) => boolean) =>
    extent.dataFragments === undefined
      ? planRepairs(state, { ...wanted, copies }, grain, extents, hasSpace)
      : planFragmentRepairs(state, { ...wanted, copies }, grain, extent, hasSpace);
  const { copies, copiesMade } = copiesFor(wanted, extent);
  const repairs = plan(copiesMade, (brick) => mayRepairOn(state, brick, extent.holders));
  if (work === "repair") {
    const blocked = { blockedBytes: partBytesOf(extent) };
    if (repairs.length === 0) return awaitsDomain(state, copiesMade, extent) ? [blocked] : [];
    if (!repairs.includes("stuck") || !mayLackSpace(state, extent)) return repairs;
    // Copies that only wait to leave a crowded failure domain keep no rebuild from ending.
    const isWhole =
      extent.dataFragments === undefined &&
      extent.holders.filter((brick) => stays(state, brick)).length >= copiesMade &&
      !needsDrainingCopy(state, extent.holders, copiesMade);
    if (isWhole) return [blocked];
    return repairs.flatMap<Planned>((task) => (task === "stuck" ? [task, blocked] : [task]));
  }
  if (copiesMade === copies || repairs.some((task) => task !== "stuck")) {
    return repairs.map(() => ({ blockedBytes: 0 }));
  }
  if (isLeftToCoder(extent)) return [{ blockedBytes: 0 }];
  // Each fragment has a task of its own, while one task makes all copies.
  const blockedBytes = partBytesOf(extent) * (extent.dataFragments ? 1 : copies - copiesMade);
  const isUnsafe = ({ kept, targets }: RepairTask) =>
    extent.dataFragments === undefined && isWriteUnsafe(state, [...kept, ...targets], copies);
  return plan(copies, (brick) => mayTake(brickOf(state, brick), "background")).map((task) =>
    task === "stuck" || isUnsafe(task) ? { blockedBytes } : task,
  );
}
