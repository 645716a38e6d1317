import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { parseOption, wholeNumberSchema } from "../../../tools/endisk/command-line/options.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
import { transferCdb } from "../../harness/load/initiator-io.ts";
import type { RealCluster } from "../../harness/real-cluster-io.ts";
import { commandUntilReady, connectToVolume } from "../start-up/write-grains-io.ts";
import { onLargeStore, waitUntilIdle } from "./large-bench.ts";
import { bricks, memoryBudgetOf } from "./large-cluster-io.ts";
import type { SparseVolume } from "./sparse-volume.ts";

const writePauseMs = 20;
const catchUpMsMax = 600_000;
/** The primary of the volume's shards, as the store was built, and a backup replica of some. */
const roles = [
  { role: "backup replica", brick: 2, gateway: 1 },
  { role: "primary", brick: 1, gateway: 2 },
];

/** Each count is the sum of these metrics over all bricks. */
const metrics = {
  transfer: ["endisk_map_transfer_read_records_total"],
  scanned: ["endisk_map_scanned_records_total"],
  marks: ["endisk_gc_marks_total"],
  copied: ["endisk_repair_bytes_total", "endisk_heal_bytes_total", "endisk_rebalance_bytes_total"],
};
type Counts = Record<keyof typeof metrics, number>;

export function addReboot(bench: Command): void {
  const reboot = bench
    .command("reboot")
    .description("Count what the reboot of a brick reads and copies, on a sparsely built store")
    .option("--seconds <N>", "how long the brick is away", "120");
  onLargeStore<{ seconds: string }>(reboot, async (cluster, volume, given) => {
    const awayMs = 1000 * parseOption("--seconds", given.seconds, wholeNumberSchema(1, 3600));
    const rows: Record<string, number>[] = [];
    for (const role of roles) {
      rows.push(await measureReboot(cluster, volume, { ...role, awayMs }));
      process.stderr.write(`${JSON.stringify(rows.at(-1))}\n`);
    }
    const heads = [`of ${volume.grains} map records`, ...roles.map(({ role }) => role)];
    const lines = Object.keys(rows[0]!).map((name) => [name, ...rows.map((row) => row[name]!)]);
    process.stdout.write(`${table(heads, lines)}\n`);
  });
}

async function measureReboot(
  cluster: RealCluster,
  volume: SparseVolume,
  { brick, gateway, awayMs }: { brick: number; gateway: number; awayMs: number },
): Promise<Record<string, number>> {
  await waitUntilIdle(cluster);
  const ledCount = await cluster.metric(brick, "endisk_shards_led");
  // The brick's own counters begin again at 0.
  const others = bricks.filter((other) => other !== brick);
  const before = await countsOf(cluster, others);
  cluster.kill(brick);
  const writtenCount = await writeAtRandom(cluster, volume, { gateway, awayMs });
  const away = await countsOf(cluster, others);
  cluster.restartBrick(brick, ["--memory", `${memoryBudgetOf(volume)}`]);
  await cluster.waitHealthy(brick, catchUpMsMax);
  await cluster.waitFullyReplicated(catchUpMsMax);
  await waitUntilIdle(cluster);
  const after = await countsOf(cluster, bricks);
  const upkeepOf = ({ scanned, transfer }: Counts) => scanned - transfer;
  return {
    "shards that the brick led": ledCount,
    "grains written meanwhile": writtenCount,
    "records read to catch up": after.transfer - before.transfer,
    "records read by upkeep, meanwhile": upkeepOf(away) - upkeepOf(before),
    "records read by upkeep, afterwards": upkeepOf(after) - upkeepOf(away),
    "marks that garbage collection sent": after.marks - before.marks,
    "chunk bytes copied": after.copied - before.copied,
  };
}

/** Overwrites whole grains, because the chunks that they replace cannot be read. */
async function writeAtRandom(
  cluster: RealCluster,
  volume: SparseVolume,
  { gateway, awayMs }: { gateway: number; awayMs: number },
): Promise<number> {
  const untilMs = performance.now() + awayMs;
  const prng = new Prng(gateway);
  const written = new Set<number>();
  const initiator = await connectToVolume(cluster, "disk0", gateway);
  while (performance.now() < untilMs) {
    const grain = prng.between(0, volume.grains - 1);
    const cdb = transferCdb("write", grain * grainBytes, grainBytes);
    await commandUntilReady(initiator, cdb, { write: prng.fill(Buffer.alloc(grainBytes)) });
    written.add(grain);
    await sleep(writePauseMs);
  }
  initiator.destroy();
  return written.size;
}

async function countsOf(cluster: RealCluster, asked: readonly number[]): Promise<Counts> {
  const counts = { transfer: 0, scanned: 0, marks: 0, copied: 0 };
  for (const name of Object.keys(metrics) as (keyof Counts)[]) {
    for (const metric of metrics[name]) {
      for (const brick of asked) counts[name] += await cluster.metric(brick, metric);
    }
  }
  return counts;
}
