import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { parseOption, wholeNumberSchema } from "../../../tools/endisk/command-line/options.ts";
import type { RealCluster } from "../../harness/real-cluster-io.ts";
import { cpuSeconds } from "../jobs/process-cost.ts";
import { bricks, largeCluster } from "./large-cluster-io.ts";
import { SparseVolume } from "./sparse-volume.ts";

/** Bricks that together use less than this share of a core have ended their walks. */
const idleCores = 0.12;
const idleMs = 3000;

/** Gives the command the options of a large store, and runs `measure` on its started cluster. */
export function onLargeStore<Given>(
  command: Command,
  measure: (cluster: RealCluster, volume: SparseVolume, given: Given) => Promise<void>,
): void {
  command
    .option("--grains <BITS>", "the volume has 2^BITS grains; 24 is 1 TiB", "21")
    .option("--small", "16 chunks of 4 KiB in each grain, instead of one of 64 KiB")
    .option("--keep <DIR>", "keep the built store there, or copy it from there if it is kept")
    .action(async (given: Given & { grains: string; small?: true; keep?: string }) => {
      const bits = parseOption("--grains", given.grains, wholeNumberSchema(12, 26));
      const volume = new SparseVolume(2 ** bits, given.small ? 16 : 1);
      const cluster = await largeCluster(volume, given.keep);
      try {
        await cluster.start();
        await cluster.callApi("POST /v1/settings", { backgroundPercent: 80 });
        await measure(cluster, volume, given);
      } finally {
        await cluster.dispose();
      }
    });
}

/** On a busy machine a brick gets little CPU even while it walks, so its count must rest, too. */
export async function waitUntilIdle(cluster: RealCluster): Promise<void> {
  const pids = bricks.map((brick) => cluster.pid(brick));
  const scannedBy = (brick: number) => cluster.metric(brick, "endisk_map_scanned_records_total");
  const scanned = async () => (await Promise.all(bricks.map(scannedBy))).join();
  for (;;) {
    const before = { scanned: await scanned(), cpu: cpuSeconds(pids) };
    await sleep(idleMs);
    const isCalm = cpuSeconds(pids) - before.cpu < (idleCores * idleMs) / 1000;
    if (isCalm && (await scanned()) === before.scanned) return;
  }
}
