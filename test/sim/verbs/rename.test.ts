import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { MiB } from "../../../brick/sizes.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { apiAt } from "../testing/sim-api.ts";
import { beginOperating } from "./operator.ts";

test("a renamed volume keeps its WWN, access, snapshots, schedules and backups", async () => {
  const { cluster, world, operator, order, refusal } = await beginOperating(1, "another brick");
  const { name, to: host } = await world.complete(operator.access());
  const repository = await world.complete(operator.repository());
  const [volumes, keep] = [[name], { daily: 7 }];
  await order("POST /v1/snapshots", { name: "before", volumes });
  await order("POST /v1/schedules", { volumes, keep });
  await order("POST /v1/volumes/{name}/journal", { name, windowSeconds: 3600 });
  await order("POST /v1/backup-schedules", { volumes, repository, keep });
  await world.runUntil(() => cluster.state.backedUp.length === 1);
  const before = await order("GET /v1/volumes/{name}", { name });

  const rename = ["POST /v1/volumes/{name}/rename", { name, to: "db" }] as const;
  const after = await order(...rename);
  assert.deepEqual([after.uuid, after.wwn], [before.uuid, before.wwn]);
  assert.deepEqual([after.target, after.allowed], ["iqn.2026-11.endisk:db", [{ host }]]);
  assert.deepEqual(await order(...rename), after, "it can be repeated");
  const { items: events } = await order("GET /v1/events", { internal: true });
  const told = events.filter(({ subject }) => subject === "volume db");
  assert.deepEqual(
    told.filter(({ kind }) => kind.startsWith("volume_")).map(({ text }) => text),
    [`volume ${name} is renamed to db`],
  );

  await order("POST /v1/volumes", { name, sizeBytes: MiB });
  assert.match(await refusal(...rename), /^exists/, "now another volume has the old name");
  for (const route of ["GET /v1/snapshots", "GET /v1/schedules", "GET /v1/journals"] as const) {
    assert.deepEqual(await order(route, { volume: name }), { items: [] });
  }
  const db = { volume: "db" };
  assert.deepEqual((await order("GET /v1/schedules", db)).items[0]!.volumes, ["db"]);
  assert.equal((await order("GET /v1/journals", db)).items[0]!.volume, "db");
  const { items: statuses } = await order("GET /v1/backup-status");
  assert.deepEqual(
    statuses.map(({ volume, lastGoodAt }) => [volume, lastGoodAt !== undefined]),
    [["db", true]],
  );
  const { items: backups } = await order("GET /v1/backups", { repository, ...db });
  assert.deepEqual(
    backups.map(({ volume }) => volume),
    [name],
  );
  const from = { name: "db", snapshot: "before" };
  const clone = await order("POST /v1/volumes/{name}/clone", { ...from, as: "copy" });
  assert.equal(clone.volume.formerName, undefined);
  for (const volume of ["db", "copy"]) {
    const read = await world.complete(cluster.volumeAt(operator.absent, volume)!.read(0, 512));
    assert.deepEqual(read.ok && Buffer.concat(read.buffers), Buffer.alloc(512, name));
  }
});

test("a shrink in flight does not affect another volume that takes over the name", async () => {
  const cluster = await SimCluster.start();
  const [first, next] = [cluster.state.volumes[volumeName]!, "1".repeat(32)];
  await cluster.addVolume("next", next);
  const asked = cluster.otherThan(cluster.raftLeader);
  await cluster.disk.writeText(asked, 100, "tail");
  // The shrink unmaps the tail first. Hold it there while the names change.
  const volume = cluster.node(asked).volumes.open(volumeName)!;
  const unmapped = Promise.withResolvers<{ ok: true }>();
  const unmap = mock.method(volume, "unmap", () => unmapped.promise);
  const shrunk = apiAt(cluster.node(asked))("POST /v1/volumes/{name}/resize", {
    name: volumeName,
    sizeBytes: MiB,
    shrink: true,
  });
  await cluster.until(() => unmap.mock.callCount() > 0);
  await cluster.submit({ type: "renameVolume", uuid: first.uuid, name: "old", sessions: [] });
  await cluster.submit({ type: "renameVolume", uuid: next, name: volumeName, sessions: [] });
  unmapped.resolve({ ok: true });
  const reply = await cluster.world.complete(shrunk);
  assert.equal(cluster.state.volumes[volumeName]!.sizeBytes, first.sizeBytes);
  assert.match(reply.ok ? "" : reply.fault.message, /another volume has that name now/);
});
