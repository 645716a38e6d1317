import assert from "node:assert/strict";
import { test } from "node:test";
import { mirrorSettingsDefault } from "../../../brick/cluster/records/mirrors.ts";
import { GiB } from "../../../brick/sizes.ts";
import type { Command, CommandOf } from "../commands.ts";
import { decodeSnapshot, emptyMachine, encodeSnapshot } from "../replicated-machine.ts";
import { BackupScene, offsite } from "../testing/backup-scene.ts";
import { by, green, red } from "../testing/snapshot-scene.ts";
import { deletion, uuid } from "../testing/test-cluster.ts";
import { usageByProject } from "./project-quotas.ts";

const project = "lab";
const host = "iqn.2026-12.example:db";
const sizes = { sizeBytes: GiB, copies: 2, degradedWrites: true };
const creation = {
  type: "createVolume",
  name: "blue",
  uuid: uuid(103),
  ...sizes,
  project,
} as const;

type Settings = Omit<CommandOf<"changeProject">, "type" | "name">;

/** Project "lab" has the volume "red" of 1 GiB. The volume "green" has no project. */
class Lab extends BackupScene {
  constructor(settings: Settings = {}) {
    super();
    this.ok({ type: "createProject", name: project, ...settings });
    this.ok({ type: "moveVolume", name: "red", project });
  }

  set(settings: Settings): void {
    this.ok({ type: "changeProject", name: project, ...settings });
  }

  get usage() {
    return usageByProject(this.state).get(project)!;
  }

  /** Checks that the command is refused one below the quota that it needs, and then applies it. */
  needs(quota: keyof Settings, needed: number, command: Command): void {
    this.set({ [quota]: needed - 1 });
    assert.equal(this.refused(command), "quota_exceeded", command.type);
    this.set({ [quota]: needed });
    this.ok(command);
    this.set({ [quota]: null });
  }
}

const snapshot = (name: string, uuids = [red]): Command => {
  return { type: "beginSnapshot", id: uuid(500), name, uuids, by };
};
const resize = (sizeBytes: number): Command => {
  return { type: "resizeVolume", name: "red", sizeBytes, shrink: true };
};

test("a refusal names the project, what it has, what is needed and the quota", () => {
  const result = new Lab({ provisionedBytesMax: 2 * GiB }).run(resize(4 * GiB));
  assert.match(
    result.ok ? "" : result.fault.message,
    /project lab .* provisioned size: it has 1GiB, this needs 3GiB more, and the quota is 2GiB/,
  );
});

test("every way to gain a volume needs quota", () => {
  for (const [quota, each] of [
    ["volumesMax", 1],
    ["provisionedBytesMax", GiB],
  ] as const) {
    const lab = new Lab();
    const from = { uuid: red, ...lab.pointOf(lab.take("monday", [red]), red) };
    const restore = { repository: offsite, digest: "a".repeat(64), backup: "b" };
    lab.needs(quota, 2 * each, creation);
    lab.needs(quota, 3 * each, { ...creation, name: "old", uuid: uuid(104), restore });
    lab.needs(quota, 4 * each, {
      type: "cloneVolume",
      uuid: uuid(105),
      name: "c",
      from,
      readOnly: true,
    });
    lab.needs(quota, 5 * each, { type: "moveVolume", name: "green", project });
    lab.ok(deletion(green, 1000));
    lab.needs(quota, 5 * each, { type: "restoreVolume", uuid: green, name: "green" });
  }
});

test("a volume needs quota to grow, also by a rollback", () => {
  const lab = new Lab();
  lab.needs("provisionedBytesMax", 3 * GiB, resize(3 * GiB));
  const to = lab.pointOf(lab.take("large", [red]), red);
  lab.ok(resize(GiB));
  const undo = lab.take("small", [red]);
  lab.needs("provisionedBytesMax", 3 * GiB, { type: "rollbackVolume", uuid: red, to, undo });
});

test("a mirror's secondary needs quota to grow", () => {
  const lab = new Lab();
  const [id, site, member] = [uuid(70), uuid(71), { id: uuid(72), isRemoteSync: false }];
  const paired = { name: "oslo", clusterId: uuid(73), addresses: ["10.1.0.1:1"], sealed: "ab" };
  lab.ok({ type: "addSite", id: site, side: 2, ...paired });
  const follow = (count: number): Command => ({
    ...{ type: "followMirror", id, name: "db", site, settings: mirrorSettingsDefault, term: 1 },
    ...{ session: [1, count], members: [{ ...member, sizeBytes: count * GiB }] },
  });
  lab.ok(follow(1));
  const volume = { name: "copy", uuid: uuid(74), ...sizes };
  lab.ok({ type: "createMirrorVolume", mirror: id, session: [1, 1], member, volume });
  lab.ok({ type: "moveVolume", name: "copy", project });
  lab.needs("provisionedBytesMax", 3 * GiB, follow(2));
});

test("snapshots count while they are taken, and when their volume moves or is undeleted", () => {
  const lab = new Lab();
  lab.take("both", [red, green]);
  lab.needs("snapshotsMax", 2, { type: "moveVolume", name: "green", project });
  lab.ok({ type: "setSchedule", uuids: [green], keep: { daily: 1 } });
  lab.ok(deletion(green, 1000));
  lab.needs("snapshotsMax", 3, { type: "restoreVolume", uuid: green, name: "green" });
  lab.ok({ type: "setSchedule", uuids: [green], keep: null });
  lab.begin("pending", [green]);
  lab.needs("snapshotsMax", 4, snapshot("next"));
});

test("a schedule counts as all that it may keep, and its snapshots are never refused", () => {
  const lab = new Lab();
  lab.needs("snapshotsMax", 3, {
    type: "setSchedule",
    uuids: [red],
    keep: { hourly: 2, daily: 1 },
  });
  lab.take("auto-1", [red], "scheduled");
  assert.equal(lab.usage.snapshots, 3);
  lab.set({ snapshotsMax: 0 });
  for (const count of [2, 3, 4]) lab.take(`auto-${count}`, [red], "scheduled");
  lab.take("", [red], "recoveryPoint");
  lab.ok({ type: "setSchedule", uuids: [red], keep: null });
  assert.equal(lab.usage.snapshots, 4);
});

test("setting a schedule again and again does not pile up snapshots", () => {
  const lab = new Lab({ snapshotsMax: 2 });
  const schedule = (hourly: number): Command => {
    return { type: "setSchedule", uuids: [red], keep: hourly === 0 ? null : { hourly } };
  };
  // A new schedule is due at once, and a removed one keeps its snapshots.
  for (let round = 0; round < 10 && lab.run(schedule(1)).ok; round += 1) {
    lab.take(`auto-${round}`, [red], "scheduled");
    lab.ok(schedule(0));
  }
  assert.equal(lab.usage.snapshots, 3);
  lab.needs("snapshotsMax", 9, schedule(9));
  lab.set({ snapshotsMax: 2 });
  lab.ok(schedule(5));
});

test("a scheduled snapshot needs quota to be locked, since it then outlives the schedule's", () => {
  const lab = new Lab();
  lab.ok({ type: "setSchedule", uuids: [red], keep: { hourly: 1 } });
  const id = lab.take("auto-1", [red], "scheduled");
  lab.needs("snapshotsMax", 2, { type: "lockSnapshot", id, untilMs: lab.state.wallTimeMs + 1e9 });
});

test("deleting a volume frees no quota of snapshots until it is destroyed", () => {
  const lab = new Lab({ snapshotsMax: 1 });
  lab.take("monday", [red]);
  lab.ok(deletion(red, 1000));
  lab.ok(creation);
  assert.equal(lab.refused(snapshot("tuesday", [creation.uuid])), "quota_exceeded");
  lab.ok({ type: "destroyVolume", uuid: red, why: "asked" });
  lab.ok(snapshot("tuesday", [creation.uuid]));
});

test("one snapshot that undoes a rollback is free, and no second one", () => {
  const lab = new Lab({ snapshotsMax: 0 });
  lab.take("before-rollback-1", [red]);
  assert.equal(lab.refused(snapshot("before-rollback-2")), "quota_exceeded");
});

test("free snapshots that outlive their volumes cannot pile up beyond the quota", () => {
  for (const keepMs of [0, 1000]) {
    const lab = new Lab({ snapshotsMax: 0, volumesMax: 1 });
    const id = lab.take("before-rollback-1", [red]);
    lab.ok({ type: "deleteVolume", uuid: red, keepMs, keepSnapshots: true, sessions: [] });
    lab.ok(creation);
    const undo = snapshot("before-rollback-2", [creation.uuid]);
    assert.equal(lab.refused(undo), "quota_exceeded");
    lab.take("before-rollback-3", [green]);
    lab.ok({ type: "deleteSnapshots", ids: [id], why: "asked" });
    lab.ok(undo);
  }
});

test("a project above its quotas can shrink, rename, delete and move out", () => {
  const lab = new Lab();
  lab.ok(creation);
  const [id] = [lab.take("monday", [red]), lab.take("tuesday", [red])];
  lab.set({ provisionedBytesMax: 0, volumesMax: 0, snapshotsMax: 0 });
  lab.ok(resize(GiB / 2));
  lab.ok({ type: "renameVolume", uuid: red, name: "pink", sessions: [] });
  lab.ok({ type: "deleteSnapshots", ids: [id], why: "asked" });
  lab.ok({ type: "moveVolume", name: "blue" });
  lab.create("free", uuid(106));
  lab.ok(deletion(red, 1000));
  assert.deepEqual(lab.usage, { provisionedBytes: 0, volumes: 0, snapshots: 1 });
});

test("a project's new volumes and clones are closed at loopback portals", () => {
  const lab = new Lab();
  lab.ok(creation);
  lab.clone("copy", red, lab.take("monday", [red]), uuid(105));
  const { blue, copy } = lab.state.volumes;
  assert.deepEqual([blue!.loopback, copy!.loopback, copy!.project], [false, false, project]);
});

test("nothing can belong to a project that does not exist", () => {
  const lab = new Lab();
  assert.equal(lab.refused({ ...creation, project: "constructor" }), "unknown");
  lab.ok({ type: "setInitiator", name: host, chap: null, project });
  lab.ok(deletion(red, 1000));
  const result = lab.run({ type: "deleteProject", name: project });
  assert.match(result.ok ? "" : result.fault.message, /it has 1 deleted volume, 1 host;/);
  assert.match(result.ok ? "" : result.fault.message, /volume destroy NAME/);
  lab.ok({ type: "destroyVolume", uuid: red, why: "asked" });
  lab.ok({ type: "moveHost", name: host });
  lab.ok({ type: "deleteProject", name: project });
});

test("no move leaves a project's host with access outside the project", () => {
  const lab = new Lab();
  lab.ok({ type: "setInitiator", name: host, chap: null });
  lab.ok({ type: "allowVolume", name: "green", initiator: host, lun: null });
  assert.equal(lab.refused({ type: "moveHost", name: host, project }), "not_now");
  const replacing = { type: "setInitiator", name: host, chap: null, replace: true } as const;
  assert.equal(lab.refused({ ...replacing, project }), "taken");
  lab.ok({ type: "moveVolume", name: "green", project });
  lab.ok({ type: "moveHost", name: host, project });
  lab.ok({ ...replacing, project });
  assert.equal(lab.refused({ type: "moveVolume", name: "green" }), "not_now");
});

test("projects survive a Raft snapshot, whatever their names", () => {
  const lab = new Lab({ volumesMax: 1 });
  for (const name of ["backup", "home", "name"]) lab.ok({ type: "createProject", name });
  const machine = { ...emptyMachine, cluster: lab.state };
  assert.deepEqual(decodeSnapshot(encodeSnapshot(machine)), { ok: true, machine });
});

test("an admin clones a volume out of a project at its quota, and the project cannot", () => {
  const lab = new Lab({ volumesMax: 1, snapshotsMax: 0 });
  const cut = uuid(500);
  lab.ok({ type: "beginSnapshot", id: cut, name: "", kind: "clone", uuids: [red], by });
  const { generation } = lab.state.pendingSnapshots[cut]!.volumes[red]!;
  const from = { uuid: red, branch: lab.state.volumes.red!.branch, generation };
  const clone = {
    type: "cloneVolume",
    uuid: uuid(104),
    name: "out",
    from,
    cut,
    readOnly: true,
  } as const;
  assert.equal(lab.refused(clone), "quota_exceeded");
  assert.equal(lab.refused({ ...clone, project: null, scope: project }), "forbidden");
  lab.ok({ ...clone, project: null });
  assert.equal(lab.state.volumes.out!.project, undefined);
});
