import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { mirrorSettingsDefault } from "../../../brick/cluster/records/mirrors.ts";
import type { UnitChange } from "../../../brick/logical-unit/unit-changes.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { recoveryPointsDue } from "../../planning/journal-planner.ts";
import type { Command } from "../commands.ts";
import { orphansMax } from "../hosts/orphans.ts";
import { decodeSnapshot, emptyMachine, encodeSnapshot } from "../replicated-machine.ts";
import { BackupScene, offsite } from "../testing/backup-scene.ts";
import { by, green, red } from "../testing/snapshot-scene.ts";
import { deletion, uuid } from "../testing/test-cluster.ts";
import { type Limit, limits, limitsOfEach } from "./limits.ts";
import { fillsOf } from "./shares.ts";

/** The limits are lowered here, so that real commands reach them. */

const sizes = { sizeBytes: MiB, copies: 2, degradedWrites: true };
const journal = { windowMs: 3_600_000, everyMs: 1000 };
const dayMs = 86_400_000;

/** Project "lab" has the volume "red", and project "shop" has "green". */
class Tenants extends BackupScene {
  #count = 10_000;

  constructor() {
    super();
    this.run({ type: "ruleOutPowerLoss" });
    for (const name of ["lab", "shop"]) this.ok({ type: "createProject", name });
    this.ok({ type: "moveVolume", name: "red", project: "lab" });
    this.ok({ type: "moveVolume", name: "green", project: "shop" });
  }

  /** Runs one round of the attack. Returns its refusal, or null. */
  attack(attack: Attack, project: string): string | null {
    const id = uuid(this.#count++);
    for (const command of attack(id, project)) {
      const scope = command.type === "endSnapshot" || "project" in command ? undefined : project;
      const result = this.run({ ...command, scope });
      if (!result.ok) return `${result.fault.code}: ${result.fault.message}`;
    }
    return null;
  }

  /** Repeats the attack, and returns the first refusal. */
  exhaust(attack: Attack, project = "lab"): string {
    for (let round = 0; round < 300; round += 1) {
      const refusal = this.attack(attack, project);
      if (refusal !== null) return refusal;
    }
    assert.fail("the attack was never refused");
  }

  used(limit: Limit, tenant = "project lab"): number {
    return fillsOf(this.state, limit).find((fill) => fill.tenant === tenant)?.used ?? 0;
  }
}

function lower(t: TestContext, limit: { max: number }, max: number): void {
  const usual = limit.max;
  limit.max = max;
  t.after(() => Object.assign(limit, { max: usual }));
}

type Attack = (id: string, project: string) => Command[];
const create = (id: string) =>
  ({ type: "createVolume", name: `v${id}`, uuid: id, ...sizes }) as const;
const snapshot = (id: string, of = id): Command[] => [
  { type: "beginSnapshot", id, name: `s${id}`, uuids: [of], by },
  { type: "endSnapshot", id, ok: true },
];
const token = (id: string): Command[] => [
  create(id),
  { type: "addAttachToken", id: id.slice(16), uuid: id, lifeMs: dayMs },
];
const host = (id: string) => {
  const secret = { sealed: "ab", fingerprint: id };
  const chap = { user: "host", secret, weakest: "md5", mutual: null } as const;
  return { name: `iqn.2026-12.example:${id}`, chap };
};
const creating: Attack = (id) => [create(id)];
const snapshotting: Attack = (id, project) => snapshot(id, project === "lab" ? red : green);
const labelling: Attack = (id) => [
  create(id),
  { type: "labelVolume", name: id, set: { wide: "\u0001".repeat(256) }, remove: [] },
];

/** How a project adds to each limit. test/sim/verbs/projects.test.ts has the routes. */
const attacks: Record<keyof typeof limits, Attack[]> = {
  volumes: [
    creating,
    (id) => [create(id), deletion(id, dayMs)],
    (id) => [
      create(id),
      ...snapshot(id),
      { type: "deleteVolume", uuid: id, keepMs: 0, sessions: [], keepSnapshots: true },
    ],
  ],
  snapshots: [snapshotting, (id) => [create(id), snapshot(id)[0]!]],
  journals: [(id) => [create(id), { type: "setJournal", uuid: id, journal }, deletion(id, dayMs)]],
  hosts: [
    (id) => [{ type: "setInitiator", ...host(id) }],
    (id) => [...token(id), { type: "useAttachToken", id: id.slice(16), ...host(id) }],
  ],
  attachTokens: [(id) => [...token(id), deletion(id)]],
  pendingKeys: [(id, project) => [{ type: "reserveKeyDomain", uuid: id, check: id, project }]],
  state: [labelling, snapshotting],
  ...{ bricks: [], projects: [], users: [], apiTokens: [], joinTokens: [], siteTokens: [] },
  // Hosts add these, not commands of a project: see holder-commands.test.ts.
  holders: [],
  ...{ receivers: [], sites: [], mirrors: [], repositories: [] },
  ...{ backupSchedules: [], selectorSchedules: [], backupRuns: [], backedUp: [] },
};

for (const [name, limit] of Object.entries<Limit>(limits)) {
  const ways = attacks[name as keyof typeof limits];
  if (ways.length === 0) continue;
  test(`a project without quotas gets a quarter of the ${limit.what}`, (t) => {
    lower(t, limit, limit === limits.state ? 64 * KiB : 40);
    for (const attack of ways) {
      const scene = new Tenants();
      const told = `^limit: .* share of ${limit.what} for project lab, with .* set lab --share`;
      assert.match(scene.exhaust(attack), new RegExp(told));
      const part = scene.used(limit) / limit.max;
      assert.ok(part > 0.18 && part <= 0.25, `${part}`);
      assert.equal(scene.attack(attack, "shop"), null);
      scene.backup([red, green]);
      scene.ok({ type: "changeProject", name: "lab", sharePercent: 100 });
      assert.match(scene.exhaust(attack), new RegExp(`the limit on ${limit.what}`));
    }
  });
}

test("many greedy projects leave something, and a quota raises the share", (t) => {
  lower(t, limits.volumes, 80);
  const scene = new Tenants();
  scene.ok({ type: "changeProject", name: "lab", volumesMax: 30 });
  assert.match(scene.exhaust(creating), /^quota_exceeded/);
  for (const name of "abcdefgh") {
    scene.ok({ type: "createProject", name });
    scene.exhaust(creating, name);
  }
  scene.ok(create(uuid(1)));
});

const inSession = { mirror: uuid(70), session: [1, 1] } as const;

/** Pairs the site "oslo", which creates three volumes. Returns true or the refusal for each. */
function mirrorFromOslo(scene: Tenants, nameThere?: string) {
  const site = uuid(71);
  const paired = { name: "oslo", clusterId: uuid(73), addresses: ["10.1.0.1:1"], sealed: "ab" };
  scene.ok({ type: "addSite", id: site, side: 2, ...paired });
  const settings = { name: "db", site, settings: mirrorSettingsDefault, term: 1, members: [] };
  scene.ok({ type: "followMirror", id: inSession.mirror, ...settings, session: [1, 1] });
  return [1, 2, 3].map((at) => {
    const volume = { name: `v${at}`, uuid: uuid(at), ...sizes };
    const member = { id: uuid(at), isRemoteSync: false, nameThere };
    const result = scene.run({ type: "createMirrorVolume", ...inSession, member, volume });
    return result.ok || result.fault.message;
  });
}

test("a paired site gets a share of the volumes", (t) => {
  lower(t, limits.volumes, 10);
  const made = mirrorFromOslo(new Tenants());
  assert.match(made.join(), /^true,true,.*share of volumes for site oslo, with 3 of 2/);
});

test("a paired site pays for the snapshots that schedules take of its volumes", (t) => {
  lower(t, limits.snapshots, 40);
  const scene = new Tenants();
  mirrorFromOslo(scene);
  const snapshot = scene.take("mirror-1", [1, 2, 3].map(uuid), "mirror");
  const { id, epoch, revision, session } = scene.state.mirrors[inSession.mirror]!;
  scene.ok({ type: "beginResync", id, epoch, revision, session, snapshot });
  scene.ok({ type: "endResync", id, epoch, session, syncedMs: 1 });
  assert.throws(() => {
    for (let at = 0; at <= 40; at += 1) scene.take(`auto-${at}`, [uuid(1)], "scheduled");
  }, /share of snapshots for site oslo, with 11 of 10; .* into a project/);
  scene.take("auto-1", [red], "scheduled");
});

test("no tenant's volumes keep an admin from setting a schedule for all", (t) => {
  lower(t, limits.snapshots, 40);
  const scene = new Tenants();
  mirrorFromOslo(scene);
  for (const at of [4, 5]) scene.ok({ ...create(uuid(at)), scope: "lab" });
  const schedule = { type: "setSelectorSchedule", keep: { daily: 14 } } as const;
  scene.ok({ ...schedule, selector: {} });
  assert.equal(scene.refused({ ...schedule, selector: { project: "lab" } }), "limit");
});

test("no tenant hides a volume from schedules under the name of an import", () => {
  const scene = new Tenants();
  const [id, name] = [uuid(9), "db.import-00000000"];
  scene.take("monday", [red]);
  const { branch, generation } = scene.state.snapshots[0]!.volumes[red]!;
  const from = { uuid: red, branch, generation };
  const tryAsLab = (command: Command) =>
    assert.equal(scene.refused({ ...command, scope: "lab" }), "bad_value", command.type);
  tryAsLab({ ...create(id), name });
  tryAsLab({ type: "cloneVolume", uuid: id, name, from, readOnly: false });
  scene.ok({ ...create(id), scope: "lab" });
  tryAsLab({ type: "renameVolume", uuid: id, name, sessions: [] });
  scene.ok(deletion(id, dayMs));
  tryAsLab({ type: "restoreVolume", uuid: id, name });
  mirrorFromOslo(scene, name);
  scene.refused({ type: "renameMirrorVolumes", ...inSession, uuids: [uuid(1)] });
  // An admin's import into the project does not stop the project's commands.
  scene.ok({ ...create(uuid(8)), name, project: "lab" });
  assert.equal(scene.attack(creating, "lab"), null);
});

test("backups, mirrors and the ways out go on when every limit is reached", (t) => {
  const scene = new Tenants();
  const id = scene.take("monday", [red, green]);
  scene.backup([red, green]);
  scene.ok({ type: "setJournal", uuid: red, journal });
  scene.ok({ type: "setSchedule", uuids: [red], keep: { daily: 1 } });
  scene.ok({ type: "labelVolume", name: "red", set: { a: "1" }, remove: [] });
  for (const limit of Object.values(limits)) lower(t, limit, scene.used(limit, ""));
  lower(t, limitsOfEach.snapshots, 1);
  assert.match(scene.exhaust(snapshotting), /^limit/);
  scene.backup([red, green]);
  scene.take("mirror-1", [red], "mirror");
  limits.state.max = 1;
  scene.ok({ type: "labelVolume", name: "red", set: {}, remove: ["a"] });
  scene.ok({ type: "setJournal", uuid: red, journal: null });
  scene.ok({ type: "setSchedule", uuids: [red], keep: null });
  scene.ok({ type: "deleteSnapshots", ids: [id], why: "asked" });
  scene.ok(deletion(red, dayMs));
});

test("a first backup needs a record, and a scheduled one a place among the runs", (t) => {
  lower(t, limits.backedUp, 1);
  lower(t, limits.backupRuns, 0);
  const scene = new Tenants();
  scene.backup([red]);
  const run = { type: "beginBackup", id: uuid(1), snapshot: uuid(1), repository: offsite } as const;
  assert.equal(scene.refused({ ...run, uuids: [green], scheduled: false }), "limit");
  assert.equal(scene.refused({ ...run, uuids: [red], scheduled: true }), "limit");
});

test("a project locks only as long as an admin allows, and pays for what it locks", () => {
  const scene = new Tenants();
  const id = scene.backup([red]);
  const lock = (forMs: number, scope?: string): Command => {
    return { type: "lockSnapshot", id, untilMs: scene.state.wallTimeMs + forMs, scope };
  };
  assert.equal(scene.refused(lock(1000, "lab")), "forbidden");
  scene.ok({ type: "changeProject", name: "lab", lockSecondsMax: dayMs / 1000 });
  assert.equal(scene.refused(lock(2 * dayMs, "lab")), "forbidden");
  assert.equal(scene.used(limits.snapshots), 0);
  scene.ok(lock(dayMs, "lab"));
  assert.equal(scene.used(limits.snapshots), 1);
  scene.ok(lock(365 * dayMs));
});

test("the schedules and journals of a project stop before its share of the state is full", (t) => {
  lower(t, limits.state, 128 * KiB);
  const scene = new Tenants();
  for (const uuid of [red, green]) scene.ok({ type: "setJournal", uuid, journal });
  scene.exhaust(labelling);
  assert.deepEqual(recoveryPointsDue(scene.state, { nowMs: 0, changed: new Set() }), [green]);
  assert.throws(() => scene.begin("", [red], "recoveryPoint"), /nearly full/);
  assert.throws(() => scene.begin("auto-1", [red], "scheduled"), /nearly full/);
  scene.take("auto-1", [green], "scheduled");
});

test("the state is measured as Raft stores it, and alike after a restart", (t) => {
  lower(t, limits.state, 256 * KiB);
  const scene = new Tenants();
  scene.exhaust(labelling);
  const stored = encodeSnapshot({ ...emptyMachine, cluster: scene.state });
  assert.ok(Math.abs(scene.used(limits.state, "") / stored.length - 1) < 0.05);
  const decoded = decodeSnapshot(stored);
  assert.ok(decoded.ok);
  assert.deepEqual(
    fillsOf(decoded.machine.cluster, limits.state),
    fillsOf(scene.state, limits.state),
  );
});

test("hosts cannot fill the state by resets or registrations, with a project or without", (t) => {
  lower(t, limits.state, 64 * KiB);
  const nexusAt = (at: number) => ({ initiatorPort: `${"h".repeat(200)}${at}`, targetPort: 1 });
  const register = (at: number): UnitChange => ({
    ...{ type: "reserveOut", action: "registerAndIgnore", nexus: nexusAt(at), reservation: null },
    ...{ key: "0".repeat(16), actionKey: "1".repeat(16), aptpl: true, allTargetPorts: false },
    ...{ initiatorPorts: [], move: null },
  });
  for (const hasProjects of [true, false]) {
    const scene = new Tenants();
    if (!hasProjects) for (const name of ["red", "green"]) scene.ok({ type: "moveVolume", name });
    const send = (uuid: string, change: UnitChange) => {
      const result = scene.run({ type: "changeUnit", uuid, change });
      return result.ok && result.outcome;
    };
    for (let at = 0; at < 100; at += 1) {
      assert.equal(send(red, { type: "clearTaskSet", nexus: nexusAt(0) }), "done");
      send(red, register(at));
    }
    assert.equal(send(red, register(100)), "insufficient_registration_resources");
    assert.ok(JSON.stringify(scene.state.units).length < limits.state.max / 4);
    assert.equal(send(green, register(0)), "done");
  }
});

test("a project that renames its volumes in use makes END forget only its own hosts", () => {
  const scene = new Tenants();
  const sessions = Array.from({ length: 256 }, (_, at) => `iqn.2026-12.example:a,i,0x${at}`);
  scene.ok({ type: "deleteVolume", uuid: green, keepMs: 0, sessions: sessions.slice(0, 1) });
  for (const name of "abcde") scene.ok({ type: "renameVolume", uuid: red, name, sessions });
  assert.deepEqual([scene.state.orphans.length, scene.state.orphans[0]!.uuid], [orphansMax, green]);
});
