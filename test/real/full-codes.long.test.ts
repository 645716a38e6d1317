import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { grainBytes, MiB } from "../../brick/sizes.ts";
import { VerifiedLoad } from "../harness/load/verified-load-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";
import { run } from "../harness/run-tool-io.ts";

/** Code 4+2 on six real bricks that are 70 % full, while a host writes to the same volume. */

const name = "disk0";
const imageBytes = 536 * MiB;
const cluster = new RealCluster({
  bricks: 6,
  restart: false,
  volumes: ["disk0:1GiB"],
  capacity: "256MiB",
});
const image = () => join(cluster.folder, "media.img");
let load: VerifiedLoad;

/** Waits until no job is left and `/ready` passes. The host must not have noticed anything. */
async function waitForWork(): Promise<void> {
  let jobs: unknown[] = [];
  const isOver = async () => {
    assert.ok(await load.progress(10));
    const status = await cluster.status();
    jobs = status.jobs;
    const ready = await fetch(`http://${cluster.api(1)}/ready`);
    await ready.body?.cancel();
    return jobs.length === 0 && status.volumes[0]!.copiesMade === 3 && ready.ok;
  };
  await cluster.waitFor("the end of all jobs", isOver, {
    limitMs: 600_000,
    found: () => JSON.stringify(jobs),
  });
  assert.deepEqual(load.report.violations, []);
  const refusals = Object.keys(load.report.refusals).filter((it) => !/\b6\//.test(it));
  assert.deepEqual(refusals, [], "only unit attentions are expected");
}

async function addBrick(number: number): Promise<void> {
  await cluster.startBrick(number);
  await cluster.waitHealthy(number);
}

before(async () => {
  await cluster.start();
  for (let at = 0; at < imageBytes; at += MiB) appendFileSync(image(), randomBytes(MiB));
  await run("qemu-img", "convert", "-n", "-f", "raw", "-O", "raw", image(), cluster.url(1));
  await cluster.callApi("POST /v1/settings", { backgroundPercent: 80 });
  await cluster.callApi("POST /v1/rebalance", { mode: "off" });
  load = new VerifiedLoad({
    portals: [cluster.portal(1)],
    target: targetOf(name),
    offsetBytes: imageBytes,
    areaBytes: 8 * MiB,
    depth: 2,
    commandsPerSecond: 10,
    seed: Number(process.env.SEED ?? 1),
  });
  load.start();
  assert.ok(await load.progress(20));
});
after(async () => {
  await load?.stop();
  await cluster.dispose();
});

test("three copies are refused, and the data go straight to 4+2", async (t) => {
  await assert.rejects(cluster.endisk("volume", "set", name, "--copies", "3"), /takes about 5\d\d/);
  await cluster.endisk("volume", "set", name, "--code", "4+2");
  await waitForWork();
  const { coding } = await cluster.callApi("GET /v1/volumes/{name}", { name });
  // A hedged write can leave a third copy, which garbage collection now enters into the map. Such
  // a chunk lacks no redundancy, so it is coded only when it is cold.
  const foundCount = await cluster.total("endisk_gc_corrections_total", [1, 2, 3, 4, 5, 6]);
  const found = `${coding!.codedBytes} bytes are coded, and ${foundCount} third copies were found`;
  assert.ok(coding!.codedBytes + foundCount * grainBytes >= imageBytes, found);
  t.diagnostic(found);
  const { items } = await cluster.callApi("GET /v1/events", { limit: 1000 });
  assert.deepEqual(
    items.filter(({ kind }) => kind === "brick_full"),
    [],
  );
  t.diagnostic(`the longest pause was ${Math.round(load.takePauseMs())} ms`);
});

test("the fragments of a lost brick are rebuilt on a new one", async () => {
  await addBrick(7);
  cluster.kill(6);
  const remove = () => cluster.tryEndisk("brick", "remove", "6", "--lost");
  await cluster.waitFor("the removal", async () => (await remove()).code === 0);
  await waitForWork();
});

test("a brick with fragments is drained and removed", async () => {
  await addBrick(8);
  await cluster.endisk("brick", "drain", "5");
  await waitForWork();
  await cluster.endisk("brick", "drain", "5", "--wait");
  await cluster.endisk("brick", "remove", "5");
  await cluster.waitFullyReplicated();
});

test("all data are right without two more of the first bricks", async () => {
  await load.stop();
  for (const brick of [3, 4]) cluster.kill(brick);
  assert.deepEqual(await load.verify(cluster.portal(1)), []);
  const read = join(cluster.folder, "read.img");
  await run("qemu-img", "convert", "-f", "raw", "-O", "raw", cluster.url(1), read);
  await run("cmp", "-n", String(imageBytes), image(), read);
});
