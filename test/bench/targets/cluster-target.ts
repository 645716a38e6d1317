import type { RealCluster, RealClusterOptions } from "../../harness/real-cluster-io.ts";
import { Samples } from "./prometheus.ts";
import type { Target } from "./target.ts";

/** Options of the cluster that the bench starts. */
export interface ClusterPlan {
  bricks: number;
  sessions: number;
  volumes: number;
  capacity: string;
  /** The memory budget of each brick, in bytes. */
  memory: number | null;
  /** Whether traffic between bricks is encrypted. Null uses the default of `endisk up`. */
  peerEncryption: "on" | "off" | null;
  /** Folder for CPU profiles of the bricks, or null. */
  profile: string | null;
}

export function clusterOptions(plan: ClusterPlan): RealClusterOptions {
  const { bricks, capacity, memory, peerEncryption, profile } = plan;
  return {
    bricks,
    capacity,
    volumes: volumeNames(plan).map((name) => `${name}:1TiB`),
    ...(memory !== null && { memory: `${memory}B` }),
    ...(peerEncryption !== null && { peerEncryption }),
    ...(profile !== null && {
      environment: { NODE_OPTIONS: `--cpu-prof --cpu-prof-dir=${profile}` },
    }),
  };
}

export function volumeNames({ volumes }: Pick<ClusterPlan, "volumes">): string[] {
  return Array.from({ length: volumes }, (_, volume) => volumeName(volume));
}

export function volumeName(volume: number): string {
  return `disk${volume}`;
}

export function clusterTarget(cluster: RealCluster, plan: ClusterPlan): Target {
  const bricks = Array.from({ length: plan.bricks }, (_, at) => at + 1);
  return {
    name: "END",
    // A volume's gateway is the first brick to get I/O for it, so this spreads the gateways.
    urls: sessionUrls(plan, (volume) =>
      cluster.url((volume % plan.bricks) + 1, volumeName(volume)),
    ),
    pids: () => bricks.map((number) => cluster.pid(number)),
    gatewayPids: () => bricks.slice(0, plan.volumes).map((number) => cluster.pid(number)),
    scrape: () =>
      Promise.all(bricks.map(async (number) => new Samples(await cluster.metricsText(number)))),
  };
}

/** The URL of each session. Sessions are assigned to the volumes round-robin. */
export function sessionUrls(plan: ClusterPlan, urlOf: (volume: number) => string): string[] {
  return Array.from({ length: plan.sessions }, (_, session) => urlOf(session % plan.volumes));
}
