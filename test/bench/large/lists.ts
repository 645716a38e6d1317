import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { Prng } from "../../../brick/platform/prng.ts";
import { parseOption, wholeNumberSchema } from "../../../tools/endisk/command-line/options.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
import { desk, launchBrowser, visit } from "../../dashboard/browser-io.ts";
import { runEndisk } from "../../harness/endisk-io.ts";
import { RealCluster } from "../../harness/real-cluster-io.ts";
import { cpuSecondsWithChildren } from "../jobs/process-cost.ts";
import {
  connectToVolume,
  forEachGrain,
  writeGrains,
  writtenBytes,
} from "../start-up/write-grains-io.ts";

/** Times the lists, pages and space figures of a cluster with many volumes and snapshots. */

const snapshotsEach = 10;
/** One volume in this many is overwritten between its snapshots. */
const writtenEvery = 20;
const turns = 3;
/** A brick slows down an account that calls without a break (call-shares-io.ts). */
const restMs = 1000;
const range = { volume: "v0", from: "s1", to: "s8" };

export function addLists(bench: Command): void {
  bench
    .command("lists")
    .description("Time lists, pages and space figures with many volumes and snapshots")
    .option("--volumes <N>", `number of volumes, with ${snapshotsEach} snapshots each`, "1000")
    .action(async (given: Record<string, string>) => {
      const count = parseOption("--volumes", given.volumes, wholeNumberSchema(1, 6000));
      const cluster = new RealCluster({ volumes: ["disk0:1GiB"] });
      try {
        await cluster.start();
        await fill(cluster, count);
        await measure(cluster);
      } finally {
        await cluster.dispose();
      }
    });
}

async function fill(cluster: RealCluster, count: number): Promise<void> {
  const prng = new Prng(1);
  await forEachGrain(count, 1, async (at) => {
    await cluster.callApi("POST /v1/volumes", { name: `v${at}`, sizeBytes: 2 ** 36 });
    const host = at % writtenEvery === 0 ? await connectToVolume(cluster, `v${at}`) : null;
    for (let round = 0; round < snapshotsEach; round += 1) {
      if (host) await writeGrains(host, 16 - round, () => prng.fill(Buffer.alloc(writtenBytes)));
      await cluster.callApi("POST /v1/snapshots", { name: `s${round}`, volumes: [`v${at}`] });
    }
    await host?.logout();
  });
}

async function measure(cluster: RealCluster): Promise<void> {
  const rows: (string | number)[][] = [];
  const pids = [1, 2, 3].map((brick) => cluster.pid(brick));
  const spentMs = () => 1000 * cpuSecondsWithChildren(pids);
  const time = async (what: string, act: () => Promise<unknown>) => {
    const times: number[] = [];
    let cpuMs = 0;
    for (let turn = 0; turn < turns; turn += 1) {
      await sleep(restMs);
      const [begunMs, beforeMs] = [performance.now(), spentMs()];
      await act();
      times.push(Math.round(performance.now() - begunMs));
      cpuMs += spentMs() - beforeMs;
    }
    rows.push([what, ...times.sort((a, b) => a - b), Math.round(cpuMs / turns)]);
  };
  for (const what of ["status", "volumes", "snapshots", "space"] as const) {
    await time(`GET /v1/${what}`, () => cluster.callApi(`GET /v1/${what}`, {}));
  }
  const deletion = `snapshot delete --volume v0 --from ${range.from} --to ${range.to} --dry-run`;
  const lists = ["volume list", "volume show v0", "snapshot list", "snapshot list --volume v0"];
  for (const line of ["status", ...lists, "space", deletion]) {
    await time(`endisk ${line}`, async () => {
      const { code, output } = await runEndisk([...line.split(" "), "--data", cluster.data]);
      if (code !== 0) throw new Error(output);
    });
  }
  const browser = await launchBrowser();
  try {
    const { page } = await visit(browser, desk);
    await page.goto(cluster.dashboardLink);
    await page.getByText("owner", { exact: true }).waitFor();
    const tables = { "/volumes": "volumes", "/volumes/v0": "snapshots", "/space": "space" };
    for (const [path, kind] of Object.entries(tables)) {
      await time(`page ${path}`, async () => {
        await page.goto(`http://${cluster.api(1)}${path}`, { waitUntil: "commit" });
        await page.locator(`table.${kind} tbody tr`).first().waitFor();
      });
    }
  } finally {
    await browser.close();
    console.log(table(["in ms", "least", "median", "most", "CPU of bricks and command"], rows));
  }
}
