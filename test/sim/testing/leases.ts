import { isReachable } from "../../../brick/cluster/cluster-state.ts";
import type { SimCluster } from "../sim-cluster.ts";

/** Looks every 5 ms, and lists the bricks that hold a lease although they are declared down. */
export function watchLeases(cluster: SimCluster): string[] {
  const stale: string[] = [];
  const check = () => {
    for (const [brick, { control, platform, store }] of cluster.nodes) {
      const known = cluster.state.bricks[brick];
      if (known?.boot !== store.superblock.boot || isReachable(known)) continue;
      const nowMs = platform.clock.nowMs();
      if (control.leaseValid(nowMs)) stale.push(`brick ${brick} at ${nowMs}`);
    }
    cluster.world.after(5, check);
  };
  check();
  return stale;
}
