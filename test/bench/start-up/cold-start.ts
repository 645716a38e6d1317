import type { Command } from "commander";
import { grainsPerShardRun } from "../../../brick/cluster/cluster-state.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { parseOption, wholeNumberSchema } from "../../../tools/endisk/command-line/options.ts";
import { transferCdb } from "../../harness/load/initiator-io.ts";
import { RealCluster } from "../../harness/real-cluster-io.ts";
import {
  commandUntilReady,
  connectToVolume,
  forEachGrain,
  writeGrains,
  writtenBytes,
} from "./write-grains-io.ts";

/** A cluster whose bricks were all killed at once must serve every shard again within this time. */
const servingSecondsMax = 30;
/** The first pass reads at least this many grains, so that its reads run concurrently. */
const sampledGrainsMin = 32;

const exitHelp = `
Exit code 1: reads took longer than ${servingSecondsMax} s, or data was lost.`;

export function addColdStart(bench: Command): void {
  bench
    .command("cold-start")
    .description("Kill all bricks of a cluster, and time until every map shard answers reads again")
    .option("--grains <N>", "number of grains to write first, 4 KiB in each", "100000")
    .option("--bricks <N>", "number of bricks", "3")
    .addHelpText("after", exitHelp)
    .action(async (given: Record<string, string>) => {
      const grains = parseOption("--grains", given.grains, wholeNumberSchema(1, 10_000_000));
      const bricks = parseOption("--bricks", given.bricks, wholeNumberSchema(2, 9));
      const servingSeconds = await coldStart(grains, bricks);
      process.exitCode = servingSeconds <= servingSecondsMax ? 0 : 1;
    });
}

/** Returns the seconds from the kill until every shard has answered a read. */
async function coldStart(grains: number, bricks: number): Promise<number> {
  const sizeMiB = Math.ceil((grains * grainBytes) / MiB);
  const cluster = new RealCluster({ bricks, capacity: "16GiB", volumes: [`disk0:${sizeMiB}MiB`] });
  try {
    await cluster.start();
    const writer = await connectToVolume(cluster);
    const writeStartMs = performance.now();
    await writeGrains(writer, grains, contentOf);
    const writeSeconds = secondsSince(writeStartMs);
    progress(`${grains} grains written in ${writeSeconds.toFixed(1)} s`);
    writer.destroy();

    await cluster.killAll(Array.from({ length: bricks }, (_, at) => at + 1));
    const killedMs = performance.now();
    await cluster.start();
    const readySeconds = secondsSince(killedMs);
    progress(`initiators can log in after ${readySeconds.toFixed(1)} s`);

    const reader = await connectToVolume(cluster);
    let busy = 0;
    const verifyGrain = async (grain: number) => {
      const cdb = transferCdb("read", grain * grainBytes, writtenBytes);
      const reply = await commandUntilReady(reader, cdb, { readBytes: writtenBytes });
      busy += reply.busyCount;
      if (!reply.data.equals(contentOf(grain))) throw new Error(`grain ${grain} has other data`);
    };
    const step = Math.min(grainsPerShardRun, Math.ceil(grains / sampledGrainsMin));
    await forEachGrain(grains, step, verifyGrain);
    const servedSeconds = secondsSince(killedMs);
    progress(`every shard has answered after ${servedSeconds.toFixed(1)} s`);
    await forEachGrain(grains, 1, verifyGrain);
    const verifiedSeconds = secondsSince(killedMs);
    reader.destroy();
    const times = { writeSeconds, readySeconds, servedSeconds, verifiedSeconds };
    process.stdout.write(`${JSON.stringify({ grains, bricks, ...times, busy })}\n`);
    return servedSeconds;
  } finally {
    await cluster.dispose();
  }
}

/** The test data for a grain: its number, repeated. */
function contentOf(grain: number): Buffer {
  const content = Buffer.alloc(writtenBytes);
  for (let at = 0; at < writtenBytes; at += 8) content.writeBigUInt64BE(BigInt(grain + 1), at);
  return content;
}

function secondsSince(startMs: number): number {
  return (performance.now() - startMs) / 1000;
}

function progress(line: string): void {
  process.stderr.write(`${line}\n`);
}
