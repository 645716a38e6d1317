import { randomFillSync, randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { epochsToWait } from "../../../brick/cluster/epochs.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { parseOption, wholeNumberSchema } from "../../../tools/endisk/command-line/options.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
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
/** This share of each load is not measured, or the first volume would pay for the compiling. */
const warmUpShare = 1 / 4;
/** The volume that is filled in small writes holds this share of the others' data. */
const piecesShare = 1 / 16;
const snapshotCount = 8;
/** A prime above any count of writes, so that its multiples visit each block once. */
const scatter = 1_048_583;
const pollMs = 200;
const waitMsMax = 3_600_000;

/** Sends the `at`-th command of a load. */
type Load = (initiator: Initiator, at: number) => Promise<unknown>;

export function addCodedVolume(bench: Command): void {
  bench
    .command("coded-volume")
    .description("Measure the space and CPU time of a volume in 4+2, beside one in three copies")
    .option("--mebibytes <N>", "data in each volume; the caches must not hold them", "512")
    .option("--turns <N>", "paired turns of each load", "16")
    .action(async (given: Record<string, string>) => {
      const mebibytes = parseOption("--mebibytes", given.mebibytes, wholeNumberSchema(1, 65_536));
      const turns = parseOption("--turns", given.turns, wholeNumberSchema(1, 100));
      const cluster = new RealCluster({
        ...{ bricks: bricks.length, restart: false, capacity: `${2048 + 4 * mebibytes}MiB` },
        volumes: ["copies:1TiB", "coded:1TiB", "pieces:1TiB"],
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
    const warmUp = Math.floor(warmUpShare * count);
    await Promise.all(pair.map((initiator) => send(initiator, load, 0, warmUp)));
    const startOf = (turn: number) => warmUp + Math.floor(((count - warmUp) * turn) / turns);
    for (let turn = 0; turn < turns; turn += 1) {
      for (const side of turn % 2 === 0 ? [0, 1] : [1, 0]) {
        const before = cpuSeconds(pids);
        await send(pair[side]!, load, startOf(turn), startOf(turn + 1));
        seconds[side]! += cpuSeconds(pids) - before;
      }
    }
    const each = seconds.map((sum) => ((1e6 * sum) / (count - warmUp)).toFixed(0));
    rows.push([`${what}, µs of CPU`, ...each, (seconds[1]! / seconds[0]!).toFixed(2)]);
  };
  const readOf = (initiator: Initiator, atBytes: number, readBytes: number) =>
    commandUntilReady(initiator, transferCdb("read", atBytes, readBytes), { readBytes });
  const inOrder: Load = (initiator, at) => readOf(initiator, at * largeBytes, largeBytes);
  const largeCount = sizeBytes / largeBytes;

  await compare("write of 256 KiB", largeCount, (initiator, at) =>
    writeRandom(initiator, at * largeBytes, largeBytes),
  );
  // Until they are coded, both volumes have three copies.
  const copiesBytes = (await storedBytes(cluster)) / 2;
  const { bytesPerSecond } = await codeNow(cluster, "coded");
  rows.push(["coding, MiB/s", "-", (bytesPerSecond / MiB).toFixed(1), "-"]);
  const codedBytes = (await storedBytes(cluster)) - copiesBytes;
  rows.push(spaceRow("large writes", copiesBytes / sizeBytes, codedBytes / sizeBytes));
  await compare("sequential read of 256 KiB", largeCount, inOrder);
  await compare("random read of 4 KiB", (smallReadsPerMiB * sizeBytes) / MiB, (initiator) =>
    readOf(initiator, randomInt(sizeBytes / smallBytes) * smallBytes, smallBytes),
  );
  rows.push(...(await measurePieces(cluster, piecesShare * sizeBytes)));
  cluster.kill(bricks.at(-1)!);
  pids = pids.slice(0, -1);
  const isDown = async () => (await cluster.status()).bricks.at(-1)!.status === "down";
  while (!(await isDown())) await sleep(pollMs);
  await compare("sequential read, one brick down", largeCount, inOrder);
  for (const initiator of pair) initiator.destroy();
  return rows;
}

/** Fills a volume in scattered small writes, and overwrites an eighth, all under snapshots. */
async function measurePieces(cluster: RealCluster, sizeBytes: number): Promise<string[][]> {
  const name = "pieces";
  const othersBytes = await storedBytes(cluster);
  await cluster.callApi("POST /v1/volumes/{name}/set", { name, code: "4+2" });
  await cluster.waitFullyReplicated();
  const initiator = await connectToVolume(cluster, name);
  const blocks = sizeBytes / smallBytes;
  const step = blocks / snapshotCount;
  const load: Load = (to, at) =>
    writeRandom(to, ((at * scatter) % blocks) * smallBytes, smallBytes);
  for (let nth = 0; nth < snapshotCount; nth += 1) {
    await send(initiator, load, nth * step, (nth + 1) * step);
    await cluster.callApi("POST /v1/snapshots", { name: `part-${nth}`, volumes: [name] });
  }
  await send(initiator, load, 0, step);
  initiator.destroy();
  const timesNow = async () =>
    ((await storedBytes(cluster)) - othersBytes) / ((blocks + step) * smallBytes);
  const inCopies = await timesNow();
  const { codedShare } = await codeNow(cluster, name);
  return [
    ["4 KiB writes under snapshots: coded", "-", `${(100 * codedShare).toFixed(1)} %`, "-"],
    spaceRow("4 KiB writes under snapshots", inCopies, await timesNow()),
  ];
}

function spaceRow(what: string, inCopies: number, coded: number): string[] {
  const figures = [inCopies, coded, coded / inCopies].map((times) => times.toFixed(2));
  return [`${what}: space, times the data`, ...figures];
}

/** Sends the commands of a load from `first` up to `end`, several at a time. */
async function send(initiator: Initiator, load: Load, first: number, end: number): Promise<void> {
  let next = first;
  const work = async () => {
    while (next < end) await load(initiator, next++);
  };
  await Promise.all(Array.from({ length: depth }, work));
}

function writeRandom(initiator: Initiator, atBytes: number, lengthBytes: number) {
  const write = randomFillSync(Buffer.allocUnsafe(lengthBytes));
  return commandUntilReady(initiator, transferCdb("write", atBytes, lengthBytes), { write });
}

/** Has all data of the volume coded, and waits for that. */
async function codeNow(cluster: RealCluster, name: string) {
  const startMs = performance.now();
  let { coding } = await cluster.callApi("POST /v1/volumes/{name}/set", { name, now: true });
  while (!coding?.counted || coding.codedBytes === 0 || coding.waitingBytes > 0) {
    if (performance.now() - startMs > waitMsMax) throw new Error("coding takes over an hour");
    await sleep(pollMs);
    ({ coding } = await cluster.callApi("GET /v1/volumes/{name}", { name }));
  }
  return {
    bytesPerSecond: coding.codedBytes / ((performance.now() - startMs) / 1000),
    codedShare: coding.codedBytes / coding.dataBytes,
  };
}

/** What all bricks store after a garbage collection, with the chunks' headers. */
async function storedBytes(cluster: RealCluster): Promise<number> {
  const ofAll = (metric: string) => Promise.all(bricks.map((at) => cluster.metric(at, metric)));
  const sweptMin = Math.max(...(await ofAll("endisk_gc_epoch"))) + epochsToWait;
  await cluster.hurryGarbageCollection();
  const isSwept = async () => Math.min(...(await ofAll("endisk_gc_swept_epoch"))) >= sweptMin;
  await cluster.waitFor("a garbage collection", isSwept, { limitMs: waitMsMax });
  const { chunks } = await cluster.status();
  return chunks.bytes + chunks.overheadBytes;
}
