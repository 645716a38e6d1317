import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { MiB } from "../../../brick/sizes.ts";
import type { BackupStatusSummary, BackupSummary } from "../../../control/api/backup-api.ts";
import type { Event, Volume } from "../../../control/api/resources/cluster-resources.ts";
import type { FromPast, PastSummary } from "../../../control/api/snapshot-api.ts";
import { ClusterScene } from "../rules/testing/cluster-scene.ts";
import { volumeName } from "../sim-cluster.ts";
import { apiAt } from "../testing/sim-api.ts";
import { beginOperating } from "./operator.ts";

test("all that a volume has follows it to its new name, and nothing to the old one", async () => {
  const { cluster, operator } = await beginOperating(1, "another brick");
  const { world } = cluster;
  const order = <Value>(verb: string, fields: object) =>
    world.complete(operator.order<Value>(verb, fields));
  const { name, initiator } = await world.complete(operator.access());
  const repository = await world.complete(operator.repository());
  const [volumes, keep] = [[name], { daily: 7 }];
  await order("SnapshotCreate", { id: operator.id(), name: "before", volumes });
  await order("SnapshotSchedule", { volumes, keep });
  await order("VolumeJournal", { name, rule: { windowMs: 3_600_000, everyMs: 10_000 } });
  await order("BackupSchedule", { volumes, repository, rule: { everyMs: 86_400_000, keep } });
  await world.runUntil(() => cluster.anyNode()!.control.state().backedUp.length === 1);
  const before = await order<Volume>("VolumeShow", { name });

  const rename = { name, to: "db", force: false };
  const after = await order<Volume>("VolumeRename", rename);
  assert.deepEqual([after.uuid, after.wwn], [before.uuid, before.wwn]);
  assert.deepEqual(
    [after.target, after.access],
    ["iqn.2026-11.endisk:db", [{ initiator, lun: -1 }]],
  );
  assert.deepEqual(await order("VolumeRename", rename), after, "it can be repeated");
  const { events } = await order<{ events: Event[] }>("Events", { since: 0 });
  const told = events.filter(({ subject }) => subject === "volume db");
  assert.deepEqual(
    told.filter(({ kind }) => kind.startsWith("volume_")).map(({ text }) => text),
    [`volume ${name} is renamed to db`],
  );

  await order("VolumeCreate", { name, sizeBytes: MiB, copies: 2, encrypt: false });
  const again = await world.complete(operator.ask("VolumeRename", rename));
  assert.equal(again.ok || again.fault.code, "exists", "now another volume has the old name");
  const none = { snapshots: [], schedules: [], journals: [] };
  assert.deepEqual(await order("SnapshotList", { volume: name }), none);
  const past = await order<PastSummary>("SnapshotList", { volume: "db" });
  assert.deepEqual([past.schedules[0]!.volumes, past.journals[0]!.volume], [["db"], "db"]);
  const { backupStatuses } = await order<{ backupStatuses: BackupStatusSummary[] }>("Backups", {});
  assert.deepEqual(
    backupStatuses.map(({ volume, lastGoodMs }) => [volume, lastGoodMs > 0]),
    [["db", true]],
  );
  const { backups } = await order<{ backups: BackupSummary[] }>("BackupList", {
    repository,
    volume: "db",
  });
  assert.deepEqual(
    backups.map(({ volume }) => volume),
    [name],
  );
  const from = { snapshot: "before", atMs: 0 };
  const clone = await order<FromPast>("VolumeClone", {
    source: "db",
    name: "copy",
    from,
    readOnly: false,
  });
  assert.equal(clone.volume.formerName, undefined);
  for (const volume of ["db", "copy"]) {
    const read = await world.complete(cluster.volumeAt(operator.absent, volume)!.read(0, 512));
    assert.deepEqual(read.ok && Buffer.concat(read.buffers), Buffer.alloc(512, name));
  }
});

test("a shrink that is under way does not hit the next volume of that name", async () => {
  const scene = await ClusterScene.begin();
  const { cluster } = scene;
  const [first, next] = [scene.state.volumes[volumeName]!, "1".repeat(32)];
  await cluster.addVolume("next", next);
  const asked = scene.otherThan(scene.raftLeader);
  await scene.write(asked, 100, "tail");
  // The shrink unmaps the tail first. Hold it there while the names change.
  const volume = scene.node(asked).volumes.open(volumeName)!;
  const unmapped = Promise.withResolvers<{ ok: true }>();
  const unmap = mock.method(volume, "unmap", () => unmapped.promise);
  const shrunk = apiAt(scene.node(asked))("POST /v1/volumes/{name}/resize", {
    name: volumeName,
    sizeBytes: MiB,
    shrink: true,
  });
  await scene.until(() => unmap.mock.callCount() > 0);
  await cluster.submit({ type: "renameVolume", uuid: first.uuid, name: "old", sessions: [] });
  await cluster.submit({ type: "renameVolume", uuid: next, name: volumeName, sessions: [] });
  unmapped.resolve({ ok: true });
  const reply = await cluster.world.complete(shrunk);
  assert.equal(scene.state.volumes[volumeName]!.sizeBytes, first.sizeBytes);
  assert.match(reply.ok ? "" : reply.fault.message, /another volume has that name now/);
});
