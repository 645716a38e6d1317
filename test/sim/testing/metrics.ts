import { brickMetrics } from "../../../tools/endisk/server/metrics/brick-metrics.ts";
import { CommandCounters } from "../../../tools/endisk/server/metrics/command-counters.ts";
import type { SimCluster } from "../sim-cluster.ts";

/** The metrics without labels that a scrape of the brick would return. */
export function metricsAt(cluster: SimCluster, brick: number) {
  const node = cluster.nodes.get(brick)!;
  const commands = new CommandCounters(node.store.stages);
  return brickMetrics({ node, commands, wire: () => null, latencies: new Map() }).values();
}
