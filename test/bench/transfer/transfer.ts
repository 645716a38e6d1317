import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { parseOption, wholeNumberSchema } from "../../../tools/endisk/command-line/options.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
import { endiskPath } from "../../harness/endisk-io.ts";
import type { RealCluster } from "../../harness/real-cluster-io.ts";
import { RealSites } from "../../harness/real-sites-io.ts";
import { qemuIo, run } from "../../harness/run-tool-io.ts";
import { cpuSecondsWithChildren } from "../jobs/process-cost.ts";

/**
 * Times every feature that moves data, through the command that users call. The figure is the CPU
 * time of the bricks, their workers and the command together. Each feature has a volume or a copy
 * of its own where a duplicate would spare it work.
 *
 * What idle bricks use meanwhile is subtracted: it was a third of a read, and so made all else look
 * cheap beside one. For the same reason, the cheapest of several reads counts.
 */

/** What follows a command, such as checkpoints, is its work too. */
const settleMs = 2000;
const pieceCount = 512;
const readCount = 3;
const readRow = "iSCSI read";

interface Sample {
  readonly cpuSeconds: number;
  /** The time that has passed, times the number of bricks. */
  readonly brickSeconds: number;
}

interface Scene {
  readonly sites: RealSites;
  readonly cluster: RealCluster;
  readonly mebibytes: number;
  at(name: string): string;
  /** Adds a row for an action that moves this many MiB. */
  time(what: string, act: () => Promise<unknown>, mebibytes?: number): Promise<void>;
  endisk(line: string): Promise<string>;
}

/** Each group runs after the volume `disk` was imported and read. */
const groups: Record<string, (scene: Scene) => Promise<void>> = {
  async export({ time, endisk, at }) {
    for (const format of ["raw", "qcow2"]) {
      const file = at(`out.${format}`);
      await time(`export as ${format}`, () => endisk(`volume export disk ${file}`));
      await run("qemu-img", "compare", "-f", "raw", "-F", format, at("disk.raw"), file);
      fs.rmSync(file);
    }
  },
  async holes({ cluster, time, endisk, at }) {
    for (const [what, name, strideBytes] of [
      ["in one piece", "whole", grainBytes],
      [`in ${pieceCount} pieces`, "pieces", 2 * grainBytes],
    ] as const) {
      await endisk(`volume create ${name} --size 1GiB`);
      const writes = Array.from({ length: pieceCount }, (_, nth) => {
        return `write -s ${at("disk.raw")} ${nth * strideBytes} ${grainBytes}`;
      });
      await qemuIo(cluster.url(1, name), ...writes);
      const exported = () => endisk(`volume export ${name} ${at(`${name}.raw`)}`);
      await time(`export of 32 MiB ${what}`, exported, 0);
    }
  },
  async backup({ time, endisk, at }) {
    await time("full backup", () => endisk("backup create disk"));
    const [{ id }] = JSON.parse(await endisk("backup list --json")).items;
    const toFile = ["--recovery-file", at("recovery.txt"), "--to", at("restored.raw")];
    await time("restore to a file", () => run(endiskPath, "backup", "restore", id, ...toFile));
    await run("cmp", at("disk.raw"), at("restored.raw"));
    fs.rmSync(at("restored.raw"));
    // The bricks have the chunks of `disk` already, but none of an encrypted volume.
    const asVolume = `backup restore ${id} --volume restored --encrypt`;
    await time("restore to an encrypted volume", () => endisk(asVolume));
  },
  async empty({ cluster, time, endisk, at }) {
    for (const tebibytes of [1, 20]) {
      const [name, what] = [`thin${tebibytes}`, `1 MiB in ${tebibytes} TiB`];
      await endisk(`volume create ${name} --size ${tebibytes}TiB`);
      await qemuIo(cluster.url(1, name), `write -P ${tebibytes} 500G 1M`);
      // The first backup starts the worker, and the second can use the first.
      for (const nth of ["first", "next"]) {
        await time(`${nth} backup of ${what}`, () => endisk(`backup create ${name}`), 0);
      }
      await time(`export of ${what}`, () => endisk(`volume export ${name} ${at(name)}.qcow2`), 0);
    }
  },
  async mirror({ sites, time, endisk }) {
    await sites.pair();
    const create = () => endisk("mirror create far --volume disk --to oslo --wait");
    await time("first sync of a mirror, both sites", create);
    await endisk("mirror delete far");
  },
  async convert({ time, endisk }) {
    await time("compression", () => endisk("volume set disk --compress --wait"));
    await time("coding 2+1", () => endisk("volume set disk --code 2+1 --wait"));
  },
  async copy({ cluster, mebibytes, time, endisk, at }) {
    await endisk(`volume create written --size ${mebibytes}MiB`);
    writeImage(at("other.raw"), mebibytes);
    const write = ["-n", "-W", "-f", "raw", "-O", "raw", at("other.raw")];
    await time("iSCSI write", () =>
      run("qemu-img", "convert", ...write, cluster.url(1, "written")),
    );
    await time("a third copy", () => endisk("volume set written --copies 3 --wait"));
  },
};

export function addTransfer(bench: Command): void {
  bench
    .command("transfer")
    .description("Measure the CPU time of imports, exports, backups and all else that moves data")
    .option("--mebibytes <N>", "data in the volume", "512")
    .option("--only <REGEX>", `chooses among ${Object.keys(groups).join(", ")}`, "")
    .action(async (given: { mebibytes: string; only: string }) => {
      const mebibytes = parseOption("--mebibytes", given.mebibytes, wholeNumberSchema(1, 65_536));
      const chosen = Object.keys(groups).filter((name) => new RegExp(given.only).test(name));
      const capacity = `${2048 + 4 * mebibytes}MiB`;
      const link = { delayMs: 0, lossChance: 0 };
      const sites = new RealSites({ bricks: 3, program: endiskPath, capacity, ...link });
      try {
        await (chosen.includes("mirror") ? sites : sites.bern).start();
        const rows = await measure(sites, mebibytes, chosen);
        console.log(table(["", "CPU seconds", "MiB a CPU second", "times a read"], rows));
      } finally {
        await sites.dispose();
      }
    });
}

async function measure(sites: RealSites, mebibytes: number, chosen: readonly string[]) {
  const cluster = sites.bern;
  const at = (name: string) => join(cluster.folder, name);
  const endisk = (line: string) => cluster.endisk(...line.split(" "));
  const samples = new Map<string, Sample & { moved: number }>();
  const sample = async (act: () => Promise<unknown>, clusters = [cluster]): Promise<Sample> => {
    const pids = clusters.flatMap((site) => sites.bricks.map((number) => site.pid(number)));
    const [before, startMs] = [cpuSecondsWithChildren(pids), performance.now()];
    await act();
    await sleep(settleMs);
    const brickSeconds = (pids.length * (performance.now() - startMs)) / 1000;
    return { cpuSeconds: cpuSecondsWithChildren(pids) - before, brickSeconds };
  };
  const time: Scene["time"] = async (what, act, moved = mebibytes) => {
    const taken = await sample(
      act,
      what.includes("both sites") ? [cluster, sites.oslo] : [cluster],
    );
    console.error(`${what}: ${taken.cpuSeconds.toFixed(2)} s, idle time included`);
    const isCheapest = taken.cpuSeconds < (samples.get(what)?.cpuSeconds ?? Infinity);
    if (isCheapest) samples.set(what, { ...taken, moved });
  };
  writeImage(at("disk.raw"), mebibytes);
  fs.mkdirSync(at("backups"));
  await endisk(`repository create r --at ${at("backups")} --recovery-file ${at("recovery.txt")}`);
  await time("import", () => endisk(`volume import disk ${at("disk.raw")}`));
  const read = ["-f", "raw", "-c", `${mebibytes}`, "-s", "1M", "-d", "8", cluster.url(1, "disk")];
  let idleShare = Infinity;
  for (let nth = 0; nth < readCount; nth += 1) {
    await time(readRow, () => run("qemu-img", "bench", ...read));
    const idle = await sample(async () => {});
    idleShare = Math.min(idleShare, idle.cpuSeconds / idle.brickSeconds);
  }
  console.error(`an idle brick: ${(100 * idleShare).toFixed(1)} % of a core`);
  const workOf = ({ cpuSeconds, brickSeconds }: Sample) => cpuSeconds - idleShare * brickSeconds;
  for (const name of chosen) await groups[name]!({ sites, cluster, mebibytes, at, time, endisk });
  return [...samples].map(([what, { moved, ...taken }]) => {
    const [spent, read] = [workOf(taken), workOf(samples.get(readRow)!)];
    const figures = [(moved / spent).toFixed(0), (spent / read).toFixed(1)];
    return [what, spent.toFixed(1), ...(moved > 0 ? figures : ["", ""])];
  });
}

/** Every second MiB is random, and the others are program code. No two grains are alike. */
function writeImage(path: string, mebibytes: number): void {
  const code = fs.readFileSync(process.execPath);
  const file = fs.openSync(path, "w");
  for (let nth = 0; nth < mebibytes; nth += 1) {
    const from = (nth * MiB) % (code.length - MiB);
    const bytes = nth % 2 === 0 ? randomBytes(MiB) : Buffer.from(code.subarray(from, from + MiB));
    for (let at = 0; at < MiB; at += grainBytes) bytes.set(randomBytes(8), at);
    fs.writeSync(file, bytes);
  }
  fs.closeSync(file);
}
