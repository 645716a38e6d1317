import { Branches } from "../../../brick/cluster/branches.ts";
import { readPartOf } from "../../../brick/map/replica/needed-records.ts";
import { isLeadConfirmed } from "../../../brick/map/replica/upkeep-changes.ts";
import { hasChunk } from "../../../brick/map/table/grain.ts";
import { partsOf } from "../../../brick/map/table/stored-parts.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { codeCounts } from "../../../control/node/brick-stats.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { ledRecords } from "./copies.ts";

/** Every extent with a chunk that a volume, snapshot or clone reads, as the primaries have it. */
export function* readExtents(cluster: SimCluster) {
  const state = cluster.anyNode()?.control.state();
  if (state === undefined) return;
  const branches = new Branches();
  for (const { replica, entry } of ledRecords(cluster)) {
    // A deposed primary still names chunks that its successor has let go.
    if (replica.view!.view < (state.shards[replica.shard]?.view ?? 0)) continue;
    if (!isLeadConfirmed(replica)) continue;
    const { extents = [] } = readPartOf(replica, branches, state, entry) ?? {};
    for (const extent of extents.filter(hasChunk)) yield { ...entry, replica, extent };
  }
}

/**
 * Describes an extent that has two fragments on one brick, or names a fragment that its running
 * holder lacks. A brick is not to blame for what its disk has lost. Null if there is none.
 */
export function misplacedFragment(
  cluster: SimCluster,
  isHarmed: (brick: BrickNumber) => boolean = () => false,
): string | null {
  for (const { branch, grain, extent } of readExtents(cluster)) {
    if (extent.dataFragments === undefined) continue;
    const parts = partsOf(extent).map(({ key, holders }) => ({ key, brick: holders[0]! }));
    const lacking = parts.find(
      ({ key, brick }) =>
        cluster.nodes.get(brick)?.store.chunks.has(key) === false && !isHarmed(brick),
    );
    const isApart = new Set(parts.map(({ brick }) => brick)).size === parts.length;
    if (isApart && lacking === undefined) continue;
    const what = `${extent.key.toString("hex", 0, 6)} of branch ${branch} grain ${grain}`;
    const wrong = lacking ? `brick ${lacking.brick} lacks its fragment` : "a brick has two";
    return `${what} has its fragments on ${extent.holders}: ${wrong}`;
  }
  return null;
}

/** What the bricks report of coding, summed as for an operator. */
export function reportedCounts(cluster: SimCluster) {
  const reports = [...cluster.nodes].map(
    ([brick, { coder }]) => [brick, { coding: coder.progress() }] as const,
  );
  return codeCounts(cluster.anyNode()!.control.state(), new Map(reports));
}

/** Whether the bricks report that no cold data have the wrong form, as `--wait` asks them. */
export function isCodingDone(cluster: SimCluster): boolean {
  const { branches, isComplete } = reportedCounts(cluster);
  return isComplete && [...branches.values()].every(({ dueBytes }) => dueBytes === 0);
}
