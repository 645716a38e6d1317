import assert from "node:assert/strict";
import { cpSync, existsSync, mkdirSync, readdirSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { diskProbePath } from "../../brick/metrics/disk-probe.ts";
import { runEndisk } from "../harness/endisk-io.ts";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { qemuIo } from "../harness/run-tool-io.ts";

/** Runs a real brick whose index is in another folder (`--index`). */

const cluster = new RealCluster({
  bricks: 2,
  restart: false,
  capacity: "256MiB",
  volumes: ["disk0:64MiB"],
});
after(() => cluster.dispose());

const at = (...names: string[]) => join(cluster.folder, ...names);
const indexOf = (brick: number) => at("flash", `brick-${brick}`, "index");
const runBrick = (...args: string[]) =>
  runEndisk(["brick", "--data", cluster.brickFolder(1), ...args]);

async function killBricks(): Promise<void> {
  for (const brick of [1, 2]) cluster.kill(brick);
  for (const brick of [1, 2]) await cluster.waitGone(brick);
  await cluster.stop();
}

async function assertRefused(why: RegExp, ...args: string[]): Promise<void> {
  const { code, output } = await runBrick(...args);
  assert.notEqual(code, 0, output);
  assert.match(output, why);
}

test("indexes move to flash, survive kill -9, and no wrong one is ever used", async () => {
  await cluster.start();
  await qemuIo(cluster.url(1), "write -P 1 0 1M");
  await cluster.stop();
  mkdirSync(at("flash"));
  await cluster.start({ upArgs: ["--index", at("flash")] });
  await qemuIo(cluster.url(1), "write -P 2 1M 1M");
  cpSync(cluster.brickFolder(1), at("clone"), { recursive: true });
  const clone = await runEndisk(["brick", "--data", at("clone")]);
  assert.match(clone.output, /the index in .* is in use by another process/);
  await killBricks();
  cpSync(indexOf(1), at("older"), { recursive: true });

  // The place is remembered.
  await cluster.start();
  await qemuIo(cluster.url(1), "write -P 3 2M 1M");
  await killBricks();

  await assertRefused(/is not this brick's index/, "--index", at("flash", "brick-2"));
  await assertRefused(/cannot copy the index there/, "--index", at("unmounted", "deep"));
  renameSync(indexOf(1), at("right"));
  await assertRefused(/index .* is missing or empty/);
  assert.deepEqual(readdirSync(at("flash", "brick-1")), [diskProbePath]);
  renameSync(at("older"), indexOf(1));
  await assertRefused(/of different starts/);
  const rescue = ["rescue", "disk0", "--data", cluster.brickFolder(1), "--to"];
  const blind = await runEndisk([...rescue, at("blind.img")]);
  assert.match(blind.output, /is read without its index/);
  rmSync(indexOf(1), { recursive: true });
  renameSync(at("right"), indexOf(1));
  const rescued = await runEndisk([...rescue, at("rescued.img")]);
  assert.equal(rescued.code, 0, rescued.output);
  assert.doesNotMatch(rescued.output, /index/);
  await qemuIo(at("rescued.img"), "read -P 3 2M 1M");

  // The disk is mounted elsewhere.
  renameSync(at("flash"), at("moved"));
  await cluster.start({ upArgs: ["--index", at("moved")] });
  for (const mib of [0, 1, 2]) await qemuIo(cluster.url(1), `read -P ${mib + 1} ${mib}M 1M`);
  assert.equal(existsSync(join(cluster.brickFolder(1), "store", "index")), false);
});

test("a new brick begins with its index on flash", async () => {
  await cluster.stop();
  rmSync(cluster.data, { recursive: true });
  mkdirSync(at("flash"));
  await cluster.start({ bricks: 1, upArgs: ["--index", at("flash")] });
  await qemuIo(cluster.url(1), "write -P 4 0 1M");
  assert.ok(readdirSync(indexOf(1)).includes("CURRENT"));
  assert.equal(existsSync(join(cluster.brickFolder(1), "store", "index")), false);
});
