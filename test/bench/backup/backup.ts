import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import type { Command } from "commander";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { MiB } from "../../../brick/sizes.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
import { endiskPath } from "../../harness/endisk-io.ts";
import { RealCluster } from "../../harness/real-cluster-io.ts";
import { runTool } from "../../harness/run-tool-io.ts";
import { cpuSecondsWithChildren } from "../jobs/process-cost.ts";

/**
 * Backs up a file system of real files, and restores it, with END, Borg and restic. All three
 * encrypt, compress with zstd, and write to a folder. The others read the image as a file, whereas
 * END reads it from its bricks, whose processor time counts, too.
 */

const bricks = [1, 2, 3];
const toolMsMax = 3_600_000;
/** After the volume was written, the bricks checkpoint and scrub. That is not the backup's work. */
const settleMs = 60_000;

export function addBackup(bench: Command): void {
  bench
    .command("backup")
    .description("Measure a backup and a restore beside Borg and restic")
    .option("--files <DIR>", "the files to put on the volume", "/usr/lib")
    .action(async ({ files }: { files: string }) => {
      for (const tool of ["borg", "restic"]) await run(tool, ["help"]);
      const sizeMiB = Math.ceil((1.5 * (await usedBytes(files))) / MiB) + 64;
      const cluster = new RealCluster({
        program: endiskPath,
        volumes: [`disk0:${sizeMiB}MiB`, "thin:1TiB"],
        capacity: `${sizeMiB + 1024}MiB`,
      });
      try {
        await run("mkfs.ext4", [
          "-q",
          "-d",
          files,
          join(cluster.folder, "disk.img"),
          `${sizeMiB}M`,
        ]);
        await measure(cluster);
      } finally {
        await cluster.dispose();
      }
    });
}

async function measure(cluster: RealCluster): Promise<void> {
  const at = (name: string) => join(cluster.folder, name);
  const image = at("disk.img");
  const rows: string[][] = [];
  const time = async (what: string, act: () => Promise<unknown>, repository?: string) => {
    const [beforeMs, beforeSeconds] = [performance.now(), spentSeconds(cluster)];
    await act();
    const seconds = [(performance.now() - beforeMs) / 1000, spentSeconds(cluster) - beforeSeconds];
    const stored = repository === undefined ? "" : sizeText(await usedBytes(at(repository)));
    rows.push([what, ...seconds.map((value) => value.toFixed(1)), stored]);
  };
  const env = {
    BORG_PASSPHRASE: "bench",
    BORG_BASE_DIR: at("borg-home"),
    RESTIC_PASSWORD: "bench",
  };
  const restic = (...args: string[]) =>
    run("restic", ["--repo", at("restic"), "--cache-dir", at("restic-cache"), ...args], env);
  for (const name of ["end", "borg-out"]) mkdirSync(at(name));
  await run("borg", ["init", "--encryption=repokey", at("borg")], env);
  const create = ["create", "--sparse", "--compression", "zstd,3", `${at("borg")}::first`, image];
  await time("Borg: backup", () => run("borg", create, env), "borg");
  const extract = ["-C", at("borg-out"), "borg", "extract", "--sparse", `${at("borg")}::first`];
  await time("Borg: restore", () => run("env", extract, env));
  await restic("init");
  await time("restic: backup", () => restic("backup", image), "restic");
  await time("restic: restore", () => restic("restore", "latest", "--target", at("restic-out")));

  await cluster.start();
  await run("qemu-img", [
    "convert",
    "-n",
    "--target-is-zero",
    "-f",
    "raw",
    "-O",
    "raw",
    image,
    cluster.url(1),
  ]);
  await run("qemu-io", ["-f", "raw", "-c", "write -P 7 1G 1M", cluster.url(1, "thin")]);
  await pause(settleMs);
  const recoveryFile = ["--recovery-file", at("recovery.txt")];
  await cluster.endisk("repository", "create", "end", "--at", at("end"), ...recoveryFile);
  for (const [volume, what] of [
    ["disk0", "END"],
    ["thin", "END, 1 MiB in 1 TiB"],
  ] as const) {
    const backUp = () => run(endiskPath, ["backup", "create", volume, "--data", cluster.data]);
    await time(`${what}: backup`, backUp, volume === "disk0" ? "end" : undefined);
    const [made] = (await cluster.callApi("GET /v1/backups", { repository: "end", volume })).items;
    const restore = ["backup", "restore", made!.id, ...recoveryFile, "--to", at(`${volume}.out`)];
    await time(`${what}: restore`, () => run(endiskPath, restore));
    const asVolume = ["backup", "restore", made!.id, "--volume", `${volume}-2`];
    if (volume === "thin") {
      await time(`${what}: restore as a volume`, () => cluster.endisk(...asVolume));
    }
  }
  await run("cmp", [image, at("disk0.out")]);
  console.log(`${sizeText(await usedBytes(image))} of data\n`);
  console.log(table(["", "seconds", "CPU seconds", "stored"], rows));
}

/** The processor time so far of the tools that have ended, the bricks and their workers. */
function spentSeconds(cluster: RealCluster): number {
  return cpuSecondsWithChildren(bricks.flatMap((number) => cluster.pidOrNull(number) ?? []));
}

async function usedBytes(path: string): Promise<number> {
  return Number.parseInt(await run("du", ["-s", "--block-size=1", path]), 10);
}

async function run(tool: string, args: readonly string[], env = {}): Promise<string> {
  const { code, output } = await runTool(tool, args, { env, timeoutMs: toolMsMax });
  if (code === 0) return output;
  throw new Error(`${tool} ${args.join(" ")} failed: ${output}`);
}
