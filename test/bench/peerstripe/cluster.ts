import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";

/** A minimal cluster state for END's placement. Node n becomes brick n + 1; sizes are in MB. */
export function clusterOf(
  nodes: readonly number[],
  freeMb: readonly number[] = nodes,
  isLost: (node: number) => boolean = () => false,
): ClusterState {
  const bricks = nodes.map((mb, node) => {
    const status = isLost(node) ? "failed" : "up";
    const flags = { status, reachable: status === "up", spare: false, full: false, domain: "" };
    const [capacityBytes, usedBytes] = [mb * 1e6, (mb - freeMb[node]!) * 1e6];
    return [node + 1, { ...flags, number: node + 1, capacityBytes, usedBytes }];
  });
  return { bricks: Object.fromEntries(bricks) } as ClusterState;
}
