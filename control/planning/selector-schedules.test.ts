import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type ClusterState,
  keptVolume,
  type VolumeRecord,
} from "../../brick/cluster/cluster-state.ts";
import type { KeepRule } from "../../brick/cluster/records/keep-rule.ts";
import type { VolumeSelector } from "../../brick/cluster/records/selectors.ts";
import { backupProblems } from "../health/backups/backup-problems.ts";
import type { HealthInput } from "../health/health-input.ts";
import { snapshotProblems } from "../health/volumes/snapshot-problems.ts";
import type { Command, CommandOf } from "../state/commands.ts";
import { seenBy } from "../state/projects/project-scope.ts";
import { schedulesCovering } from "../state/schedules/coverage.ts";
import { retentionEvents } from "../state/schedules/event-rules-retention.ts";
import { snapshotsExpired } from "../state/schedules/expiry.ts";
import { pointInTimeAt } from "../state/snapshots/points-in-time.ts";
import { BackupScene, digest, offsite } from "../state/testing/backup-scene.ts";
import { by, green, red } from "../state/testing/snapshot-scene.ts";
import { deletion, uuid } from "../state/testing/test-cluster.ts";
import { backupsDue, periodsDue, snapshotsDue } from "./schedule-planner.ts";

const hour = 3_600_000;
const hourly = { backup: { repository: offsite, everyMs: hour } };
const gold = { labels: { tier: "gold" } };

const isQueued = ({ schedule }: { schedule?: string }) => schedule !== undefined;
const queuedBackups = (state: ClusterState) => backupsDue(state, state.wallTimeMs).filter(isQueued);
const queuedSnapshots = (state: ClusterState) =>
  snapshotsDue(state, state.wallTimeMs).filter(isQueued);

function schedule(selector: VolumeSelector, keep: KeepRule | null, more = {}) {
  return { type: "setSelectorSchedule", selector, keep, ...more } as const;
}

/** The volumes "red" and "green", and the empty projects "a" and "b". */
class Scene extends BackupScene {
  #next = 9000;

  constructor() {
    super();
    for (const name of ["a", "b"]) this.ok({ type: "createProject", name });
  }

  creation(name: string, more: Partial<CommandOf<"createVolume">> = {}) {
    const sizes = { sizeBytes: 2 ** 20, copies: 2, degradedWrites: true };
    return { type: "createVolume", name, uuid: uuid(this.#next++), ...sizes, ...more } as const;
  }

  add(name: string, more: Partial<CommandOf<"createVolume">> = {}): VolumeRecord {
    this.ok(this.creation(name, more));
    return this.state.volumes[name]!;
  }

  /** The code and the message of the command's refusal. */
  override refused(command: Command): string {
    super.refused(command);
    const result = this.run(command);
    assert.ok(!result.ok);
    return `${result.fault.code}: ${result.fault.message}`;
  }

  queue(): void {
    for (const command of periodsDue(this.state, this.state.wallTimeMs)) this.ok(command);
  }

  /** Does all that is due, as the leader would. Returns the names of the volumes that it served. */
  work(): string[] {
    this.queue();
    const served: string[] = [];
    for (const due of queuedSnapshots(this.state)) {
      const id = uuid(this.#next++);
      this.ok({ type: "beginSnapshot", id, kind: "scheduled", by, ...due });
      this.ok({ type: "endSnapshot", id, ok: true });
      served.push(...due.uuids);
    }
    for (let [due] = queuedBackups(this.state); due; [due] = queuedBackups(this.state)) {
      this.backup(due.uuids, { ...due, scheduled: true });
      served.push(...due.uuids);
    }
    const ids = snapshotsExpired(this.state);
    if (ids.length > 0) this.ok({ type: "deleteSnapshots", ids, why: "expired" });
    return served.map((volume) => keptVolume(this.state, volume)!.name).sort();
  }

  pass(hours: number): string[] {
    return Array.from({ length: hours }).flatMap(() => {
      this.wait(hour);
      return this.work();
    });
  }

  snapshotCount(volume: string): number {
    return this.state.snapshots.filter(({ volumes }) => volume in volumes).length;
  }

  problems(): string[] {
    const { state } = this;
    const some: Partial<HealthInput> = { state, wallMs: state.wallTimeMs, stats: new Map() };
    return [snapshotProblems, backupProblems]
      .flatMap((find) => find(some as HealthInput))
      .filter(({ code }) => code !== "recovery_key_unconfirmed")
      .map(({ code, what }) => `${code}: ${what}`);
  }
}

test("each selector covers the later volumes that match, for snapshots and backups alike", () => {
  const cases: [VolumeSelector, string][] = [
    [{}, "a-gold a-tin b-gold green red"],
    [{ project: "a" }, "a-gold a-tin"],
    [{ label: "tier" }, "a-gold a-tin b-gold"],
    [{ label: "tier=gold" }, "a-gold b-gold"],
    [{ project: "a", label: "tier=gold" }, "a-gold"],
    [{ exceptLabel: "tier=gold" }, "a-tin green red"],
    [{ label: "constructor" }, ""],
  ];
  for (const [selector, expected] of cases) {
    for (const kind of ["snapshots", "backups"] as const) {
      const scene = new Scene();
      scene.ok(schedule(selector, { hourly: 2 }, kind === "backups" ? hourly : {}));
      scene.pass(3);
      scene.add("a-gold", { project: "a", ...gold });
      scene.add("a-tin", { project: "a", labels: { tier: "tin" } });
      scene.add("b-gold", { project: "b", ...gold });
      for (const verb of ["import", "export"]) scene.add(`x.${verb}-00000000`, gold);
      scene.ok(deletion(scene.add("deleted", gold).uuid, 9 * hour));
      assert.deepEqual(scene.work(), [], "new volumes cause no work before the next period");
      assert.doesNotMatch(scene.problems().join(), /backup_old|snapshot_late/);
      assert.equal(scene.pass(1).join(" "), expected);
      const covered = Object.values(scene.state.volumes)
        .filter((volume) => schedulesCovering(scene.state, volume)[kind].length > 0)
        .map(({ name }) => name);
      assert.equal(covered.sort().join(" "), expected);
    }
  }
});

test("a project with more volumes than fit a run takes turns with the others", () => {
  const scene = new Scene();
  for (let at = 0; at < 130; at += 1) scene.add(`a${at}`, { project: "a", ...gold });
  scene.add("b0", { project: "b", ...gold });
  scene.ok(schedule({ label: "tier" }, { hourly: 2 }, hourly));
  scene.queue();
  const sizes = () => queuedBackups(scene.state).map(({ uuids }) => uuids.length);
  assert.deepEqual(sizes(), [64, 1]);
  const [first] = queuedBackups(scene.state);
  const run = scene.beginRun(first!.uuids, { ...first, scheduled: true });
  assert.deepEqual(sizes(), [1]);
  scene.takeSnapshotOf(run);
  scene.endRun(run);
  scene.wait(hour);
  scene.queue();
  assert.equal(queuedBackups(scene.state)[0]!.uuids[0], scene.state.volumes.a64!.uuid);
  assert.equal(scene.work().length, 131);
  const tooMany = schedule({ project: "a" }, { hourly: 500, daily: 10 });
  assert.match(scene.refused(tooMany), /130 volumes with 510 .* are 66300/);
});

test("a volume that cannot be backed up waits alone, and status names it", () => {
  const scene = new Scene();
  const [repository, secret] = [uuid(502), uuid(503)];
  scene.addRepository("plain", repository, { isEncrypted: false });
  const keyDomain = scene.ok({ type: "reserveKeyDomain", uuid: secret, check: secret });
  scene.add("secret", { uuid: secret, keyDomain });
  const old = scene.add("old", { restore: { repository, digest, backup: "b" } });
  scene.ok(schedule({}, { hourly: 2 }, { backup: { repository, everyMs: hour } }));
  assert.deepEqual(scene.work(), ["green", "red"]);
  assert.match(scene.problems().join(), /^backup_skipped: .* the encrypted volume secret, because/);
  scene.pass(3);
  assert.match(scene.problems().join(), /backup_old: volume old has no backup in plain/);
  scene.ok({ type: "noteRestore", uuid: old.uuid, epoch: 0, doneBytes: old.sizeBytes, fault: "" });
  assert.deepEqual(scene.work(), ["old"]);
  assert.match(scene.refused({ type: "forgetRepository", id: repository }), /all volumes are/);
});

test("a secondary's volume waits for its first copy, and is not late meanwhile", () => {
  const scene = new Scene();
  for (const kind of [{}, hourly]) scene.ok(schedule({}, { hourly: 2 }, kind));
  scene.queue();
  scene.wait(hour / 2);
  for (const isCopied of [false, true]) {
    const mirror = { name: "m", role: "secondary", members: [{ uuid: red, isCopied }] };
    scene.state = { ...scene.state, mirrors: { m: mirror as never } };
    const due = [...queuedSnapshots(scene.state), ...queuedBackups(scene.state)];
    assert.equal(due.filter(({ uuids }) => uuids.includes(red)).length, isCopied ? 2 : 0);
    assert.equal(/snapshot_late: volume red/.test(scene.problems().join()), isCopied);
  }
});

test("status reports late snapshots, and volumes that no backup schedule mentions", () => {
  const scene = new Scene();
  scene.add("scratch", { project: "a", labels: { scratch: "" } });
  scene.ok(schedule({}, { hourly: 2 }));
  scene.queue();
  assert.deepEqual(scene.problems(), []);
  scene.wait(hour / 6);
  assert.match(
    scene.problems().join(),
    /^snapshot_late: volume red and those .*volume scratch had/,
  );
  scene.work();
  scene.ok(schedule({ project: "a", exceptLabel: "scratch" }, { hourly: 2 }, hourly));
  scene.backup([green]);
  assert.match(scene.problems().join(), /^backup_missing: .* for 1 volume: red$/);
});

test("a volume that leaves a schedule loses none of its snapshots to another schedule", () => {
  const scene = new Scene();
  scene.ok({ type: "labelVolume", name: "red", set: gold.labels, remove: [] });
  scene.ok(schedule({ label: "tier" }, { hourly: 4 }));
  scene.ok(schedule({}, { hourly: 1 }));
  scene.ok({ type: "setSchedule", uuids: [red], keep: { hourly: 1 } });
  scene.pass(6);
  assert.deepEqual([scene.snapshotCount(red), scene.snapshotCount(green)], [5, 1]);
  scene.ok({ type: "labelVolume", name: "red", set: {}, remove: ["tier"] });
  scene.pass(6);
  scene.ok(schedule({ label: "tier" }, null));
  scene.pass(1);
  assert.equal(scene.snapshotCount(red), 5);
  scene.ok(schedule({ label: "tier" }, { hourly: 2 }));
  scene.work();
  assert.equal(scene.snapshotCount(red), 3, "the schedule finds its snapshots again");
});

test("a selector's snapshots outlive their volume, for their retention only if that is asked", () => {
  const scene = new Scene();
  scene.ok(schedule({}, { hourly: 3 }));
  scene.pass(3);
  const keeping = { type: "deleteVolume", keepMs: 0, keepSnapshots: true } as const;
  scene.ok({ ...keeping, uuid: red, sessions: [], unattended: true, keepMs: hour });
  scene.ok({ type: "destroyVolume", uuid: red, why: "asked" });
  scene.ok({ ...keeping, uuid: green, sessions: [] });
  scene.state = { ...scene.state, wallTimeMs: scene.state.wallTimeMs + 1000 * hour };
  scene.pass(1);
  assert.equal(scene.snapshotCount(red), 3, "a wrong date expires none");
  scene.pass(3);
  assert.equal(keptVolume(scene.state, red), undefined);
  assert.equal(scene.snapshotCount(green), 3);
});

test("a volume that is no longer backed up keeps no old data of the others in its run", () => {
  const scene = new Scene();
  scene.ok(schedule({ exceptLabel: "tier" }, { hourly: 2 }, hourly));
  scene.work();
  scene.ok({ type: "labelVolume", name: "red", set: gold.labels, remove: [] });
  assert.deepEqual(scene.pass(1), ["green"]);
  assert.deepEqual([scene.snapshotCount(red), scene.snapshotCount(green)], [1, 1]);
});

test("a secondary's stalled resync does not backdate the backups of other volumes", () => {
  const scene = new Scene();
  const recovery = scene.take("consistent", [red]);
  const stalledMs = scene.state.wallTimeMs;
  const members = [{ uuid: red, isCopied: true }];
  const mirror = { site: "s", role: "secondary", snapshot: null, recovery, members };
  scene.state = { ...scene.state, sites: { s: {} as never }, mirrors: { m: mirror as never } };
  scene.ok(schedule({}, { hourly: 2 }, hourly));
  scene.pass(2);
  const times = Object.fromEntries(scene.state.backedUp.map((it) => [it.uuid, it.takenMs]));
  assert.deepEqual(times, { [red]: stalledMs, [green]: stalledMs + 2 * hour });
  assert.equal(new Set(scene.state.backedUp.map(({ snapshot }) => snapshot)).size, 1);
  assert.equal(pointInTimeAt(scene.state, green, stalledMs + hour), null);
  assert.equal(pointInTimeAt(scene.state, red, stalledMs + 2 * hour)?.takenMs, stalledMs);
});

test("a project expires no snapshots of a volume that has moved to another", () => {
  const scene = new Scene();
  const [selector, asA] = [{ project: "a" }, { scope: "a" }];
  const [stays, moves] = [scene.add("stays", selector), scene.add("moves", selector)];
  scene.ok(schedule(selector, { hourly: 3 }, asA));
  scene.pass(3);
  scene.ok({ type: "moveVolume", name: "moves", project: "b" });
  scene.ok(schedule(selector, { hourly: 1 }, asA));
  scene.work();
  assert.deepEqual([scene.snapshotCount(stays.uuid), scene.snapshotCount(moves.uuid)], [1, 3]);
});

test("schedules whose backups outlast their period take turns at a volume", () => {
  const scene = new Scene();
  const rule = { everyMs: hour, keep: { hourly: 2 } };
  scene.ok({ type: "labelVolume", name: "red", set: gold.labels, remove: [] });
  scene.ok({ type: "setBackupSchedule", uuids: [red], repository: offsite, rule });
  for (const label of ["tier", "tier=gold"]) scene.ok(schedule({ label }, rule.keep, hourly));
  const served = Array.from({ length: 6 }, () => {
    scene.queue();
    const [first] = backupsDue(scene.state, scene.state.wallTimeMs);
    scene.backup([red], { ...first, scheduled: true });
    scene.wait(hour);
    return JSON.stringify(first);
  });
  assert.equal(new Set(served).size, 3);
  assert.deepEqual(served.slice(3), served.slice(0, 3));
});

test("a project schedules only its own volumes, and changes no schedule of an admin", () => {
  const scene = new Scene();
  const [keep, asA] = [{ hourly: 2 }, { scope: "a" }];
  scene.add("mine", { project: "a" });
  const admins = [{}, { project: "a" }, { project: "b" }, { label: "secret" }];
  for (const selector of admins) {
    scene.ok(schedule(selector, keep));
    for (const rule of [null, { hourly: 1 }]) {
      assert.match(scene.refused(schedule(selector, rule, asA)), /^forbidden/);
    }
  }
  assert.match(scene.refused(schedule({ label: "new" }, keep, asA)), /only its own/);
  assert.match(scene.refused(schedule({ project: "a" }, keep, { ...asA, ...hourly })), /no repos/);
  scene.queue();
  const seen = seenBy(scene.state, "a").selectorSchedules!;
  assert.deepEqual(
    seen.map(({ selector }) => selector),
    admins.slice(0, 2),
  );
  assert.ok(!JSON.stringify(seen).includes(red));
  const own = (at: number) => schedule({ project: "a", label: `k${at}` }, keep, asA);
  for (let at = 0; at < 8; at += 1) scene.ok(own(at));
  assert.match(scene.refused(own(8)), /the limit is 8/);
  scene.ok(schedule({ project: "a", label: "k8" }, keep));
  scene.ok({ type: "deleteProject", name: "b" });
  assert.match(scene.refused(schedule({ project: "b" }, keep)), /no project b/);
});

test("a project's own selector counts towards its quota, and that of an admin does not", () => {
  const scene = new Scene();
  const [asA, selector] = [{ scope: "a" }, { project: "a", label: "tier" }];
  scene.ok({ type: "changeProject", name: "a", snapshotsMax: 3 });
  scene.add("one", { project: "a", ...gold });
  scene.ok(schedule({}, { hourly: 9 }));
  scene.pass(5);
  assert.match(scene.refused(schedule(selector, { hourly: 4 }, asA)), /quota of snapshots/);
  scene.ok(schedule(selector, { hourly: 2 }, asA));
  scene.pass(3);
  const full = /it has 2, this needs 2 more/;
  assert.match(scene.refused(scene.creation("two", { project: "a", ...gold })), full);
  scene.add("two", { project: "a" });
  assert.match(
    scene.refused({ type: "labelVolume", name: "two", set: gold.labels, remove: [] }),
    full,
  );
});

test("status reports a volume whose only backup is old, until it has a schedule", () => {
  const scene = new Scene();
  const missing = () => scene.problems().filter((text) => text.startsWith("backup_missing"));
  scene.backup([green]);
  scene.wait(6 * 24 * hour);
  assert.deepEqual(missing(), []);
  scene.wait(2 * 24 * hour);
  assert.match(missing().join(), /last 7 days, for 1 volume: green$/);
  const rule = { everyMs: 30 * 24 * hour, keep: { monthly: 2 } };
  scene.ok({ type: "setBackupSchedule", uuids: [green], repository: offsite, rule });
  assert.match(missing().join(), /for 1 volume: red$/);
});

test("each kind of retention warns when it gets shorter, and only then", () => {
  const uuids = [red];
  const backups = /the backups that only hourly=4 keeps may expire/;
  const kinds: [(hours: number) => Command, RegExp][] = [
    [(hours) => ({ type: "setSchedule", uuids, keep: { hourly: hours } }), /deletes 2 snapshots/],
    [(hours) => schedule({}, { hourly: hours }), /of all volumes .* deletes 4 snapshots/],
    [(hours) => schedule({}, { hourly: hours }, hourly), backups],
    [
      (hours) => {
        const rule = { everyMs: hour, keep: { hourly: hours } };
        return { type: "setBackupSchedule", uuids, repository: offsite, rule };
      },
      backups,
    ],
    [
      (hours) => ({
        type: "setJournal",
        uuid: red,
        journal: { windowMs: hours * hour, everyMs: 10_000 },
      }),
      /points older than 1 h/,
    ],
  ];
  for (const [keeping, expected] of kinds) {
    const scene = new Scene();
    const warningOf = (command: Command) => {
      const before = scene.state;
      scene.ok(command);
      return retentionEvents(before, scene.state, command)[0]?.text ?? "";
    };
    assert.equal(warningOf(keeping(3)), "");
    for (const name of ["auto-1", "auto-2", "auto-3"]) {
      scene.pass(1);
      scene.take(name, uuids, "scheduled");
    }
    assert.equal(warningOf(keeping(4)), "");
    assert.match(warningOf(keeping(1)), expected);
  }
});

/** The sets of volumes that share a snapshot, for those that have company. */
function takenTogether({ state }: Scene): string[] {
  const names = state.snapshots.map(({ volumes }) =>
    Object.keys(volumes).map((uuid) => keptVolume(state, uuid)!.name),
  );
  return [
    ...new Set(names.filter(({ length }) => length > 1).map((it) => it.sort().join(" "))),
  ].sort();
}

test("a guest's disks, a namespace's claims and a labelled group are each taken at one instant", () => {
  const scene = new Scene();
  const [shop, pair] = [{ "kubernetes/namespace": "shop" }, { "schedule/group": "db" }];
  for (const disk of ["100-disk-0", "101-disk-0"]) scene.add(`a.vm-${disk}`, { project: "a" });
  scene.add("a.vm-100-disk-1", { project: "a", labels: { "proxmox/guest": "100 (web)" } });
  for (const name of ["data", "wal"]) scene.add(name, { project: "a", labels: shop });
  scene.add("stranger", { project: "b", labels: shop });
  for (const name of ["x", "y"]) scene.add(name, { project: "a", labels: { ...shop, ...pair } });
  scene.ok(schedule({}, { hourly: 2 }));
  scene.state = { ...scene.state, level: 1 };
  scene.work();
  assert.deepEqual(takenTogether(scene), [], "older builds expire such snapshots differently");
  scene.state = { ...scene.state, level: 2 };
  scene.pass(4);
  assert.deepEqual(takenTogether(scene), ["a.vm-100-disk-0 a.vm-100-disk-1", "data wal", "x y"]);
  const later = scene.add("index", { project: "a", labels: shop });
  scene.pass(3);
  const counts = [later, scene.state.volumes.wal!].map(({ uuid }) => scene.snapshotCount(uuid));
  assert.deepEqual(counts, [2, 2], "the snapshots from before the group grew expire too");
  scene.ok(deletion(later.uuid, 99 * hour));
  scene.pass(3);
  assert.equal(scene.snapshotCount(later.uuid), 2, "a deleted volume keeps what it had");
});

test("no backup run splits a group, also when it is nearly full or a disk is busy", () => {
  const scene = new Scene();
  scene.state = { ...scene.state, level: 2 };
  const disk = (guest: number, at: number) =>
    scene.add(`a.vm-${guest}-disk-${at}`, { project: "a" });
  const first = disk(100, 0);
  for (let guest = 101; guest < 162; guest += 1) disk(guest, 0);
  const last = [disk(200, 0), disk(200, 1)].map(({ uuid }) => uuid);
  const second = disk(100, 1);
  scene.ok(schedule({ project: "a" }, { hourly: 2 }, hourly));
  scene.queue();
  const planned = () => {
    const { uuids } = queuedBackups(scene.state)[0]!;
    return [first.uuid, second.uuid, ...last].map((uuid) => uuids.includes(uuid));
  };
  assert.deepEqual(planned(), [true, true, false, false]);
  scene.beginRun([second.uuid]);
  assert.deepEqual(planned(), [false, false, true, true]);
});

test("a group goes on after ten minutes without a volume that is at its limit of snapshots", () => {
  const scene = new Scene();
  scene.state = { ...scene.state, level: 2 };
  const set = { "schedule/group": "db" };
  for (const name of ["red", "green"]) scene.ok({ type: "labelVolume", name, set, remove: [] });
  scene.take("one", [red]);
  scene.ok(schedule({}, { hourly: 2 }));
  scene.queue();
  scene.state = { ...scene.state, snapshots: Array(1024).fill(scene.state.snapshots[0]) };
  const sizes = () => queuedSnapshots(scene.state).map(({ uuids }) => uuids.length);
  assert.deepEqual(sizes(), [2]);
  scene.wait(hour / 6);
  assert.deepEqual(sizes(), [1, 1]);
});

test("status names a group that has outgrown one snapshot, until a label divides it", () => {
  for (const kind of [{}, hourly]) {
    const scene = new Scene();
    scene.state = { ...scene.state, level: 2 };
    const claim = { project: "a", labels: { "kubernetes/namespace": "shop" } };
    const told = () => scene.problems().filter((text) => text.startsWith("group_split"));
    scene.ok(schedule({}, { hourly: 2 }, kind));
    for (let at = 0; at < 64; at += 1) scene.add(`claim${at}`, claim);
    assert.deepEqual(told(), []);
    scene.add("last", claim);
    assert.match(told().join(), /the 65 volumes in the group of claim0 are not taken at one/);
    scene.ok({ type: "labelVolume", name: "last", set: { "schedule/group": "db" }, remove: [] });
    assert.deepEqual(told(), []);
  }
});
