import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { GiB } from "../../../brick/sizes.ts";
import { parseOption, sizeSchema } from "../../../tools/endisk/command-line/options.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
import { RealCluster } from "../../harness/real-cluster-io.ts";
import { fillStore } from "./filled-store-io.ts";
import { connectToVolume, writeGrains, writtenBytes } from "./write-grains-io.ts";

/** Grains written just before the brick is killed, which leaves about 130 MiB of log to replay. */
const tailGrains = 28_000;
const servingMsMax = 120_000;
/** A brick that stores 100 GiB must serve again within this time. */
const goalMs = 10_000;
const pollMs = 5;

interface StartTimes {
  /** Time until its API answers: the store is open and the log replayed. */
  openMs: number;
  /** Time until it serves initiators: it is the Raft leader and the primary of all shards. */
  servesMs: number;
}

export function addStartUp(bench: Command): void {
  bench
    .command("start-up")
    .description("Kill a brick, and time its next start: empty, and with a full store")
    .option("--stored <SIZE>", "data in the full store, in chunks of 64 KiB", "100GiB")
    .addHelpText("after", `\nExit code 1: the full store took longer than ${goalMs / 1000} s.`)
    .action(async (given: Record<string, string>) => {
      const bytes = parseOption("--stored", given.stored, sizeSchema);
      process.exitCode = (await measureStarts(bytes)) <= goalMs ? 0 : 1;
    });
}

/** Returns the milliseconds until a brick with a full store serves again after a crash. */
async function measureStarts(bytes: number): Promise<number> {
  const capacity = `${Math.ceil(bytes / GiB) + 32}GiB`;
  const cluster = new RealCluster({ bricks: 1, capacity, restart: false });
  try {
    await cluster.start();
    const empty = await crashAndStart(cluster);
    await cluster.stop();
    const chunkCount = await fillStore(join(cluster.brickFolder(1), "store"), bytes);
    process.stderr.write(`${chunkCount} chunks, ${sizeText(bytes)}, added to the index\n`);
    const clean = await timeStart(cluster);
    const crashed = await crashAndStart(cluster);
    const rows = [
      ["empty, crashed", empty],
      [`${sizeText(bytes)}, stopped cleanly`, clean],
      [`${sizeText(bytes)}, crashed`, crashed],
    ] as const;
    const cells = rows.map(([brick, { openMs, servesMs }]) => {
      return [brick, Math.round(openMs), Math.round(servesMs)];
    });
    process.stdout.write(`${table(["brick", "store open, ms", "serves, ms"], cells)}\n`);
    return crashed.servesMs;
  } finally {
    await cluster.dispose();
  }
}

/** Writes past the last checkpoint, kills the brick, and times its restart. */
async function crashAndStart(cluster: RealCluster): Promise<StartTimes> {
  const initiator = await connectToVolume(cluster);
  await writeGrains(initiator, tailGrains, uniqueContent);
  initiator.destroy();
  await cluster.killAll([1]);
  await cluster.waitGone(1);
  return timeStart(cluster);
}

/** Test data that differs between grains and between runs, so that nothing is deduplicated. */
function uniqueContent(grain: number): Buffer {
  const content = Buffer.alloc(writtenBytes);
  content.writeUInt32LE(grain + 1, 0);
  content.writeDoubleLE(performance.now(), 8);
  return content;
}

async function timeStart(cluster: RealCluster): Promise<StartTimes> {
  const startMs = performance.now();
  cluster.restartBrick(1);
  let openMs: number | null = null;
  for (;;) {
    const status = await cluster.healthStatus(1);
    const elapsedMs = performance.now() - startMs;
    if (status !== null) openMs ??= elapsedMs;
    if (status === 200) return { openMs: openMs!, servesMs: elapsedMs };
    if (elapsedMs > servingMsMax) {
      throw new Error(`the brick does not serve: ${cluster.lines.at(-1)}`);
    }
    await sleep(pollMs);
  }
}
