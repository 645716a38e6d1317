import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { epochsToWait } from "../../../brick/cluster/epochs.ts";
import { MiB } from "../../../brick/sizes.ts";
import { parseOption, wholeNumberSchema } from "../../../tools/endisk/command-line/options.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
import type { RealCluster } from "../../harness/real-cluster-io.ts";
import { cpuSeconds, peakMemoryBytes, readCalls } from "../jobs/process-cost.ts";
import { onLargeStore } from "./large-bench.ts";
import { bricks, holders, memoryBudgetOf } from "./large-cluster-io.ts";
import type { SparseVolume } from "./sparse-volume.ts";

/** Each poll costs the bricks some milliseconds, which count against the round. */
const pollMs = 1000;

export function addGarbage(bench: Command): void {
  const garbage = bench
    .command("garbage")
    .description("Measure whole rounds of garbage collection on a large, sparsely built store")
    .option("--rounds <N>", "rounds to measure; an epoch that is not measured precedes each", "1");
  onLargeStore(garbage, async (cluster, volume, given: { rounds: string }) => {
    const rounds = parseOption("--rounds", given.rounds, wholeNumberSchema(1, 100));
    for (let round = 0; round < rounds; round += 1) await measureRound(cluster, volume);
  });
}

/**
 * Bricks ask for two epochs, and sweep after the second. This counts all that they do from the
 * start of that epoch to the end of its sweeps. The walks that follow a start end during the first.
 */
async function measureRound(cluster: RealCluster, volume: SparseVolume): Promise<void> {
  const pids = bricks.map((brick) => cluster.pid(brick));
  const sample = () => ({ ms: performance.now(), cpu: cpuSeconds(pids), reads: readCalls(pids) });
  let round = { epoch: await cluster.metric(3, "endisk_gc_epoch"), begun: sample() };
  const sweptMin = round.epoch + epochsToWait;
  await cluster.hurryGarbageCollection();
  for (let before = sample(), sweptCount = 0; sweptCount < holders.length; await sleep(pollMs)) {
    const now = sample();
    const epoch = await cluster.metric(3, "endisk_gc_epoch");
    if (epoch > round.epoch) {
      round = { epoch, begun: before };
      const what = epoch < sweptMin ? "is not measured" : "is measured";
      process.stderr.write(`epoch ${epoch}, after ${Math.round(process.uptime())} s, ${what}\n`);
    }
    before = now;
    const swept = await ofHolders(cluster, "endisk_gc_swept_epoch");
    sweptCount = swept.filter((sweptEpoch) => sweptEpoch >= Math.max(sweptMin, epoch)).length;
  }
  const [{ begun }, ended] = [round, sample()];
  if ((await ofHolders(cluster, "endisk_gc_swept_chunks_total")).some((count) => count > 0)) {
    throw new Error("a brick has dropped chunks that the map names");
  }
  const copies = volume.chunks * holders.length;
  const columns = {
    "stored chunks": copies,
    seconds: ((ended.ms - begun.ms) / 1000).toFixed(1),
    "CPU us a chunk": (((ended.cpu - begun.cpu) * 1e6) / copies).toFixed(1),
    "reads a chunk": ((ended.reads - begun.reads) / copies).toFixed(3),
    "peak memory, MiB": pids.map((pid) => Math.round(peakMemoryBytes(pid) / MiB)).join("; "),
    "budget, MiB": memoryBudgetOf(volume) / MiB,
  };
  process.stdout.write(`${table(Object.keys(columns), [Object.values(columns)])}\n`);
}

function ofHolders(cluster: RealCluster, metric: string): Promise<number[]> {
  return Promise.all(holders.map((brick) => cluster.metric(brick, metric)));
}
