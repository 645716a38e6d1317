import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { holdersOf } from "../../../brick/cluster/holders.ts";
import { GiB } from "../../../brick/sizes.ts";
import { limits, limitsOfEach } from "../limits/limits.ts";
import { deletion, TestCluster, uuid } from "../testing/test-cluster.ts";
import { fencedHosts } from "./fenced-hosts.ts";
import { holderRefusal, type SessionChange } from "./holder-commands.ts";
import { isOrphaned, orphansMax } from "./orphans.ts";

const host = "iqn.2026-11.example:host";
/** Two sessions of Linux, which keeps an ISID while it reconnects. */
const [first, second] = [`${host},i,0x00023d000001`, `${host},i,0x00023d000002`];
const disk = uuid(100);
const shrink = { type: "beginShrink", uuid: disk, sizeBytes: GiB / 2 } as const;
const dayMs = 86_400_000;

class Scene extends TestCluster {
  constructor() {
    super(3);
    this.create("disk", disk);
  }

  create(name: string, id: string, project?: string): void {
    const form = { sizeBytes: GiB, copies: 2, degradedWrites: true };
    this.ok({ type: "createVolume", name, uuid: id, ...form, project });
    if (project !== undefined) this.ok({ type: "allowLoopback", name });
  }

  note(brick: number, port: string, is: SessionChange["is"], id = disk): void {
    const name = Object.values(this.state.volumes).find(({ uuid }) => uuid === id)?.name;
    const changes = [{ uuid: id, port, name, is }];
    this.ok({ type: "noteSessions", by: { brick, boot: 1 }, changes });
  }

  /** Each holder as "BRICK", or "BRICK away". */
  get holders(): string[] {
    return holdersOf(this.state, disk).map(({ brick, awaySinceMs }) =>
      awaySinceMs === undefined ? `${brick}` : `${brick} away`,
    );
  }

  isBarred(port: string): boolean {
    return isOrphaned(this.state, port, "disk");
  }

  /** The volumes at which status reports a fenced host. */
  get reported(): string[] {
    return fencedHosts(this.state).map(({ volume }) => volume.name);
  }

  allowAt(name: string, lun: number): void {
    if (!this.state.initiators[host]) this.ok({ type: "setInitiator", name: host, chap: null });
    this.ok({ type: "allowVolume", name, initiator: host, lun });
  }

  rename(name: string): void {
    this.ok({ type: "renameVolume", uuid: disk, name, sessions: [] });
  }

  allow(fingerprint: number): void {
    const secret = { sealed: "ab", fingerprint: uuid(fingerprint) };
    this.ok({ type: "allowVolume", name: "disk", initiator: host, lun: null, secret });
  }
}

test("a holder is away while its brick is down, and follows its host to another portal", () => {
  const scene = new Scene();
  scene.note(3, first, "open");
  scene.ok({ type: "brickDown", number: 3, boot: 1 });
  assert.deepEqual(scene.holders, ["3 away"]);
  scene.note(1, first, "open");
  scene.note(2, first, "open");
  scene.note(1, first, "closed");
  assert.deepEqual(scene.holders, ["2"], "a late close at the old portal ends nothing else");
});

test("a host's last logout ends the sessions that it had before a reboot, and a close does not", () => {
  const scene = new Scene();
  const stranger = "iqn.2026-11.example:other,i,0x00023d000001";
  for (const is of ["open", "lost"] as const) scene.note(3, first, is);
  for (const is of ["open", "lost"] as const) scene.note(1, stranger, is);
  for (const is of ["open", "closed"] as const) scene.note(2, second, is);
  assert.deepEqual(scene.holders, ["3 away", "1 away"]);
  for (const is of ["open", "loggedOut"] as const) scene.note(2, second, is);
  assert.deepEqual(scene.holders, ["1 away"]);
});

test("a fenced session stays out however long it waits, until its host starts anew", () => {
  const scene = new Scene();
  scene.note(3, first, "open");
  scene.ok(shrink);
  scene.ok({ type: "advanceTime", toMs: 400 * dayMs });
  scene.note(3, first, "open");
  assert.deepEqual([scene.holders, scene.isBarred(first)], [[], true]);
  scene.ok(deletion(disk));
  scene.create("disk", uuid(101));
  assert.deepEqual([scene.isBarred(first), scene.isBarred(second)], [true, false]);
  for (const is of ["open", "loggedOut"] as const) scene.note(2, second, is, uuid(101));
  assert.equal(scene.isBarred(first), false);
});

test("no other path of a host reaches replaced data, also if one logs out at that moment", () => {
  const scene = new Scene();
  scene.note(1, first, "open");
  scene.note(2, second, "open");
  scene.ok(shrink);
  scene.note(1, first, "loggedOut");
  assert.deepEqual([scene.isBarred(`${host},i,0x00023d000003`), scene.reported], [true, ["disk"]]);
  scene.note(2, second, "loggedOut");
  assert.deepEqual([scene.isBarred(first), scene.reported], [false, []]);
});

test("a session finds no other volume at a LUN that its volume has left", () => {
  const scene = new Scene();
  scene.create("other", uuid(101));
  scene.allowAt("disk", 3);
  for (const is of ["open", "lost"] as const) scene.note(3, first, is);
  for (const lun of [4, 5]) scene.allowAt("disk", lun);
  scene.allowAt("other", 3);
  const isBarred = () => isOrphaned(scene.state, first, "other", false);
  scene.note(3, first, "open");
  assert.deepEqual([isBarred(), scene.holders, scene.reported], [true, ["3"], ["other"]]);
  scene.note(3, first, "loggedOut");
  assert.equal(isBarred(), false);
});

test("a volume that gets its name back with other data does not take its old session", () => {
  const scene = new Scene();
  scene.note(3, first, "open");
  scene.rename("aside");
  scene.ok(shrink);
  assert.equal(isOrphaned(scene.state, second, "aside"), false);
  scene.rename("disk");
  assert.deepEqual([scene.isBarred(first), scene.reported], [true, ["disk"]]);
});

test("a host that has got its volume back and has logged out is not fenced later", () => {
  for (const undoes of [true, false]) {
    const scene = new Scene();
    scene.allowAt("disk", 3);
    scene.note(3, first, "open");
    scene.rename("aside");
    if (undoes) scene.rename("disk");
    for (const is of ["open", "loggedOut"] as const) scene.note(3, first, is);
    scene.ok(shrink);
    assert.equal(isOrphaned(scene.state, first, undoes ? "disk" : "aside"), false);
  }
});

test("a session may return to its undeleted volume, unless the data are replaced first", () => {
  const scene = new Scene();
  scene.note(3, first, "open");
  scene.ok(deletion(disk, dayMs));
  scene.ok({ type: "restoreVolume", uuid: disk, name: "disk" });
  assert.equal(scene.isBarred(first), false);
  scene.ok(shrink);
  assert.equal(scene.isBarred(first), true);
});

test("a denied node holds nothing, and gets in again with a new secret but not with its old one", () => {
  for (const fingerprint of [1, 2]) {
    const scene = new Scene();
    scene.allow(1);
    for (const is of ["open", "lost"] as const) scene.note(3, first, is);
    scene.ok({ type: "denyVolume", name: "disk", initiator: host });
    assert.deepEqual(scene.reported, []);
    scene.allow(fingerprint);
    assert.deepEqual(scene.reported, fingerprint === 1 ? ["disk"] : []);
    assert.deepEqual([scene.holders, scene.isBarred(first)], [[], fingerprint === 1]);
  }
});

test("forgetting a host ends its absence and its fence, but not a session that is connected", () => {
  const scene = new Scene();
  for (const is of ["open", "lost"] as const) scene.note(3, first, is);
  scene.note(2, second, "open");
  scene.ok({ type: "forgetHost", uuid: disk, host });
  assert.deepEqual(scene.holders, ["2"]);
  scene.ok(shrink);
  scene.ok({ type: "forgetHost", uuid: disk, host });
  assert.equal(scene.isBarred(second), false);
});

test("a shrink that has failed is forgotten once a host uses the volume again", () => {
  const scene = new Scene();
  scene.ok(shrink);
  assert.equal(scene.state.shrinks?.[disk]?.toBytes, shrink.sizeBytes);
  scene.note(1, first, "open");
  assert.equal(scene.state.shrinks, undefined);
});

function lower(t: TestContext, limit: { max: number }, max: number): void {
  const usual = limit.max;
  limit.max = max;
  t.after(() => Object.assign(limit, { max: usual }));
}

test("the hosts of one volume, of a project or of none get only their share of the holders", (t) => {
  lower(t, limits.holders, 40);
  lower(t, limitsOfEach.holders, 8);
  const scene = new Scene();
  for (const name of ["lab", "shop"]) scene.ok({ type: "createProject", name });
  const flood = (name: string, number: number, project?: string) => {
    scene.create(name, uuid(number), project);
    for (let at = 0; at < 50; at += 1) scene.note(1, `${host}${at}`, "open", uuid(number));
    const refusal = holderRefusal(scene.state, scene.state.volumes[name]!, first);
    return `${holdersOf(scene.state, uuid(number)).length}: ${refusal}`;
  };
  assert.match(flood("a", 1, "lab"), /^8: the limit on sessions that hold one volume/);
  assert.match(flood("b", 2, "lab"), /^2: the share .* for project lab is reached/);
  assert.match(flood("c", 3), /^7: the share .* for hosts without a project/);
  assert.match(flood("d", 4, "shop"), /^5: the share .* for project shop/);
});

test("no number of later fences lets a session in, and only those of revoked secrets go", () => {
  const scene = new Scene();
  const ports = Array.from({ length: 256 }, (_, at) => `${host},i,0x00023d00${1000 + at}`);
  const hold = (name: string, id: string) => {
    const changes = ports.map((port) => ({ uuid: id, port, name, is: "open" as const }));
    scene.ok({ type: "noteSessions", by: { brick: 1, boot: 1 }, changes });
  };
  scene.allow(1);
  scene.note(3, first, "open");
  scene.ok(shrink);
  const names = Array.from({ length: orphansMax / ports.length + 1 }, (_, at) => `v${at}`);
  for (const [at, name] of names.entries()) {
    scene.create(name, uuid(at));
    const secret = { sealed: "ab", fingerprint: uuid(at) };
    scene.ok({ type: "allowVolume", name, initiator: host, lun: null, secret });
    hold(name, uuid(at));
    scene.ok({ type: "denyVolume", name, initiator: host });
  }
  assert.deepEqual([scene.isBarred(first), scene.state.orphans.length], [true, orphansMax + 1]);
  for (const [at, name] of names.entries()) {
    scene.create(`${name}-open`, uuid(200 + at));
    hold(`${name}-open`, uuid(200 + at));
    scene.ok(deletion(uuid(200 + at)));
  }
  scene.create("v0-open", uuid(300));
  assert.ok(scene.isBarred(first) && isOrphaned(scene.state, ports[0]!, "v0-open"));
});

test("fenced sessions count towards the limit on holders, also those of a changed LUN", (t) => {
  lower(t, limits.holders, 16);
  const scene = new Scene();
  scene.allowAt("disk", 1);
  scene.note(3, first, "open");
  for (let lun = 2; lun < 20; lun += 1) scene.allowAt("disk", lun);
  assert.deepEqual([scene.holders, scene.state.orphans.length], [[], 4]);
  scene.ok(shrink);
  const refusal = () => holderRefusal(scene.state, scene.state.volumes.disk!, second);
  assert.match(`${refusal()}`, /is reached, with 4 of 4; .*forget-host/);
  assert.equal(scene.isBarred(first), true);
  scene.ok({ type: "forgetHost", uuid: disk, host });
  assert.equal(refusal(), null);
});

test("the fences of a volume that is gone are forgotten by its name, not by another project", () => {
  const scene = new Scene();
  scene.ok({ type: "createProject", name: "shop" });
  scene.note(3, first, "open");
  scene.note(3, "iqn.2026-11.example:other,i,0x00023d000001", "open");
  scene.ok(deletion(disk));
  const forget = { type: "forgetHost", name: "disk", host } as const;
  scene.ok({ ...forget, name: "another" });
  scene.ok({ ...forget, scope: "shop" });
  assert.equal(scene.isBarred(first), true);
  scene.ok(forget);
  assert.deepEqual([scene.isBarred(first), scene.state.orphans.length], [false, 1]);
});
