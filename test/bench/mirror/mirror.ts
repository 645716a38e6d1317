import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { Command } from "commander";
import { type MirrorMode, mirrorModes } from "../../../brick/cluster/records/mirrors.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import {
  parseOption,
  UsageError,
  wholeNumberSchema,
} from "../../../tools/endisk/command-line/options.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
import { type Initiator, transferCdb } from "../../harness/load/initiator-io.ts";
import { RealCluster } from "../../harness/real-cluster-io.ts";
import { cpuSeconds } from "../jobs/process-cost.ts";
import { commandUntilReady, connectToVolume } from "../start-up/write-grains-io.ts";
import { ratioInterval } from "./interval.ts";

/** Measures what a mirror costs its primary site, on two real clusters on loopback. */

const bricks = [1, 2, 3];
const volumeBytes = 1024 * MiB;
const depth = 8;
const largeBytes = 128 * KiB;
const smallBytes = 4 * KiB;
const turnMs = 100;
const catchUpMsMax = 300_000;
const cases = ["none", ...(Object.keys(mirrorModes) as MirrorMode[]), "at-rest"] as const;
type Case = (typeof cases)[number];

interface Plan {
  readonly runMs: number;
  readonly pairs: number;
  readonly rate: string;
  readonly memory: string | undefined;
}

const say = (text: string) => process.stdout.write(`${text}\n`);
const noise = randomBytes(largeBytes);
let writeCount = 0;

export function addMirror(bench: Command): void {
  bench
    .command("mirror")
    .description("Measure rate, CPU time and memory of each mirror mode, and an idle async mirror")
    .option("--only <CASES...>", `some of: ${cases.join(", ")}`)
    .option("--seconds <N>", "length of the large writes in each mode", "10")
    .option("--pairs <N>", "at-rest: pairs of a mirrored and an unmirrored turn", "200")
    .option("--rate <SIZE>", "the rate of the modes with FEC", "40MiB")
    .option("--memory <SIZE>", "memory budget of each brick")
    .action(
      async (given: {
        only?: string[];
        rate: string;
        memory?: string;
        seconds: string;
        pairs: string;
      }) => {
        const unknown = given.only?.find((name) => !cases.includes(name as Case));
        if (unknown !== undefined) {
          throw new UsageError(`--only: ${unknown} is none of ${cases.join(", ")}`);
        }
        await measure(
          cases.filter((name) => given.only?.includes(name) ?? true),
          {
            runMs: 1000 * parseOption("--seconds", given.seconds, wholeNumberSchema(1, 600)),
            pairs: parseOption("--pairs", given.pairs, wholeNumberSchema(30, 10_000)),
            rate: given.rate,
            memory: given.memory,
          },
        );
      },
    );
}

async function measure(chosen: readonly Case[], plan: Plan): Promise<void> {
  const rows: (string | number)[][] = [];
  for (const name of chosen) {
    // New clusters give each case its own peak of memory.
    const [primary, secondary] = [["disk0:1GiB", "plain:1GiB"], ["local:1MiB"]].map(
      (volumes) =>
        new RealCluster({
          volumes,
          siteHost: "127.0.0.1",
          ...(plan.memory && { memory: plan.memory }),
        }),
    ) as [RealCluster, RealCluster];
    try {
      await primary.start();
      await secondary.start();
      const token = join(secondary.folder, "token");
      await secondary.endisk("site", "token", "--out", token, "--name", "bern");
      await primary.endisk("site", "add", "oslo", "--token-file", token);
      if (name === "at-rest") await measureAtRest(primary, plan);
      else rows.push(await measureMode(primary, secondary, name, plan));
    } finally {
      await Promise.all([primary.dispose(), secondary.dispose()]);
    }
  }
  if (rows.length === 0) return;
  const heads = [
    "mode",
    "lone 4 KiB/s",
    "MB/s",
    "with catch-up",
    "CPU ms/MB",
    "there",
    "MiB",
    "there",
    "loss",
  ];
  say(table(heads, rows));
  say(`MB/s: writes of 128 KiB at depth ${depth}; then until the secondary has them all.`);
  say("CPU: all bricks of the primary, and of the secondary. MiB: the largest brick's peak RSS.");
}

function createMirror(primary: RealCluster, ...options: readonly string[]): Promise<string> {
  return primary.endisk(
    "mirror",
    "create",
    "db",
    "--volume",
    "disk0",
    "--to",
    "oslo",
    "--wait",
    ...options,
  );
}

async function measureMode(
  primary: RealCluster,
  secondary: RealCluster,
  mode: MirrorMode | "none",
  plan: Plan,
): Promise<(string | number)[]> {
  // Connect first, so that brick 1 serves the volume in every mode, and nothing is forwarded.
  const initiator = await connectToVolume(primary);
  await write(initiator, smallBytes, 1, 1);
  if (mode !== "none") {
    const every = mode === "async" ? ["--every", "5s"] : [];
    const rate = mirrorModes[mode].hasFec ? ["--rate", plan.rate] : [];
    await createMirror(primary, "--mode", mode, ...every, ...rate);
  }
  // The first writes are slow, because V8 still compiles.
  await write(initiator, largeBytes, depth, plan.runMs / 5);
  if (mode !== "none") await catchUp(primary);
  const lone = await write(initiator, smallBytes, 1, plan.runMs / 3);
  if (mode !== "none") await catchUp(primary);
  const sites = [primary, secondary].map((site) => bricks.map((number) => site.pid(number)));
  const cpuBefore = sites.map(cpuSeconds);
  const startMs = performance.now();
  const { count, seconds } = await write(initiator, largeBytes, depth, plan.runMs);
  const lossShare = mode === "none" ? 0 : await catchUp(primary);
  const megabytes = (count * largeBytes) / 1e6;
  initiator.destroy();
  return [
    mode,
    Math.round(lone.count / lone.seconds),
    (megabytes / seconds).toFixed(1),
    ((1000 * megabytes) / (performance.now() - startMs)).toFixed(1),
    ...sites.map((pids, at) =>
      ((1000 * (cpuSeconds(pids) - cpuBefore[at]!)) / megabytes).toFixed(1),
    ),
    ...sites.map((pids) => Math.round(Math.max(...pids.map(peakBytesOf)) / MiB)),
    `${(100 * lossShare).toFixed(1)} %`,
  ];
}

/** Waits until the secondary has all writes so far. Returns the link's share of lost packets. */
async function catchUp(primary: RealCluster): Promise<number> {
  const writtenMs = Date.now();
  let lossShare = 0;
  await primary.waitFor(
    "the secondary has caught up",
    async () => {
      const { state, settings, syncedAt, link } = await primary.callApi("GET /v1/mirrors/{name}", {
        name: "db",
      });
      lossShare = link?.lossShare ?? 0;
      if (settings.mode === "async") return Date.parse(syncedAt ?? "") >= writtenMs;
      return state === "ok" && link?.queuedBytes === 0;
    },
    { limitMs: catchUpMsMax },
  );
  return lossShare;
}

/** Short alternating turns see the same machine, so their ratio is stable. */
async function measureAtRest(primary: RealCluster, plan: Plan): Promise<void> {
  const volumes = [await connectToVolume(primary), await connectToVolume(primary, "plain")];
  for (const initiator of volumes) await write(initiator, smallBytes, depth, 2000);
  await createMirror(primary, "--mode", "async", "--every", "24h");
  const ratios: number[] = [];
  for (let pair = 0; pair < plan.pairs; pair += 1) {
    const rates = [0, 0];
    for (const at of pair % 2 === 0 ? [0, 1] : [1, 0]) {
      const { count, seconds } = await write(volumes[at]!, smallBytes, depth, turnMs);
      rates[at] = count / seconds;
    }
    ratios.push(rates[0]! / rates[1]!);
  }
  for (const initiator of volumes) initiator.destroy();
  const { mean, low, high } = ratioInterval(ratios);
  say(
    `4 KiB writes at depth ${depth} with an async mirror at rest: ${mean.toFixed(3)} of those ` +
      `without (95 %: ${low.toFixed(3)} to ${high.toFixed(3)}; ${plan.pairs} pairs)`,
  );
}

/** Writes unique data for `ms`, each to a new place until the volume is full. */
async function write(initiator: Initiator, bytes: number, writers: number, ms: number) {
  const startMs = performance.now();
  let count = 0;
  const writer = async () => {
    const data = Buffer.from(noise.subarray(0, bytes));
    for (; performance.now() < startMs + ms; count += 1) {
      writeCount += 1;
      for (let at = 0; at < bytes; at += smallBytes) data.writeUInt32BE(writeCount, at);
      const cdb = transferCdb("write", (writeCount * bytes) % volumeBytes, bytes);
      await commandUntilReady(initiator, cdb, { write: data });
    }
  };
  await Promise.all(Array.from({ length: writers }, writer));
  return { count, seconds: (performance.now() - startMs) / 1000 };
}

function peakBytesOf(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, "latin1");
  return KiB * Number(/^VmHWM:\s+(\d+) kB$/m.exec(status)![1]);
}
