import assert from "node:assert/strict";
import { test } from "node:test";
import { isReachable } from "../../../brick/cluster/cluster-state.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import { ClusterScene } from "../rules/testing/cluster-scene.ts";
import { apiAt } from "../testing/sim-api.ts";

/** Idempotence of calls that create something under an id that the caller chooses. */

const sizeBytes = 2 ** 24;
const id = (last: number) => last.toString(16).padStart(32, "0");

async function begin() {
  const scene = await ClusterScene.begin();
  const { world } = scene.cluster;
  const api = apiAt(scene.node(1), { prng: world.prng });
  const done = async <T>(call: Promise<AdminReply<T>>) => {
    const reply = await world.complete(call);
    assert.ok(reply.ok, JSON.stringify(reply));
    return reply.value;
  };
  const refusal = async (call: Promise<AdminReply<unknown>>) => {
    const reply = await world.complete(call);
    assert.ok(!reply.ok, "it was accepted");
    assert.equal(reply.fault.code, "exists");
    return reply.fault.message;
  };
  return { scene, api, done, refusal };
}

test("no two volumes have the same WWN, whatever uuids the caller chooses", async () => {
  const { scene, api, done } = await begin();
  const create = (name: string, last: number) =>
    done(api("POST /v1/volumes", { name, sizeBytes, copies: 2, uuid: id(last) }));
  const made = [await create("a", 1), await create("b", 2)];
  await done(api("POST /v1/snapshots", { id: id(3), name: "now", volumes: ["a"] }));
  made.push(
    (await done(api("POST /v1/volumes/{name}/clone", { name: "a", as: "c", snapshot: "now" })))
      .volume,
  );
  await scene.cluster.submit({ type: "deleteVolume", uuid: id(2), keepMs: 0, sessions: [] });
  made.push(await create("b", 2));
  assert.equal(new Set(made.map(({ wwn }) => wwn)).size, 4);
  const back = await done(
    api("POST /v1/volumes/{name}/rollback", { name: "a", snapshot: "now", force: true }),
  );
  assert.equal(back.volume.wwn, made[0]!.wwn);
});

test("a new volume's free space counts a brick that has just come up", async () => {
  const { scene, api, done } = await begin();
  const { cluster } = scene;
  const isUp = () => isReachable(scene.node(1).control.state().bricks[3]!);
  const create = async (name: string) =>
    (await done(api("POST /v1/volumes", { name, sizeBytes, copies: 3 }))).freeBytes;
  cluster.crash(3);
  await cluster.world.runUntil(() => !isUp(), 60_000);
  assert.equal(await create("before"), 0);
  cluster.start(3);
  await cluster.world.runUntil(isUp, 60_000);
  assert.equal(await create("after"), sizeBytes);
});

test("a repeated create succeeds only if it asks for the same volume", async () => {
  const { api, done, refusal } = await begin();
  const first = await done(
    api("POST /v1/volumes", { name: "a", sizeBytes, copies: 2, uuid: id(1) }),
  );
  assert.equal(
    (await done(api("POST /v1/volumes", { name: "a", sizeBytes, copies: 2, uuid: id(1) }))).wwn,
    first.wwn,
  );
  const other = (name: string, sizeBytes: number, copies: number, encrypt: boolean, uuid: string) =>
    refusal(api("POST /v1/volumes", { name, sizeBytes, copies, encrypt, uuid }));
  assert.match(
    await other("a", 2 * sizeBytes, 2, false, id(1)),
    /sizeBytes is 16777216, not 33554432/,
  );
  assert.match(await other("a", sizeBytes, 3, false, id(1)), /copies is 2, not 3/);
  assert.match(await other("a", sizeBytes, 2, true, id(1)), /encrypted is false, not true/);
  assert.match(await other("b", sizeBytes, 2, false, id(1)), /is that of volume a/);
  assert.match(await other("a", sizeBytes, 2, false, id(2)), /it exists; choose another name/);
});

test("a destroyed volume's uuid cannot be reused while a host still tries to reach it", async () => {
  const { scene, api, done, refusal } = await begin();
  await done(api("POST /v1/volumes", { name: "a", sizeBytes, copies: 2, uuid: id(1) }));
  const sessions = ["iqn.2026-11.test:host,i,0x800000000001"];
  await scene.cluster.submit({ type: "deleteVolume", uuid: id(1), keepMs: 0, sessions });
  assert.match(
    await refusal(api("POST /v1/volumes", { name: "a", sizeBytes, copies: 2, uuid: id(1) })),
    /may still reconnect/,
  );
});

test("a repeated snapshot succeeds only if it names the same volumes", async () => {
  const { api, done, refusal } = await begin();
  await done(api("POST /v1/volumes", { name: "a", sizeBytes, copies: 2 }));
  for (const volumes of [
    ["a", "disk0"],
    ["disk0", "a"],
  ]) {
    await done(api("POST /v1/snapshots", { id: id(1), name: "both", volumes }));
  }
  assert.match(
    await refusal(api("POST /v1/snapshots", { id: id(1), name: "both", volumes: ["a"] })),
    /is another snapshot/,
  );
});
