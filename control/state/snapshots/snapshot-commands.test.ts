import assert from "node:assert/strict";
import { test } from "node:test";
import { snapshotById } from "../../../brick/cluster/cluster-state.ts";
import { limitsOfEach } from "../limits/limits.ts";
import { by, green, red, SnapshotScene } from "../testing/snapshot-scene.ts";
import { deletion, uuid } from "../testing/test-cluster.ts";
import { abandonedSnapshots } from "./snapshot-commands.ts";

const day = 24 * 3_600_000;

test("a group snapshot gives its volumes one generation, and `endSnapshot` commits it", () => {
  const cluster = new SnapshotScene();
  cluster.take("monday", [red]);
  const id = cluster.begin("tuesday", [red, green]);
  const { pendingSnapshots, volumes } = cluster.state;
  assert.deepEqual([volumes.red!.generation, volumes.green!.generation], [3, 3]);
  assert.deepEqual([Object.keys(pendingSnapshots), cluster.state.snapshots.length], [[id], 1]);
  cluster.wait(5);
  cluster.ok({ type: "endSnapshot", id, ok: true });
  const { takenMs, name, scheduled } = snapshotById(cluster.state, id)!;
  assert.deepEqual([takenMs, name, scheduled], [cluster.state.wallTimeMs, "tuesday", false]);
  assert.deepEqual(cluster.pointOf(id, green), { branch: volumes.green!.branch, generation: 3 });
  assert.deepEqual(cluster.state.pendingSnapshots, {});
});

test("taking a snapshot is idempotent by id, and a retry supersedes a pending attempt", () => {
  const cluster = new SnapshotScene();
  const asked = { type: "beginSnapshot", id: uuid(1), name: "monday", uuids: [red], by } as const;
  assert.deepEqual([cluster.ok(asked), cluster.ok(asked)], [2, 3]);
  const end = { type: "endSnapshot", id: uuid(1), ok: true } as const;
  assert.equal(cluster.refused({ ...end, generation: 2 }), "unknown", "that try was given up");
  assert.equal(cluster.refused({ ...asked, by: { brick: 2, boot: 1 } }), "not_now");
  assert.equal(cluster.refused({ ...asked, name: "friday" }), "taken");
  cluster.ok({ ...end, generation: 3 });
  const { state } = cluster;
  assert.deepEqual(
    [cluster.ok(asked), cluster.ok({ ...asked, by: { brick: 2, boot: 1 } })],
    [3, 3],
  );
  assert.equal(cluster.state, state);
});

test("a volume has one pending snapshot at a time, and an aborted one leaves nothing", () => {
  const cluster = new SnapshotScene();
  const id = cluster.begin("monday", [red]);
  const other = { type: "beginSnapshot", id: uuid(1), name: "friday", by } as const;
  assert.equal(cluster.refused({ ...other, uuids: [green, red] }), "not_now");
  cluster.ok({ type: "endSnapshot", id, ok: false });
  assert.equal(cluster.refused({ type: "endSnapshot", id, ok: true }), "unknown");
  assert.deepEqual([cluster.state.pendingSnapshots, cluster.state.snapshots], [{}, []]);
  assert.equal(cluster.ok({ ...other, uuids: [green, red] }), 3, "some shards may be at 2");
});

test("a pending snapshot is aborted when its brick restarts, or after a timeout", () => {
  const cluster = new SnapshotScene();
  const id = cluster.begin("monday", [red]);
  const abandoned = () => abandonedSnapshots(cluster.state, cluster.state.clusterTimeMs);
  assert.deepEqual(abandoned(), []);
  cluster.announce(1, 2);
  assert.deepEqual(abandoned(), [{ type: "endSnapshot", id, generation: 2, ok: false }]);
  cluster.ok(abandoned()[0]!);
  assert.equal(cluster.refused({ type: "endSnapshot", id, ok: true }), "unknown");
  const again = { type: "beginSnapshot", id, name: "monday", uuids: [red] } as const;
  assert.equal(cluster.refused({ ...again, by }), "not_now", "that boot is over");
  cluster.ok({ ...again, by: { brick: 1, boot: 2 } });
  cluster.wait(60_000);
  assert.equal(abandoned().length, 1);
});

test("snapshot names are unique per volume, and the prefix of scheduled ones is reserved", () => {
  const cluster = new SnapshotScene();
  cluster.take("monday", [red]);
  cluster.take("monday", [green]);
  const begin = (name: string, kind?: "scheduled" | "recoveryPoint") =>
    ({
      type: "beginSnapshot",
      id: uuid(1),
      name,
      uuids: [red],
      by,
      ...(kind && { kind }),
    }) as const;
  assert.equal(cluster.refused(begin("monday")), "taken");
  assert.equal(cluster.refused(begin("auto-monday")), "bad_value");
  assert.equal(cluster.refused(begin("monday", "scheduled")), "bad_value");
  assert.equal(cluster.refused(begin("monday", "recoveryPoint")), "bad_value");
  assert.equal(cluster.refused(begin("")), "bad_value");
});

test("a volume has a limited number of snapshots", () => {
  const cluster = new SnapshotScene();
  for (let at = 0; at < limitsOfEach.snapshots.max; at += 1) cluster.take(`number-${at}`, [red]);
  const begin = { type: "beginSnapshot", id: uuid(1), name: "more", by } as const;
  assert.equal(cluster.refused({ ...begin, uuids: [red] }), "limit");
  cluster.ok({ ...begin, uuids: [green] });
});

test("a volume at its limit of snapshots can be rolled back, and that can be undone", () => {
  const cluster = new SnapshotScene();
  for (let at = 0; at < limitsOfEach.snapshots.max; at += 1) cluster.take(`number-${at}`, [red]);
  let target = cluster.state.snapshots[0]!.id;
  for (const name of ["before-rollback-1", "before-rollback-2"]) {
    const { branch, generation } = snapshotById(cluster.state, target)!.volumes[red]!;
    target = cluster.take(name, [red]);
    cluster.ok({ type: "rollbackVolume", uuid: red, to: { branch, generation }, undo: target });
  }
});

test("a locked snapshot is kept until the lock expires, and a lock can only be extended", () => {
  const cluster = new SnapshotScene();
  const id = cluster.take("monday", [red, green]);
  const { wallTimeMs } = cluster.state;
  const lock = (days: number) =>
    ({ type: "lockSnapshot", id, untilMs: wallTimeMs + days * day }) as const;
  const remove = { type: "deleteSnapshots", ids: [id], why: "asked" } as const;
  cluster.ok(lock(2));
  cluster.ok(lock(3));
  assert.equal(cluster.refused(lock(2)), "not_now");
  assert.equal(cluster.refused(lock(3)), "no_change");
  assert.equal(cluster.refused(lock(-1)), "bad_value");
  assert.equal(cluster.refused(lock(20_000)), "bad_value", "the clock may be wrong");
  assert.equal(cluster.refused(remove), "not_now");
  assert.equal(cluster.refused(deletion(red, 1000)), "not_now");
  cluster.state = { ...cluster.state, wallTimeMs: wallTimeMs + 10 * day };
  assert.equal(cluster.refused(remove), "not_now", "somebody has set the clock forward");
  cluster.wait(3 * day);
  cluster.ok(remove);
});

test("a volume is deleted together with its snapshots, and they come back with it", () => {
  const cluster = new SnapshotScene();
  const both = cluster.take("both", [red, green]);
  const own = cluster.take("own", [red]);
  cluster.ok({ type: "setJournal", uuid: red, journal: { windowMs: day, everyMs: 10_000 } });
  cluster.take("", [red], "recoveryPoint");
  cluster.ok({ type: "setSchedule", uuids: [red, green], keep: { daily: 7 } });
  const { snapshots, journals, schedules } = cluster.state;
  assert.equal(cluster.refused(deletion(red)), "not_now", "nothing could be restored");
  cluster.ok(deletion(red, 1000));
  cluster.ok({ type: "restoreVolume", uuid: red, name: "old-red" });
  assert.deepEqual(cluster.state.snapshots, snapshots);
  assert.deepEqual([cluster.state.journals, cluster.state.schedules], [journals, schedules]);
  cluster.ok(deletion(red, 1000));
  cluster.ok({ type: "destroyVolume", uuid: red, why: "asked" });
  assert.equal(snapshotById(cluster.state, own), undefined);
  assert.deepEqual(Object.keys(snapshotById(cluster.state, both)!.volumes), [green]);
  assert.deepEqual([cluster.state.journals, cluster.state.schedules[0]!.uuids], [{}, [green]]);
});

test("deleting a volume aborts its pending snapshot", () => {
  const cluster = new SnapshotScene();
  const id = cluster.begin("monday", [red, green]);
  cluster.ok(deletion(red, 1000));
  assert.equal(cluster.refused({ type: "endSnapshot", id, ok: true }), "unknown");
});

test("a volume is not sanitized while snapshots, recovery points or clones read its data", () => {
  const cluster = new SnapshotScene();
  const nexus = { initiatorPort: "iqn.2026-11.example:a,i,0x00023d000001", targetPort: 1 };
  const start = {
    type: "sanitizeStart",
    nexus,
    allowUnrestrictedExit: true,
    method: "block",
  } as const;
  const outcomeOf = (volume: string) => {
    const result = cluster.run({ type: "changeUnit", uuid: volume, change: start });
    assert.ok(result.ok);
    return result.outcome;
  };
  const id = cluster.take("monday", [red]);
  assert.equal(outcomeOf(red), "data_shared");
  cluster.clone("copy", red, id, uuid(103));
  cluster.ok({ type: "deleteSnapshots", ids: [id], why: "asked" });
  assert.deepEqual([outcomeOf(red), outcomeOf(uuid(103))], ["data_shared", "data_shared"]);
  cluster.ok(deletion(uuid(103)));
  cluster.ok({ type: "setJournal", uuid: red, journal: { windowMs: day, everyMs: 10_000 } });
  cluster.take("", [red], "recoveryPoint");
  assert.equal(outcomeOf(red), "data_shared");
  cluster.ok({ type: "setJournal", uuid: red, journal: null });
  assert.equal(outcomeOf(red), "done");
  const begin = { type: "beginSnapshot", id, name: "friday", uuids: [red], by } as const;
  assert.equal(cluster.refused(begin), "not_now");
});
