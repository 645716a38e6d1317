import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import type { BackupStatus } from "../../control/api/resources/backup-resources.ts";
import { runProgram } from "../../tools/linux/run-program-io.ts";
import { startGarage, storeKey } from "../harness/object-stores-io.ts";
import { root } from "../tiers/tiers.ts";
import { Cluster, waitMsMax } from "./cluster-io.ts";
import { until } from "./control-plane-io.ts";
import { assertHasRows, checkScript, Database, podSpec, writeBlock } from "./database-io.ts";
import { assertDriverRanClean, claim, installChart } from "./story-io.ts";

/**
 * Two clusters, one after the other, share only an S3 store and the recovery file. The operator's
 * commands are read from the guide, with nothing changed but the store's address.
 */

const guide = readFileSync(join(root, "docs/guides/kubernetes-backups.md"), "utf8");
const folder = mkdtempSync(join(tmpdir(), "endisk-disaster-"));
const store = await startGarage();
/** A lab's network has no way out, so it reaches the store through a Unix socket. */
const socket = join(folder, "store.sock");
const relay = spawn("socat", [`UNIX-LISTEN:${socket},fork`, `TCP:${new URL(store.endpoint).host}`]);
let backedUpRows: string[] = [];

after(async () => {
  relay.kill();
  await store.close();
  rmSync(folder, { recursive: true });
});

test("a claim is backed up while SQLite writes, and then all machines are destroyed", () =>
  withCluster(async (cluster, database) => {
    await cluster.kubectl("create", "namespace", "shop");
    const gold = { storageClassName: "endisk-gold" };
    const raw = claim("raw", "16Mi", { ...gold, volumeMode: "Block" });
    await cluster.create(claim("data", "256Mi", gold), raw);
    await until("an event that names the missing schedule", waitMsMax, async () =>
      /schedule\/backups=gold/.test(await cluster.kubectl("events")),
    );
    writeFileSync(join(folder, "s3.txt"), Object.values(storeKey).join("\n"));
    await follow(cluster, "Add a repository");
    rmSync(join(folder, "s3.txt"));
    await follow(cluster, "Schedule snapshots and backups");
    await database.create();
    await database.untilWriting("worker-1");
    await database.sh(writeBlock(1, "saved"));
    const names = (await cluster.status()).volumes.map(({ name }) => name);
    await cluster.endisk("backup", "create", ...names);
    backedUpRows = [...database.committed];
  }));

test("by the guide, SQLite opens clean in a claim of its old name, which lives on", () =>
  withCluster(async (cluster, database) => {
    await follow(cluster, "After a disaster");
    await follow(cluster, "Schedule snapshots and backups");
    // A reader comes first, because the writer would make the same rows in an empty database.
    await assertReads(cluster, new Set(backedUpRows));
    await database.create();
    await database.untilWriting("worker-1");
    assert.equal(await database.readBlock(1), "saved");
    await until("the schedule to back up both claims", waitMsMax, async () => {
      const { items } = await cluster.endisk<{ items: BackupStatus[] }>("backup", "status");
      return items.filter(({ lastGoodAt }) => lastGoodAt).length === 2;
    });

    const larger = { spec: { resources: { requests: { storage: "512Mi" } } } };
    await cluster.kubectl("patch", "pvc/data", `--patch=${JSON.stringify(larger)}`);
    await cluster.untilObject("pvc/data", "grown", (it) => it.status.capacity.storage === "512Mi");

    await database.readLog();
    await cluster.kubectl("delete", "namespace", "shop");
    await cluster.untilObject("pv", "gone", ({ items }) => items.length === 0);
    assert.deepEqual((await cluster.status()).volumes, []);
    await cluster.kubectl("create", "namespace", "shop");
    await follow(cluster, "Undelete a claim");
    await assertReads(cluster, database.committed);
    await assertDriverRanClean(cluster);
  }));

/** Runs `act` on a new cluster with the guide's classes, in the namespace "shop". */
async function withCluster(act: (cluster: Cluster, database: Database) => Promise<void>) {
  const cluster = await Cluster.start(1);
  const inner = spawn(...cluster.onNetwork("socat", "TCP-LISTEN:9000,fork", `UNIX:${socket}`));
  try {
    writeFileSync(join(folder, "values.yaml"), blockAfter("Schedule snapshots", "yaml"));
    await installChart(cluster, `--values=${folder}/values.yaml`);
    await cluster.kubectl("config", "set-context", "--current", "--namespace=shop");
    await cluster.untilObject("csinode/worker-1", "registered", (it) => it.spec.drivers.length > 0);
    await act(cluster, new Database(cluster));
  } catch (error) {
    console.log(error, await cluster.describe());
    throw error;
  } finally {
    inner.kill();
    await cluster.close();
  }
}

async function assertReads(cluster: Cluster, rows: ReadonlySet<string>): Promise<void> {
  await cluster.untilObject("serviceaccount/default", "there", () => true);
  const spec = { ...podSpec("data", checkScript), restartPolicy: "Never" };
  await cluster.create({ apiVersion: "v1", kind: "Pod", metadata: { name: "reader" }, spec });
  await cluster.untilObject("pod/reader", "done", (it) => /Succeeded|Failed/.test(it.status.phase));
  assertHasRows(await cluster.kubectl("logs", "reader"), rows);
}

function blockAfter(heading: string, language: string): string {
  return guide.split(`# ${heading}`)[1]!.split(`\`\`\`${language}\n`)[1]!.split("```")[0]!;
}

async function follow({ plane }: Cluster, heading: string): Promise<void> {
  const commands = blockAfter(heading, "sh")
    .replace("s3://backup/", "s3://plain/")
    .replace("https://s3.example.org", `http://10.0.0.254:9000 --region ${store.region}`);
  const script = `cd ${folder}; PATH=${plane.binFolder}:$PATH; ${blockAfter("Protect", "sh")}${commands}`;
  const { exit, stderr } = await runProgram("bash", ["-eo", "pipefail", "-c", script], {
    timeoutMs: waitMsMax,
  });
  assert.equal(exit, 0, stderr);
}
