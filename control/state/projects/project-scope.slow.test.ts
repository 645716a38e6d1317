import assert from "node:assert/strict";
import { test } from "node:test";
import { GiB } from "../../../brick/sizes.ts";
import type { Command } from "../commands.ts";
import { exampleCommands, exampleVolume } from "../testing/any-command.ts";
import { by, green, red, SnapshotScene } from "../testing/snapshot-scene.ts";
import { deletion, exampleRepository, TestCluster, uuid } from "../testing/test-cluster.ts";

const scope = "lab";
const [ours, theirs] = ["iqn.2026-12.example:ours", "iqn.2026-12.example:theirs"];
const sizes = { sizeBytes: GiB, copies: 2, degradedWrites: true };
const creation = { type: "createVolume", name: "blue", uuid: uuid(103), ...sizes } as const;

function host(name: string, number: number) {
  const secret = { sealed: "ab".repeat(44), fingerprint: uuid(number) };
  const chap = { user: "host", secret, weakest: "md5", mutual: null } as const;
  return { type: "setInitiator", name, chap } as const;
}

/** Project "lab" has the volume "red" and a host. Project "shop" has "green" and a host. */
function twoProjects(): SnapshotScene {
  const scene = new SnapshotScene();
  for (const name of [scope, "shop"]) scene.ok({ type: "createProject", name });
  scene.ok({ type: "moveVolume", name: "red", project: scope });
  scene.ok({ type: "moveVolume", name: "green", project: "shop" });
  scene.ok({ ...host(ours, 1), scope });
  scene.ok({ ...host(theirs, 2), scope: "shop" });
  return scene;
}

test("of all commands, a project can apply only those that create something of its own", () => {
  const cluster = new TestCluster(3);
  cluster.ok({ type: "createProject", name: "guest" });
  cluster.ok({ type: "createVolume", ...exampleVolume, ...sizes });
  cluster.ok({ type: "reserveKeyDomain", uuid: exampleRepository.id, check: exampleRepository.id });
  cluster.ok({ type: "createRepository", ...exampleRepository });
  const applied = exampleCommands.flatMap((command) => {
    const before = cluster.state;
    const { ok } = cluster.run({ ...command, scope: "guest" });
    cluster.state = before;
    cluster.run(command);
    return ok ? [command.type] : [];
  });
  assert.deepEqual(applied, ["createVolume", "setInitiator"]);
});

test("a command that is under way does not hit another project's volume of the same name", () => {
  const scene = twoProjects();
  const grow = { type: "resizeVolume", name: "red", sizeBytes: 2 * GiB, shrink: false } as const;
  scene.ok({ ...deletion(red), scope });
  scene.ok({ type: "renameVolume", uuid: green, name: "red", sessions: [], scope: "shop" });
  assert.equal(scene.refused({ ...grow, scope }), "unknown");
  scene.ok({ ...grow, scope: "shop" });
});

test("a project cannot combine its own objects with those of others", () => {
  const scene = twoProjects();
  const commands: Command[] = [
    { type: "allowVolume", name: "red", initiator: theirs, lun: null },
    { type: "allowVolume", name: "green", initiator: ours, lun: null },
    { type: "beginSnapshot", id: uuid(9), name: "both", uuids: [red, green], by },
    { type: "setSchedule", uuids: [red, green], keep: { daily: 1 } },
    { type: "deleteSnapshots", ids: [scene.take("shared", [red, green])], why: "asked" },
  ];
  for (const command of commands) assert.equal(scene.refused({ ...command, scope }), "unknown");
});

test("a conflict with another project's object is refused without naming it", () => {
  const scene = twoProjects();
  const id = scene.take("secret", [red, green]);
  scene.ok({ type: "lockSnapshot", id, untilMs: scene.state.wallTimeMs + 1000_000 });
  scene.ok({ type: "allowVolume", name: "green", initiator: ours, lun: 1, hostProject: scope });
  const commands: Command[] = [
    { ...creation, uuid: green },
    { ...host(theirs, 3), replace: true },
    host("iqn.2026-12.example:new", 2),
    { type: "removeInitiator", name: ours },
    { type: "allowVolume", name: "red", initiator: ours, lun: 1 },
    deletion(red, 1000),
  ];
  for (const command of commands) {
    const result = scene.run({ ...command, scope });
    assert.ok(!result.ok, command.type);
    assert.doesNotMatch(result.fault.message, /green|theirs|shop|secret/);
  }
});

test("a project cannot open a volume, widen every shard, or act for another project", () => {
  const scene = twoProjects();
  const commands: Command[] = [
    { type: "openVolume", name: "red", open: true },
    { type: "allowLoopback", name: "red" },
    { ...host(ours, 1), chap: null, replace: true },
    { ...creation, copies: 3 },
    { type: "protectVolume", name: "red", copies: 3 },
    { type: "pinVolume", name: "red", brick: 1 },
    { type: "changeProject", name: scope, volumesMax: 100 },
    { ...creation, project: "shop" },
  ];
  for (const command of commands) assert.equal(scene.refused({ ...command, scope }), "forbidden");
  scene.ok({ type: "protectVolume", name: "green", copies: 3 });
  scene.ok({ ...creation, copies: 3, scope });
  assert.equal(scene.state.volumes.blue!.project, scope);
  scene.ok({ type: "changeProject", name: scope, volumesMax: 2 });
  assert.equal(scene.refused({ ...creation, name: "x", uuid: uuid(7), scope }), "quota_exceeded");
});

test("a project that has taken a host's name gets no other volume unless an admin names it", () => {
  const scene = twoProjects();
  scene.ok(creation);
  const [id, attached] = ["c".repeat(16), "iqn.2026-11.endisk.host:sql2"];
  scene.ok({ type: "addAttachToken", id, uuid: red, lifeMs: 1000, scope });
  scene.ok({ ...host(attached, 3), type: "useAttachToken", id, scope });
  for (const name of [ours, attached]) {
    const allow = { type: "allowVolume", name: "green", initiator: name, lun: null } as const;
    const commands: Command[] = [
      host(name, 4),
      { ...host(name, 4), replace: true },
      { ...host(name, 4), replace: true, project: "shop" },
      allow,
      { ...allow, name: "blue" },
      { ...allow, hostProject: "shop" },
      { type: "moveHost", name },
    ];
    for (const command of commands) assert.throws(() => scene.ok(command), /project lab\b/);
    assert.equal(scene.refused({ ...allow, hostProject: scope, scope: "shop" }), "unknown");
    // The CSI driver's grants have secrets of their own, so the host's record does not open them.
    const own = { ...allow, name: "blue", secret: host(name, 5).chap.secret };
    assert.equal(scene.refused({ ...own, hostProject: scope }), "bad_value");
    scene.ok(own);
    scene.ok({ ...allow, hostProject: scope });
    scene.ok({ type: "moveHost", name, keepSecret: true });
  }
});

test("a project's user never becomes an admin, and its links end with the project", () => {
  const cluster = new TestCluster(1);
  cluster.ok({ type: "createProject", name: scope });
  const [first, second, session] = ["a".repeat(64), "b".repeat(64), "c".repeat(64)];
  const link = { type: "addLoginLink", project: scope, expiresMs: 0, nowMs: 1 } as const;
  assert.equal(cluster.refused({ ...link, hash: first, role: "admin" }), "bad_value");
  for (const hash of [first, second]) cluster.ok({ ...link, hash, role: "operator" });
  const password = { salt: uuid(1), hash: first };
  const signIn = {
    type: "useLoginLink",
    user: "ada",
    password,
    session,
    from: "",
    nowMs: 1,
  } as const;
  cluster.ok({ ...signIn, hash: first });
  cluster.ok({ type: "setPassword", user: "ada", password, session, scope });
  cluster.ok({ type: "endSession", hash: session, scope });
  assert.equal(cluster.refused({ type: "setUserRole", user: "ada", role: "admin" }), "bad_value");
  assert.equal(cluster.refused({ type: "deleteProject", name: scope }), "not_now");
  cluster.ok({ type: "removeUser", user: "ada" });
  cluster.ok({ type: "deleteProject", name: scope });
  assert.equal(cluster.refused({ ...signIn, hash: second }), "token_refused");
});
