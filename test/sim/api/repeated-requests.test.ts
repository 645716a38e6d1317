import assert from "node:assert/strict";
import { test } from "node:test";
import {
  MemoryWorker,
  memoryIdentity,
} from "../../../brick/backup/worker/testing/memory-worker.ts";
import { apiAt } from "../testing/sim-api.ts";
import { beginOperating } from "../verbs/operator.ts";

/** A client that got no reply repeats its request with the same id. It must take effect once. */

const clone = "POST /v1/volumes/{name}/clone";
const rollback = "POST /v1/volumes/{name}/rollback";
const restore = "POST /v1/backups/{backup}/restore";

/** A volume whose first sector was 1 in snapshot "first", and 2 in snapshot "second". */
async function begin() {
  const scene = await beginOperating(1, "another brick");
  const { cluster, world, operator, order, gateway } = scene;
  const name = await world.complete(operator.volume());
  const write = async (byte: number) => {
    const written = cluster.volumeAt(gateway, name)!.write(0, [Buffer.alloc(512, byte)]);
    assert.ok((await world.complete(written)).ok);
  };
  const read = async () => {
    const found = await world.complete(cluster.volumeAt(gateway, name)!.read(0, 512));
    return found.ok && found.buffers[0]![0];
  };
  for (const [at, snapshot] of ["first", "second"].entries()) {
    await write(at + 1);
    await order("POST /v1/snapshots", { name: snapshot, volumes: [name] });
  }
  const state = () => cluster.node(scene.asked).control.state();
  return { ...scene, name, write, read, state };
}

test("a repeated clone request returns the same clone, unless its parameters differ", async () => {
  const { operator, order, refusal, name } = await begin();
  const request = { name, snapshot: "first", as: "copy", uuid: operator.id() };
  const first = await order(clone, request);
  assert.deepEqual(await order(clone, request), first);
  assert.match(await refusal(clone, { ...request, snapshot: "second" }), /^exists: .*began as/);
  assert.match(await refusal(clone, { ...request, readOnly: true }), /readOnly is false, not true/);
  assert.match(await refusal(clone, { ...request, as: "other" }), /^exists: /);
  await order("POST /v1/snapshots/{name}/delete", { name: "first" });
  assert.equal((await order(clone, request)).volume.wwn, first.volume.wwn);
});

test("a volume shows whether it is read-only, and which snapshot it was cloned from", async () => {
  const { order, name } = await begin();
  const show = async (volume: string) => {
    const { readOnly, source } = await order("GET /v1/volumes/{name}", { name: volume });
    return [readOnly, source];
  };
  await order(clone, { name, snapshot: "first", as: "frozen", readOnly: true });
  await order(clone, { name, snapshot: "second", as: "copy" });
  assert.deepEqual(await show("frozen"), [true, { volume: name, snapshot: "first" }]);
  await order("POST /v1/snapshots", { name: "own", volumes: ["copy"] });
  await order(rollback, { name: "copy", snapshot: "own" });
  await order(rollback, { name, snapshot: "first" });
  assert.deepEqual(await show(name), [false, undefined], "a rollback is no source");
  assert.deepEqual(await show("copy"), [false, { volume: name, snapshot: "second" }]);
  await order("POST /v1/snapshots/{name}/delete", { name: "second" });
  assert.deepEqual(await show("copy"), [false, { volume: name }]);
});

test("repeating a rollback request does not undo the writes made since the rollback", async () => {
  const { operator, order, name, write, read, state } = await begin();
  const request = { name, snapshot: "first", id: operator.id() };
  const { undo } = await order(rollback, request);
  assert.equal(await read(), 1);
  await write(3);
  assert.equal((await order(rollback, request)).undo, undo);
  assert.deepEqual([await read(), state().snapshots.length], [3, 3]);
  await order(rollback, { name, snapshot: undo });
  await order(rollback, request);
  assert.equal(await read(), 2, "a late repeat does not revert a later rollback");
});

test("a rollback or clone to a time can be repeated, although that time now means a newer point", async () => {
  const { operator, order, name, write, read } = await begin();
  const at = new Date(operator.wallMs() + 30_000).toISOString();
  const cloning = { name, at, as: "copy", uuid: operator.id() };
  const { wwn } = (await order(clone, cloning)).volume;
  const request = { name, at, id: operator.id() };
  await order(rollback, request);
  await write(3);
  await order(rollback, request);
  assert.equal(await read(), 3);
  assert.equal((await order(clone, cloning)).volume.wwn, wwn);
});

test("two retries of an interrupted rollback roll back once, however they overlap", async () => {
  const { cluster, world, operator, name, state, asked } = await begin();
  const node = cluster.node(asked);
  const { uuid } = state().volumes[name]!;
  for (let delayMs = 0; delayMs < 60; delayMs += 4) {
    const request = { name, snapshot: "first", id: operator.id() };
    const undo = { id: request.id, name: `before-rollback-${delayMs}`, uuids: [uuid] };
    await world.complete(node.volumes.snapshots.take({ ...undo, kind: "named" }));
    const { branchNext } = state();
    const first = apiAt(node)(rollback, request);
    await world.runFor(delayMs);
    await world.complete(Promise.all([first, apiAt(node)(rollback, request)]));
    assert.equal(state().branchNext, branchNext + 1, `the second came ${delayMs} ms later`);
  }
});

test("a repository at the address of another one is refused before its store is touched", async (t) => {
  const { operator, order, refusal } = await beginOperating(1, "another brick");
  const request = operator.newRepository();
  await order("POST /v1/repositories", request);
  const made = t.mock.method(MemoryWorker.prototype, "examine");
  const { address } = request;
  const spellings = [address, `${address}/`, `/${address}/.`, `/mnt/..${address}`];
  for (const place of [...spellings.map((address) => ({ address })), { address, brick: 1 }]) {
    assert.match(await refusal("POST /v1/repositories", { ...place, name: "twin" }), /already/);
  }
  const again = await refusal("POST /v1/repositories", { address, name: "twin" });
  assert.match(again, /cannot add repository twin/);
  assert.equal(made.mock.callCount(), 0);
});

test("a rollback is refused if its id was used for another target or a snapshot", async () => {
  const { operator, order, refusal, name, read, state } = await begin();
  const request = { name, snapshot: "first", id: operator.id() };
  await order(rollback, request);
  assert.match(await refusal(rollback, { ...request, snapshot: "second" }), /^exists: .*another/);
  const { id } = state().snapshots.find((snapshot) => snapshot.name === "second")!;
  assert.match(await refusal(rollback, { ...request, id }), /^exists: .*of snapshot second/);
  assert.equal(await read(), 1);
});

test("repeating a backup request starts no second backup, during or after the first", async () => {
  const { world, operator, store, order, refusal, name, state } = await begin();
  const repository = await world.complete(operator.repository());
  const request = { volumes: [name], repository, id: operator.id() };
  store.pauseMs = 5000;
  await order("POST /v1/backups", request);
  await order("POST /v1/backups", request);
  assert.deepEqual(Object.keys(state().backupRuns), [request.id]);
  assert.match(await refusal("POST /v1/backups", { ...request, volumes: ["disk0"] }), /^exists: /);
  await world.runUntil(() => state().backedUp.length === 1);
  const { items } = await order("POST /v1/backups", request);
  assert.equal(items[0]!.digest, state().backedUp[0]!.digest);
  await world.runFor(10_000);
  assert.equal(store.repositories.runs, 1);
  const elsewhere = { ...request, repository: await world.complete(operator.repository()) };
  assert.match(await refusal("POST /v1/backups", elsewhere), /^exists: /);
});

test("a repeated restore request returns the same volume, unless the backup differs", async () => {
  const { world, operator, store, order, refusal, state } = await begin();
  const backup = await world.complete(operator.backup());
  const other = await world.complete(operator.backup());
  const request = { ...backup, as: "old", uuid: operator.id() };
  store.pauseMs = 5000;
  const { wwn, source } = await order(restore, request);
  assert.deepEqual(source, { backup: backup.backup });
  assert.equal((await order(restore, request)).wwn, wwn);
  assert.match(await refusal(restore, { ...request, ...other }), /^exists: .*began as/);
  assert.match(await refusal(restore, { ...request, uuid: operator.id() }), /^exists: /);
  store.pauseMs = 0;
  await world.runUntil(() => state().volumes.old!.restore === undefined, 120_000);
  assert.equal((await order(restore, request)).wwn, wwn);
});

test("fetching a recovery file makes no repository below an empty mount point", async () => {
  const { order, refusal, store } = await beginOperating(1, "another brick");
  const fetch = "GET /v1/repositories/{name}/recovery-file";
  const [name, address] = ["usb", "/mnt/usb"];
  const made = await order("POST /v1/repositories", { name, address });
  assert.deepEqual(await order(fetch, { name }), made);
  store.repositories.backups.delete(address);
  assert.match(await refusal(fetch, { name }), /there is no repository/);
  assert.equal(store.repositories.backups.has(address), false);
});

test("repeating repository create returns the recovery file until the key is confirmed", async () => {
  const { operator, order, refusal } = await beginOperating(1, "another brick");
  const create = "POST /v1/repositories";
  const request = {
    name: "away",
    address: "s3://end/a",
    secretAccessKey: "mine",
    id: operator.id(),
  };
  const first = await order(create, request);
  assert.match(first.recoveryFile, new RegExp(memoryIdentity));
  assert.deepEqual(await order(create, request), first);
  // The command line draws a new id each time it is run.
  assert.deepEqual(await order(create, { ...request, id: operator.id() }), first);
  const differences = [
    { secretAccessKey: "guess" },
    { address: "s3://end/b" },
    { region: "north" },
    { brick: 1 },
    { bytesPerSecondMax: 2 ** 20 },
    { encrypt: false },
    { name: "other" },
  ];
  for (const difference of differences) {
    assert.match(await refusal(create, { ...request, ...difference }), /^exists: /);
  }
  await order("POST /v1/repositories/{name}/confirm", { name: request.name, key: memoryIdentity });
  assert.match(await refusal(create, request), /^exists: /);
});
