import { randomFillSync, randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { parseOption, wholeNumberSchema } from "../../endisk/command-line/options.ts";
import { table } from "../../endisk/command-line/table.ts";
import { type Initiator, transferCdb } from "../../harness/load/initiator-io.ts";
import { RealCluster } from "../../harness/real-cluster-io.ts";
import { cpuSeconds } from "../jobs/process-cost.ts";
import { commandUntilReady, connectToVolume } from "../start-up/write-grains-io.ts";

/** Measures what the code 4+2 costs and saves, beside three copies on the same bricks. */

const bricks = [1, 2, 3, 4, 5, 6];
const depth = 8;
const largeBytes = 256 * KiB;
const smallBytes = 4 * KiB;
const smallReadsPerMiB = 32;
const pollMs = 200;
const waitMsMax = 3_600_000;

/** Sends the `at`-th command of a load. */
type Load = (initiator: Initiator, at: number) => Promise<unknown>;

export function addCodedVolume(bench: Command): void {
  bench
    .command("coded-volume")
    .description("Measure the space and CPU time of a volume in 4+2, beside one in three copies")
    .option("--mebibytes <N>", "data in each volume; the caches must not hold them", "512")
    .option("--turns <N>", "paired turns of each load", "4")
    .action(async (given: Record<string, string>) => {
      const mebibytes = parseOption("--mebibytes", given.mebibytes, wholeNumberSchema(1, 65_536));
      const turns = parseOption("--turns", given.turns, wholeNumberSchema(1, 100));
      const cluster = new RealCluster({
        ...{ bricks: bricks.length, restart: false, capacity: `${2048 + 4 * mebibytes}MiB` },
        volumes: ["copies:1TiB", "coded:1TiB"],
      });
      try {
        await cluster.start();
        const rows = await measure(cluster, mebibytes * MiB, turns);
        process.stdout.write(`${table(["what", "three copies", "4+2", "ratio"], rows)}\n`);
      } finally {
        await cluster.dispose();
      }
    });
}

async function measure(cluster: RealCluster, sizeBytes: number, turns: number) {
  await cluster.callApi("POST /v1/volumes/{name}/set", { name: "copies", copies: 3 });
  await cluster.callApi("POST /v1/volumes/{name}/set", { name: "coded", code: "4+2" });
  await cluster.waitFullyReplicated();
  const pair = [await connectToVolume(cluster, "copies"), await connectToVolume(cluster, "coded")];
  const rows: string[][] = [];
  let pids = bricks.map((brick) => cluster.pid(brick));

  /** Adds a row with the CPU time of all bricks for each command. The volumes take turns. */
  const compare = async (what: string, count: number, load: Load) => {
    const seconds = [0, 0];
    for (let turn = 0; turn < turns; turn += 1) {
      const [first, end] = [turn, turn + 1].map((at) => Math.floor((count * at) / turns));
      for (const side of turn % 2 === 0 ? [0, 1] : [1, 0]) {
        let next = first!;
        const work = async () => {
          while (next < end!) await load(pair[side]!, next++);
        };
        const before = cpuSeconds(pids);
        await Promise.all(Array.from({ length: depth }, work));
        seconds[side]! += cpuSeconds(pids) - before;
      }
    }
    const each = seconds.map((sum) => ((1e6 * sum) / count).toFixed(0));
    rows.push([`${what}, µs of CPU`, ...each, (seconds[1]! / seconds[0]!).toFixed(2)]);
  };
  const readOf = (initiator: Initiator, atBytes: number, readBytes: number) =>
    commandUntilReady(initiator, transferCdb("read", atBytes, readBytes), { readBytes });
  const inOrder: Load = (initiator, at) => readOf(initiator, at * largeBytes, largeBytes);
  const largeCount = sizeBytes / largeBytes;

  await compare("write of 256 KiB", largeCount, (initiator, at) => {
    const write = randomFillSync(Buffer.allocUnsafe(largeBytes));
    return commandUntilReady(initiator, transferCdb("write", at * largeBytes, largeBytes), {
      write,
    });
  });
  rows.push(...(await codeNow(cluster, sizeBytes)));
  await compare("sequential read of 256 KiB", largeCount, inOrder);
  await compare("random read of 4 KiB", (smallReadsPerMiB * sizeBytes) / MiB, (initiator) =>
    readOf(initiator, randomInt(sizeBytes / smallBytes) * smallBytes, smallBytes),
  );
  cluster.kill(bricks.at(-1)!);
  pids = pids.slice(0, -1);
  const isDown = async () => (await cluster.status()).bricks.at(-1)!.status === "down";
  while (!(await isDown())) await sleep(pollMs);
  await compare("sequential read, one brick down", largeCount, inOrder);
  for (const initiator of pair) initiator.destroy();
  return rows;
}

/** Has the volume coded. Returns the rows for its speed, and for the space that the map names. */
async function codeNow(cluster: RealCluster, sizeBytes: number): Promise<string[][]> {
  const name = "coded";
  const startMs = performance.now();
  let { coding } = await cluster.callApi("POST /v1/volumes/{name}/set", { name, now: true });
  while (!coding?.counted || coding.codedBytes < sizeBytes) {
    if (performance.now() - startMs > waitMsMax) throw new Error("coding takes over an hour");
    await sleep(pollMs);
    ({ coding } = await cluster.callApi("GET /v1/volumes/{name}", { name }));
  }
  const speed = sizeBytes / MiB / ((performance.now() - startMs) / 1000);
  const times = coding.storedBytes / sizeBytes;
  return [
    ["coding, MiB/s", "-", speed.toFixed(1), "-"],
    ["space in the map, times the data", "3.00", times.toFixed(2), (times / 3).toFixed(2)],
  ];
}
