import assert from "node:assert/strict";
import { test } from "node:test";
import { isReachable } from "../../../brick/cluster/cluster-state.ts";
import { simClient } from "../engine/sim-client.ts";
import { SimCluster } from "../sim-cluster.ts";
import { apiAt } from "../testing/sim-api.ts";

/** Idempotence of calls that create something under an id that the caller chooses. */

const sizeBytes = 2 ** 24;
const id = (last: number) => last.toString(16).padStart(32, "0");

test("no two volumes have the same WWN, whatever uuids the caller chooses", async () => {
  const cluster = await SimCluster.start();
  const create = (name: string, last: number) =>
    cluster.api("POST /v1/volumes", { name, sizeBytes, copies: 2, uuid: id(last) });
  const made = [await create("a", 1), await create("b", 2)];
  await cluster.api("POST /v1/snapshots", { id: id(3), name: "now", volumes: ["a"] });
  made.push(
    (await cluster.api("POST /v1/volumes/{name}/clone", { name: "a", as: "c", snapshot: "now" }))
      .volume,
  );
  await cluster.submit({ type: "deleteVolume", uuid: id(2), keepMs: 0, sessions: [] });
  made.push(await create("b", 2));
  assert.equal(new Set(made.map(({ wwn }) => wwn)).size, 4);
  const back = await cluster.api("POST /v1/volumes/{name}/rollback", {
    name: "a",
    snapshot: "now",
    force: true,
  });
  assert.equal(back.volume.wwn, made[0]!.wwn);
});

test("a new volume's free space counts a brick that has just come up", async () => {
  const cluster = await SimCluster.start();
  const isUp = () => isReachable(cluster.node(1).control.state().bricks[3]!);
  const server = apiAt(cluster.node(1));
  const { api } = simClient(cluster, () => server);
  const create = async (name: string) =>
    (await api("POST /v1/volumes", { name, sizeBytes: 2 ** 42, copies: 1 })).freeBytes;
  cluster.crash(3);
  await cluster.until(() => !isUp());
  const cachedMs = cluster.world.clock.nowMs;
  const perBrickBytes = (await create("before")) / 2;
  cluster.start(3);
  await cluster.until(isUp);
  assert.equal(Math.round((await create("after")) / perBrickBytes), 3);
  assert.ok(cluster.world.clock.nowMs - cachedMs < 1000, "the cached reports had expired anyway");
});

test("a repeated create succeeds only if it asks for the same volume", async () => {
  const cluster = await SimCluster.start();
  const first = await cluster.api("POST /v1/volumes", {
    name: "a",
    sizeBytes,
    copies: 2,
    uuid: id(1),
  });
  assert.equal(
    (await cluster.api("POST /v1/volumes", { name: "a", sizeBytes, copies: 2, uuid: id(1) })).wwn,
    first.wwn,
  );
  const other = (name: string, sizeBytes: number, copies: number, encrypt: boolean, uuid: string) =>
    cluster.refusal("POST /v1/volumes", { name, sizeBytes, copies, encrypt, uuid });
  assert.match(
    await other("a", 2 * sizeBytes, 2, false, id(1)),
    /^exists: .*its size is 16MiB, not 32MiB/,
  );
  assert.match(await other("a", sizeBytes, 3, false, id(1)), /^exists: .*copies is 2, not 3/);
  assert.match(
    await other("a", sizeBytes, 2, true, id(1)),
    /^exists: .*encrypted is false, not true/,
  );
  assert.match(await other("b", sizeBytes, 2, false, id(1)), /^exists: .*is that of volume a/);
  assert.match(
    await other("a", sizeBytes, 2, false, id(2)),
    /^exists: .*it exists; choose another name/,
  );
});

test("a destroyed volume's uuid cannot be reused while a host still tries to reach it", async () => {
  const cluster = await SimCluster.start();
  await cluster.api("POST /v1/volumes", { name: "a", sizeBytes, copies: 2, uuid: id(1) });
  const sessions = ["iqn.2026-11.test:host,i,0x800000000001"];
  await cluster.submit({ type: "deleteVolume", uuid: id(1), keepMs: 0, sessions });
  assert.match(
    await cluster.refusal("POST /v1/volumes", { name: "a", sizeBytes, copies: 2, uuid: id(1) }),
    /^exists: .*may still reconnect/,
  );
});

test("a repeated snapshot succeeds only if it names the same volumes", async () => {
  const cluster = await SimCluster.start();
  await cluster.api("POST /v1/volumes", { name: "a", sizeBytes, copies: 2 });
  for (const volumes of [
    ["a", "disk0"],
    ["disk0", "a"],
  ]) {
    await cluster.api("POST /v1/snapshots", { id: id(1), name: "both", volumes });
  }
  assert.match(
    await cluster.refusal("POST /v1/snapshots", { id: id(1), name: "both", volumes: ["a"] }),
    /^exists: .*is another snapshot/,
  );
});

test("a volume that wants more copies than there are bricks still shows free space", async () => {
  const { api } = await SimCluster.start();
  const made = await api("POST /v1/volumes", { name: "wide", sizeBytes, copies: 4 });
  assert.equal(made.freeBytes, sizeBytes);
});
