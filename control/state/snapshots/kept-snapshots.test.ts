import assert from "node:assert/strict";
import { test } from "node:test";
import { Branches } from "../../../brick/cluster/branches.ts";
import { replicasWanted } from "../../../brick/cluster/cluster-state.ts";
import { backedUpPoint } from "../../../brick/cluster/records/restore.ts";
import { by, green, red, SnapshotScene } from "../testing/snapshot-scene.ts";
import { uuid } from "../testing/test-cluster.ts";

const hourMs = 3_600_000;
const deletion = (keepMs: number, volume = red) =>
  ({
    type: "deleteVolume",
    uuid: volume,
    keepMs,
    keepSnapshots: true,
    sessions: [] as string[],
  }) as const;
const namesOf = ({ state }: SnapshotScene) => state.snapshots.map(({ name }) => name);

test("a locked snapshot outlives its volume, however that is destroyed later", () => {
  for (const why of ["asked", "expired"] as const) {
    const scene = new SnapshotScene();
    const id = scene.take("monday", [red]);
    scene.ok({ type: "lockSnapshot", id, untilMs: scene.state.wallTimeMs + 9 * hourMs });
    scene.ok(deletion(hourMs));
    scene.clone("early", red, id, uuid(7));
    scene.wait(hourMs);
    scene.ok({ type: "destroyVolume", uuid: red, why });
    assert.deepEqual(namesOf(scene), ["monday"]);
    assert.equal(scene.refused({ type: "deleteSnapshots", ids: [id], why: "asked" }), "not_now");
    assert.equal(scene.refused({ type: "restoreVolume", uuid: red, name: "red" }), "unknown");
    // The wish to keep snapshots was the source's, and is not passed on.
    scene.take("tuesday", [uuid(7)]);
    scene.ok({ ...deletion(hourMs, uuid(7)), keepSnapshots: false });
    scene.ok({ type: "destroyVolume", uuid: uuid(7), why: "asked" });
    assert.deepEqual(namesOf(scene), ["monday"]);
  }
});

test("kept snapshots keep their copies and their project, but no pin, journal or schedule", () => {
  const scene = new SnapshotScene();
  scene.ok({ type: "createProject", name: "shop" });
  scene.ok({ type: "moveVolume", name: "red", project: "shop" });
  scene.ok({ type: "protectVolume", name: "red", copies: 3 });
  scene.ok({ type: "pinVolume", name: "red", brick: 1 });
  scene.ok({ type: "setSchedule", uuids: [red], keep: { daily: 1 } });
  scene.ok({ type: "setJournal", uuid: red, journal: { windowMs: hourMs, everyMs: 1000 } });
  const id = scene.take("monday", [red, green]);
  const { branch, generation } = scene.pointOf(id, red);
  const branches = new Branches();
  assert.equal(branches.pinsBetween(scene.state, branch, 0, generation).length, 1);
  scene.ok(deletion(0));
  const { state } = scene;
  assert.deepEqual([branches.copiesOf(state, branch), replicasWanted(state)], [3, 3]);
  assert.deepEqual(branches.pinsBetween(state, branch, 0, generation), []);
  assert.deepEqual([state.schedules, state.journals], [[], {}]);
  assert.equal(scene.refused({ type: "deleteProject", name: "shop" }), "not_now");
  scene.ok({ type: "deleteSnapshots", ids: [id], why: "asked" });
  assert.equal(branches.copiesOf(scene.state, branch), null);
  scene.ok({ type: "deleteProject", name: "shop" });
});

test("without snapshots nothing is kept, and those of an unfinished restore cannot be", () => {
  const scene = new SnapshotScene();
  scene.ok(deletion(0, green));
  assert.equal(scene.state.destroyed, undefined);
  scene.take("monday", [red]);
  const source = { repository: uuid(9), digest: "a".repeat(64), backup: "b", fault: "" };
  const restore = { ...source, ...backedUpPoint(1), sizeBytes: 2 ** 30, doneBytes: 0 };
  scene.state = { ...scene.state, volumes: { red: { ...scene.state.volumes.red!, restore } } };
  assert.equal(scene.refused(deletion(0)), "not_now");
});

test("only the latest attempt at a pending snapshot becomes a clone", () => {
  const scene = new SnapshotScene();
  const begin = { type: "beginSnapshot", id: uuid(5), name: "", kind: "clone", by } as const;
  const { branch } = scene.state.volumes.red!;
  const cloneOf = (generation: number) => {
    const from = { uuid: red, branch, generation };
    const named = { uuid: uuid(7), name: "copy", readOnly: false };
    return { type: "cloneVolume", ...named, from, cut: begin.id } as const;
  };
  const [first, second] = [1, 2].map(() => scene.ok({ ...begin, uuids: [red] }));
  assert.equal(scene.refused(cloneOf(first!)), "stale");
  scene.ok(cloneOf(second!));
  assert.deepEqual(scene.state.volumes.copy!.origins, [{ branch, generation: second }]);
  assert.deepEqual([scene.state.pendingSnapshots, scene.state.snapshots], [{}, []]);
});
