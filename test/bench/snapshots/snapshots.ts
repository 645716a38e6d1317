import type { Command } from "commander";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { parseOption, wholeNumberSchema } from "../../../tools/endisk/command-line/options.ts";
import { type Initiator, transferCdb } from "../../harness/load/initiator-io.ts";
import { RealCluster } from "../../harness/real-cluster-io.ts";
import {
  commandUntilReady,
  connectToVolume,
  writeGrains,
  writtenBytes,
} from "../start-up/write-grains-io.ts";

/** Measures how much snapshots slow down a volume's reads and writes. */

const grains = 2_000;
const changedBetween = 20;
const turns = 4;
const depth = 8;
const pausesTried = 20;
const pauseWindowMs = 250;
const clones = 5;
const prng = new Prng(1);
const data = Buffer.alloc(writtenBytes);

export function addSnapshots(bench: Command): void {
  bench
    .command("snapshots")
    .description(
      "Measure what snapshots cost reads and writes, and how long a clone of 1 TiB takes",
    )
    .option("--count <N>", "number of snapshots", "100")
    .option("--seconds <N>", "length of a turn", "4")
    .action(async (given: Record<string, string>) => {
      const count = parseOption("--count", given.count, wholeNumberSchema(1, 1000));
      const seconds = parseOption("--seconds", given.seconds, wholeNumberSchema(1, 600));
      const cluster = new RealCluster({ volumes: ["disk0:1TiB", "plain:1TiB"] });
      try {
        await cluster.start();
        await measure(cluster, count, seconds * 1000);
      } finally {
        await cluster.dispose();
      }
    });
}

async function measure(cluster: RealCluster, count: number, turnMs: number): Promise<void> {
  const snapshotted = await connectToVolume(cluster);
  const plain = await connectToVolume(cluster, "plain");
  for (const initiator of [snapshotted, plain]) await writeGrains(initiator, grains, newData);
  for (let at = 1; at <= count; at += 1) {
    await takeSnapshot(cluster, `snapshot${at}`);
    for (let changed = 0; changed < changedBetween; changed += 1)
      await transfer(snapshotted, "write");
  }
  for (const kind of ["read", "write"] as const) {
    const ratios: number[] = [];
    for (let turn = 0; turn < turns; turn += 1) {
      // Alternate the volumes. Run together, both would be limited by this process's CPU.
      const first = await load(plain, kind, turnMs / 2);
      const withSnapshots = await load(snapshotted, kind, turnMs);
      ratios.push(withSnapshots / (first + (await load(plain, kind, turnMs / 2))));
    }
    const each = ratios.map((ratio) => ratio.toFixed(2)).join(" ");
    say(
      `${kind}s with ${count} snapshots: ${median(ratios).toFixed(2)} of those without (${each})`,
    );
  }
  await measurePauses(cluster, snapshotted);
  const cloneMs: number[] = [];
  for (let at = 1; at <= clones; at += 1) {
    const startMs = performance.now();
    await cluster.callApi("POST /v1/volumes/{name}/clone", {
      name: "disk0",
      as: `clone${at}`,
      snapshot: "snapshot1",
    });
    cloneMs.push(performance.now() - startMs);
  }
  say(`a clone of 1 TiB: ${median(cloneMs).toFixed(0)} ms`);
  snapshotted.destroy();
  plain.destroy();
}

/** Compares a single writer's longest write with and without a concurrent snapshot. */
async function measurePauses(cluster: RealCluster, initiator: Initiator): Promise<void> {
  const longest = { without: [] as number[], with: [] as number[] };
  for (let at = 1; at <= pausesTried; at += 1) {
    longest.without.push(await longestWrite(initiator, Promise.resolve()));
    longest.with.push(await longestWrite(initiator, takeSnapshot(cluster, `pause${at}`)));
  }
  for (const [name, found] of Object.entries(longest)) {
    const [half, most] = [median(found), Math.max(...found)].map((ms) => ms.toFixed(1));
    say(
      `longest write in ${pauseWindowMs} ms ${name} a snapshot: median ${half} ms, most ${most} ms`,
    );
  }
}

/** Writes for at least `pauseWindowMs` and until `work` is done. Returns the longest latency. */
async function longestWrite(initiator: Initiator, work: Promise<void>): Promise<number> {
  const endMs = performance.now() + pauseWindowMs;
  let isWorking = true;
  const ended = work.finally(() => {
    isWorking = false;
  });
  let longestMs = 0;
  while (isWorking || performance.now() < endMs) {
    const startMs = performance.now();
    await transfer(initiator, "write");
    longestMs = Math.max(longestMs, performance.now() - startMs);
  }
  await ended;
  return longestMs;
}

async function takeSnapshot(cluster: RealCluster, name: string): Promise<void> {
  await cluster.callApi("POST /v1/snapshots", { name, volumes: ["disk0"] });
}

/** Runs reads or writes for `ms`, and returns how many completed. */
async function load(initiator: Initiator, kind: "read" | "write", ms: number): Promise<number> {
  const endMs = performance.now() + ms;
  let count = 0;
  const worker = async () => {
    for (; performance.now() < endMs; count += 1) await transfer(initiator, kind);
  };
  await Promise.all(Array.from({ length: depth }, worker));
  return count;
}

async function transfer(initiator: Initiator, kind: "read" | "write"): Promise<void> {
  const cdb = transferCdb(kind, prng.between(0, grains - 1) * grainBytes, writtenBytes);
  const what = kind === "read" ? { readBytes: writtenBytes } : { write: newData() };
  await commandUntilReady(initiator, cdb, what);
}

/** Unique data, so that nothing is deduplicated. */
function newData(): Buffer {
  return prng.fill(Buffer.from(data));
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)]!;
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}
