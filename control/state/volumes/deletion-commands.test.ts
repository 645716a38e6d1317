import assert from "node:assert/strict";
import { test } from "node:test";
import { type ClusterState, replicasWanted } from "../../../brick/cluster/cluster-state.ts";
import { noPressure } from "../../../brick/cluster/space/brick-space.ts";
import { noHealth } from "../bricks/brick-commands.ts";
import { isShortOfSpace } from "../bricks/free-space.ts";
import { isOrphaned, orphansMax } from "../hosts/orphans.ts";
import { deletion, TestCluster, uuid } from "../testing/test-cluster.ts";
import { deletedMax, destructionsDue, keepDeletedMs } from "./deletion-commands.ts";

const host = "iqn.2026-11.example:host";
const other = "iqn.2026-11.example:other";
const port = `${host},i,0x00023d000001`;
const disk = uuid(100);

function create(cluster: TestCluster, name: string, number: number, copies = 2): number {
  const sizes = { sizeBytes: 2 ** 30, copies, degradedWrites: true };
  return cluster.ok({ type: "createVolume", name, uuid: uuid(number), ...sizes });
}

function withDisk(copies = 2): TestCluster {
  const cluster = new TestCluster(3);
  create(cluster, "disk", 100, copies);
  return cluster;
}

const restore = (name: string) => ({ type: "restoreVolume", uuid: disk, name }) as const;
const destroy = (why: "asked" | "expired" | "space", volume = disk) =>
  ({ type: "destroyVolume", uuid: volume, why }) as const;
const due = (state: ClusterState, nowMs: number, shortSinceMs = Number.NEGATIVE_INFINITY) =>
  destructionsDue(state, nowMs, shortSinceMs).map((command) => [command.uuid, command.why]);

test("an undeleted volume is unchanged, and needs a new name if its old one is taken", () => {
  const cluster = withDisk(3);
  const before = cluster.state.volumes.disk!;
  cluster.ok(deletion(disk, 1000));
  assert.deepEqual(cluster.state.volumes, {});
  assert.equal(replicasWanted(cluster.state), 3, "its map is kept in as many copies");
  cluster.ok(restore("disk"));
  assert.deepEqual(cluster.state.volumes, { disk: before });
  assert.deepEqual(cluster.state.deleted, {});
  cluster.ok(deletion(disk, 1000));
  const branch = create(cluster, "disk", 101);
  assert.notEqual(branch, before.branch);
  assert.equal(cluster.refused(restore("disk")), "taken");
  cluster.ok(restore("old"));
  const { old } = cluster.state.volumes as ClusterState["volumes"];
  assert.deepEqual(old, { ...before, name: "old" });
  assert.equal(cluster.refused(restore("older")), "unknown");
});

test("a new volume cannot take the uuid of a deleted volume that is still restorable", () => {
  const cluster = withDisk();
  cluster.ok(deletion(disk, 1000));
  const again = { type: "createVolume", name: "new", uuid: disk, degradedWrites: true } as const;
  assert.equal(cluster.refused({ ...again, sizeBytes: 2 ** 30, copies: 1 }), "taken");
});

test("an undeleted volume returns to its last gateway, with a new attachment epoch", () => {
  const cluster = withDisk();
  const by = { brick: 2, boot: 1 };
  const attach = { type: "attach", uuid: disk, ...by, expectEpoch: 0, by } as const;
  assert.equal(cluster.ok(attach), 1);
  cluster.ok(deletion(disk, 1000));
  assert.deepEqual(cluster.state.attachments, {}, "the brick may be removed meanwhile");
  assert.equal(cluster.refused(attach), "unknown");
  cluster.ok(restore("disk"));
  assert.deepEqual(cluster.state.attachments[disk], { ...by, epoch: 2 });
  cluster.ok(deletion(disk, 1000));
  cluster.down(2);
  cluster.ok(restore("disk"));
  assert.deepEqual(cluster.state.attachments, {}, "its lease has ended: anybody may serve it");
});

test("restoring a volume does not bring back access that was revoked meanwhile", () => {
  const cluster = withDisk();
  for (const name of [host, other]) {
    cluster.ok({ type: "setInitiator", name, chap: null });
    cluster.ok({ type: "allowVolume", name: "disk", initiator: name, lun: 5 });
  }
  cluster.ok(deletion(disk, 1000));
  cluster.ok({ type: "removeInitiator", name: host });
  create(cluster, "new", 101);
  cluster.ok({ type: "allowVolume", name: "new", initiator: other, lun: 5 });
  cluster.ok(restore("disk"));
  assert.deepEqual(cluster.state.volumes.disk!.access, { [other]: { id: 11, lun: null } });
  cluster.ok(deletion(disk, 1000));
  cluster.ok({ type: "denyVolume", name: "new", initiator: other });
  cluster.ok({ type: "removeInitiator", name: other });
  cluster.ok({ type: "setInitiator", name: other, chap: null });
  cluster.ok(restore("disk"));
  assert.deepEqual(cluster.state.volumes.disk!.access, {}, "nobody, which is not everybody");
});

test("an undeleted volume keeps its persistent reservation, but not a RESERVE(6)", () => {
  const cluster = withDisk();
  const nexus = { initiatorPort: port, targetPort: 1 };
  const unit = () => cluster.state.units[disk]!;
  const deleteAndRestore = () => {
    cluster.ok(deletion(disk, 1000));
    cluster.ok(restore("disk"));
    assert.equal(unit().notices.at(-1)?.condition, "resetOccurred");
  };
  cluster.ok({ type: "changeUnit", uuid: disk, change: { type: "reserve6", nexus } });
  deleteAndRestore();
  assert.equal(unit().reservations.reserve6, null);
  const key = "00000000000000aa";
  const none = "0".repeat(16);
  const out = { type: "reserveOut", nexus, aptpl: false, allTargetPorts: false } as const;
  const rest = { ...out, initiatorPorts: [], move: null };
  for (const change of [
    { ...rest, action: "register", reservation: null, key: none, actionKey: key },
    { ...rest, action: "reserve", reservation: 5, key, actionKey: none },
  ] as const) {
    cluster.ok({ type: "changeUnit", uuid: disk, change });
  }
  const { reservations } = unit();
  assert.notEqual(reservations.held, null);
  deleteAndRestore();
  assert.deepEqual(unit().reservations, reservations, "a host that it fences stays fenced");
});

test("a deleted volume is destroyed when its retention expires, and not before", () => {
  const cluster = withDisk();
  cluster.ok(deletion(disk, 1000));
  const { expiresMs } = cluster.state.deleted![disk]!;
  assert.deepEqual(due(cluster.state, expiresMs - 1), []);
  assert.deepEqual(due(cluster.state, expiresMs), [[disk, "expired"]]);
  cluster.ok({ type: "advanceTime", toMs: expiresMs - 1 });
  assert.equal(cluster.refused(destroy("expired")), "not_now");
  cluster.ok({ type: "advanceTime", toMs: expiresMs });
  cluster.ok(destroy("expired"));
  assert.equal(cluster.refused(destroy("asked")), "unknown");
  assert.equal(cluster.refused(restore("disk")), "unknown");
});

function fill(cluster: TestCluster, number: number, usedBytes: number, full = false): void {
  const space = { capacityBytes: 1000, usedBytes, full, health: noHealth };
  cluster.ok({ type: "brickSpace", number, ...space });
}

test("the oldest deleted volume is destroyed early only if running bricks lack space", () => {
  const cluster = withDisk();
  create(cluster, "disk1", 101);
  cluster.ok(deletion(uuid(101), 1000));
  cluster.ok({ type: "advanceTime", toMs: 500 });
  cluster.ok(deletion(disk, 1000));
  for (const number of [1, 2, 3]) fill(cluster, number, 800);
  fill(cluster, 1, 950);
  cluster.down(2);
  cluster.down(3);
  assert.equal(isShortOfSpace(cluster.state), false, "bricks that are away have space");
  assert.equal(cluster.refused(destroy("space")), "not_now");
  cluster.up(2);
  cluster.up(3);
  for (const number of [1, 2]) fill(cluster, number, 990, true);
  assert.deepEqual(due(cluster.state, 600), [[uuid(101), "space"]]);
  cluster.down(1);
  cluster.down(2);
  assert.deepEqual(due(cluster.state, 600), [], "full bricks that are away may have space by now");
});

test("deleted volumes go only if writes would be refused, or have waited for ten minutes", () => {
  const cluster = withDisk();
  cluster.ok(deletion(disk, keepDeletedMs));
  for (const number of [1, 2, 3]) fill(cluster, number, 950);
  assert.deepEqual(due(cluster.state, 60 * 60_000, 0), [], "writes still fit");
  fill(cluster, 1, 990, true);
  cluster.down(3);
  assert.deepEqual(due(cluster.state, 9 * 60_000, 0), []);
  assert.deepEqual(due(cluster.state, 10 * 60_000, 0), [[disk, "space"]]);
  cluster.up(3);
  const space = { capacityBytes: 1000, usedBytes: 990, full: true, health: noHealth };
  for (const reclaiming of [true, false]) {
    const pressure = { ...noPressure, reclaiming };
    for (const number of [1, 2, 3]) cluster.ok({ type: "brickSpace", number, ...space, pressure });
    assert.deepEqual(due(cluster.state, 0, 0), reclaiming ? [] : [[disk, "space"]]);
  }
});

test("one full file system destroys no deleted volume while the other bricks take writes", () => {
  const cluster = withDisk(3);
  cluster.ok(deletion(disk, 1000));
  for (const number of [1, 2]) fill(cluster, number, 100);
  const space = { capacityBytes: 1000, usedBytes: 100, full: true, health: noHealth };
  const pressure = { ...noPressure, outOfSpace: true };
  cluster.ok({ type: "brickSpace", number: 3, ...space, pressure });
  assert.deepEqual(due(cluster.state, 600), []);
  fill(cluster, 2, 990, true);
  assert.deepEqual(due(cluster.state, 600), [[disk, "space"]], "writes need both of the others");
});

test("after a deleted volume is destroyed for space, the next is spared until GC has run", () => {
  const cluster = withDisk();
  create(cluster, "disk1", 101);
  for (const volume of [disk, uuid(101)]) cluster.ok(deletion(volume, keepDeletedMs));
  for (const number of [1, 2, 3]) fill(cluster, number, 990, true);
  cluster.ok(destroy("space"));
  const minute = 60_000;
  const next = [[uuid(101), "space"]];
  assert.deepEqual(due(cluster.state, 59 * minute), []);
  assert.deepEqual(due(cluster.state, 61 * minute), next, "garbage collection is stuck");
  const collect = (epoch: number, toMs: number) => {
    cluster.ok({ type: "beginGc", expect: epoch - 1 });
    cluster.ok({ type: "advanceTime", toMs });
    assert.deepEqual(due(cluster.state, toMs), [], "although writes are refused");
    cluster.ok({ type: "finishGc", epoch, shards: 4 });
  };
  collect(1, 5 * minute);
  collect(2, 8 * minute);
  collect(3, 9 * minute);
  assert.deepEqual(due(cluster.state, 15 * minute), [], "sweeping takes as long as marking");
  assert.deepEqual(due(cluster.state, 16 * minute), next);
  fill(cluster, 1, 500);
  fill(cluster, 2, 500);
  assert.deepEqual(due(cluster.state, 16 * minute), [], "there is space");
});

test("only level 1 destroys the oldest of many deleted volumes, and all expire in turn", () => {
  for (const level of [1, 2]) {
    const cluster = new TestCluster(3, 4, 1, 0, level);
    for (let number = 0; number <= deletedMax; number += 1) {
      create(cluster, "short-lived", 1000 + number);
      cluster.ok(deletion(uuid(1000 + number), 1000));
    }
    assert.equal(uuid(1000) in cluster.state.deleted, level === 2);
    cluster.wait(1000);
    const round = () => destructionsDue(cluster.state, cluster.state.clusterTimeMs, 0);
    assert.ok(round().length < 100);
    while (round().length > 0) for (const command of round()) cluster.ok(command);
    assert.deepEqual(cluster.state.deleted, {});
  }
});

test("at level 1, deleted volumes push out none of another namespace or guest", () => {
  const namings = [
    (owner: number) => ({ name: "claim", labels: { "kubernetes/namespace": `team-${owner}` } }),
    (owner: number) => ({ name: `fast.vm-${owner}-disk-0`, project: "fast" }),
  ];
  for (const namingOf of namings) {
    const cluster = new TestCluster(3, 4, 1, 0, 1);
    cluster.ok({ type: "createProject", name: "fast" });
    for (let number = 0; number <= deletedMax; number += 1) {
      const fields = {
        sizeBytes: 2 ** 30,
        copies: 2,
        degradedWrites: true,
        uuid: uuid(1000 + number),
      };
      cluster.ok({ type: "createVolume", ...namingOf(number === 0 ? 1 : 2), ...fields });
      cluster.ok(deletion(uuid(1000 + number), 1000));
    }
    assert.deepEqual(
      [1000, 1001].map((at) => uuid(at) in cluster.state.deleted),
      [true, false],
    );
  }
});

test("a session of a deleted volume cannot reach a new volume of that name for a day", () => {
  const cluster = withDisk();
  cluster.ok({ type: "deleteVolume", uuid: disk, keepMs: 0, sessions: [port] });
  create(cluster, "disk", 101);
  create(cluster, "disk1", 102);
  const isKept = (name: string, of = port) => isOrphaned(cluster.state, of, name);
  assert.deepEqual([isKept("disk"), isKept("disk1"), isKept("disk", other)], [true, false, false]);
  cluster.ok({ type: "advanceTime", toMs: cluster.state.clusterTimeMs + keepDeletedMs });
  assert.equal(isKept("disk"), false);
});

test("a session of a deleted volume cannot reach a new volume at the same LUN", () => {
  const cluster = withDisk();
  cluster.ok({ type: "setInitiator", name: host, chap: null });
  cluster.ok({ type: "allowVolume", name: "disk", initiator: host, lun: 3 });
  cluster.ok({ type: "deleteVolume", uuid: disk, keepMs: 1000, sessions: [port] });
  create(cluster, "same-lun", 101);
  create(cluster, "other-lun", 102);
  cluster.ok({ type: "allowVolume", name: "same-lun", initiator: host, lun: 3 });
  cluster.ok({ type: "allowVolume", name: "other-lun", initiator: host, lun: 4 });
  assert.equal(isOrphaned(cluster.state, port, "same-lun"), true);
  assert.equal(isOrphaned(cluster.state, port, "other-lun"), false);
  const newSession = `${host},i,0x00023d000002`;
  assert.equal(isOrphaned(cluster.state, newSession, "same-lun"), false);
});

test("a volume cannot take a name that has the form of a uuid", () => {
  const cluster = withDisk();
  create(cluster, "next", 101);
  assert.equal(
    cluster.refused({ type: "renameVolume", uuid: uuid(101), name: disk, sessions: [] }),
    "taken",
  );
});

test("a session of a renamed volume cannot reach a new volume with the old name", () => {
  const cluster = withDisk();
  create(cluster, "next", 101);
  cluster.ok({ type: "renameVolume", uuid: disk, name: "old", sessions: [port] });
  cluster.ok({ type: "renameVolume", uuid: uuid(101), name: "disk", sessions: [] });
  assert.equal(isOrphaned(cluster.state, port, "disk"), true);
  assert.equal(isOrphaned(cluster.state, port, "disk", false), false, "at the common target");
  assert.equal(isOrphaned(cluster.state, port, "old"), false);
});

test("a new random ISID does not let a deleted volume's initiator reach its namesake", () => {
  const cluster = withDisk();
  const sessions = [`${host},i,0x80a1b2c30000`];
  cluster.ok({ type: "deleteVolume", uuid: disk, keepMs: 0, sessions });
  create(cluster, "disk", 101);
  create(cluster, "disk1", 102);
  const reconnected = `${host},i,0x80d4e5f60000`;
  assert.equal(isOrphaned(cluster.state, reconnected, "disk"), true);
  assert.equal(isOrphaned(cluster.state, reconnected, "disk1"), false);
  assert.equal(isOrphaned(cluster.state, `${other},i,0x80d4e5f60000`, "disk"), false);
  assert.equal(isOrphaned(cluster.state, port, "disk"), false, "a fixed ISID is another initiator");
});

test("a deleted volume's session may reconnect once the volume is restored", () => {
  const cluster = withDisk();
  cluster.ok({ type: "deleteVolume", uuid: disk, keepMs: 1000, sessions: [port] });
  assert.equal(isOrphaned(cluster.state, port, "disk"), true);
  cluster.ok(restore("disk"));
  assert.equal(isOrphaned(cluster.state, port, "disk"), false);
});

test("the number of remembered sessions of deleted volumes is limited", () => {
  const cluster = new TestCluster(1);
  const sessions = Array.from({ length: 256 }, (_, at) => `${host},i,0x${uuid(at).slice(-12)}`);
  for (let number = 0; number < orphansMax / 256 + 1; number += 1) {
    create(cluster, `disk${number}`, number, 1);
    cluster.ok({ type: "deleteVolume", uuid: uuid(number), keepMs: 0, sessions });
  }
  assert.equal(cluster.state.orphans!.length, orphansMax);
});
