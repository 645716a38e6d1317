import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { MiB } from "../../../brick/sizes.ts";
import { parseOption, wholeNumberSchema } from "../../endisk/command-line/options.ts";
import { table } from "../../endisk/command-line/table.ts";
import type { RealCluster } from "../../harness/real-cluster-io.ts";
import { cpuSeconds, memoryBytes, readCalls } from "../jobs/process-cost.ts";
import { buildLargeCluster, holders } from "./large-cluster-io.ts";
import { SparseVolume } from "./sparse-volume.ts";

const bricks = [1, 2, 3];
const pollMs = 250;
/** Bricks that use less than this share of a core have ended the walks that follow a start. */
const idleCores = 0.12;

export function addGarbage(bench: Command): void {
  bench
    .command("garbage")
    .description("Measure a whole round of garbage collection on a large, sparsely built store")
    .option("--grains <BITS>", "the volume has 2^BITS grains; 24 is 1 TiB", "21")
    .option("--small", "16 chunks of 4 KiB in each grain, instead of one of 64 KiB")
    .action(async (given: { grains: string; small?: true }) => {
      const bits = parseOption("--grains", given.grains, wholeNumberSchema(12, 26));
      const volume = new SparseVolume(2 ** bits, given.small ? 16 : 1);
      const cluster = await buildLargeCluster(volume);
      try {
        process.stderr.write(`built after ${Math.round(process.uptime())} s\n`);
        await cluster.start();
        await measureRound(cluster, volume.chunks * holders.length);
      } finally {
        await cluster.dispose();
      }
    });
}

/** Counts all that the bricks do from the start of an epoch to the end of its sweeps. */
async function measureRound(cluster: RealCluster, copies: number): Promise<void> {
  await cluster.callApi("POST /v1/settings", { backgroundPercent: 80 });
  const pids = bricks.map((brick) => cluster.pid(brick));
  const sample = () => ({ ms: performance.now(), cpu: cpuSeconds(pids), reads: readCalls(pids) });
  for (let before = sample(); ; before = sample()) {
    await sleep(3000);
    if (sample().cpu - before.cpu < 3 * idleCores) break;
  }
  // Destroying a volume starts two epochs at once. The second one is measured.
  const epoch = (await cluster.metric(3, "endisk_gc_epoch")) + 2;
  await cluster.endisk("volume", "create", "passing", "--size", `${MiB}`);
  await cluster.endisk("volume", "delete", "passing", "--now");
  let begun = sample();
  for (let next = begun; (await cluster.metric(3, "endisk_gc_epoch")) < epoch; next = sample()) {
    begun = next;
    await sleep(pollMs);
  }
  let memoryBytesMax = 0;
  for (const brick of holders) {
    while ((await cluster.metric(brick, "endisk_gc_swept_epoch")) < epoch) {
      memoryBytesMax = Math.max(memoryBytesMax, ...pids.map((pid) => memoryBytes([pid])));
      await sleep(pollMs);
    }
  }
  const ended = sample();
  for (const brick of holders) {
    const swept = await cluster.metric(brick, "endisk_gc_swept_chunks_total");
    if (swept > 0) throw new Error(`brick ${brick} has dropped ${swept} chunks that the map names`);
  }
  const row = [
    copies,
    ((ended.ms - begun.ms) / 1000).toFixed(1),
    (((ended.cpu - begun.cpu) * 1e6) / copies).toFixed(1),
    ((ended.reads - begun.reads) / copies).toFixed(3),
    Math.round(memoryBytesMax / MiB),
  ];
  const heads = ["stored chunks", "seconds", "CPU us a chunk", "reads a chunk", "memory, MiB"];
  process.stdout.write(`${table(heads, [row])}\n`);
}
