import { TrafficMeter } from "../../../control/node/traffic.ts";
import { brickMetrics } from "../../../tools/endisk/server/metrics/brick-metrics.ts";
import { CommandCounters } from "../../../tools/endisk/server/metrics/command-counters.ts";
import type { SimCluster } from "../sim-cluster.ts";

/** The metrics without labels that a scrape of the brick would return. */
export function metricsAt(cluster: SimCluster, brick: number) {
  const node = cluster.nodes.get(brick)!;
  const commands = new CommandCounters(node.store.stages);
  const meter = new TrafficMeter();
  return brickMetrics({ node, commands, meter, wire: () => null, latencies: new Map() }).values();
}
