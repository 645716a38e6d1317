import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { RealCluster, type RealClusterOptions } from "../../harness/real-cluster-io.ts";
import { killTools } from "../../harness/run-tool-io.ts";
import { type ClusterPlan, clusterOptions, clusterTarget } from "./cluster-target.ts";
import type { Peer } from "./peers.ts";
import type { Target } from "./target.ts";

/**
 * The one target that the bench runs at a time, since the background work of one would slow down
 * the next. Each start stops the target before it, and so does a signal to the bench.
 */
export class RunningTarget {
  /** A temporary folder, which `close` removes. */
  readonly folder = mkdtempSync(join(tmpdir(), "endisk-bench-"));
  #running: Pick<Peer, "stop"> | null = null;

  constructor() {
    for (const signal of ["SIGINT", "SIGTERM"] as const) {
      process.once(signal, () => void this.close().finally(() => process.exit(1)));
    }
  }

  async startEnd(plan: ClusterPlan, changed: RealClusterOptions = {}): Promise<Target> {
    await this.stop();
    const cluster = new RealCluster({ ...clusterOptions(plan), ...changed });
    this.#running = { stop: () => cluster.dispose() };
    await cluster.start();
    return clusterTarget(cluster, plan);
  }

  async startPeer(start: (folder: string) => Promise<Peer>): Promise<Target> {
    await this.stop();
    const peer = await start(join(this.folder, "peer"));
    this.#running = peer;
    return peer;
  }

  async stop(): Promise<void> {
    await this.#running?.stop();
    this.#running = null;
    rmSync(join(this.folder, "peer"), { recursive: true, force: true });
  }

  async close(): Promise<void> {
    killTools();
    await this.stop();
    rmSync(this.folder, { recursive: true, force: true });
  }
}
