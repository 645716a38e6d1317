import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../../brick/sizes.ts";
import { AuditFiles, auditRetentionMs, shareBytesMax } from "../../../control/audit/audit-files.ts";
import { encodeAuditFile, fileNameText } from "../../../control/audit/audit-format.ts";
import { type AuditDraft, gatherMs } from "../../../control/audit/audit-repeats.ts";
import { releaseTest } from "../../tiers/run-size.ts";
import { SimCluster } from "../sim-cluster.ts";

const change = { role: "admin", action: "POST /v1/volumes", outcome: "ok" } as const;
const dayMs = 86_400_000;

async function begin(bricks: number) {
  const cluster = await SimCluster.start({ bricks, volumeBytes: MiB, copies: 1 });
  const { world } = cluster;
  const record = (brick: number, who: string, more: Partial<AuditDraft> = {}) =>
    world.complete(cluster.node(brick).auditLog.record({ ...change, who, ...more }));
  const read = (brick: number, query: object = {}) => cluster.at(brick).api("GET /v1/audit", query);
  const names = async (brick: number, query: object = {}) =>
    (await read(brick, query)).items.map(({ who }) => who);
  const restart = async (...numbers: number[]) => {
    cluster.crash(...numbers);
    await world.runFor(100);
    await cluster.boot(...numbers);
  };
  return { cluster, world, record, read, names, restart };
}

test("an entry survives the loss of its brick and a power cut", async () => {
  const { cluster, record, names, restart } = await begin(3);
  await record(3, "ada");
  cluster.dismiss(3);
  await restart(1, 2);
  assert.deepEqual([await names(1), await names(2)], [["ada"], ["ada"]]);
});

test("a brick that was away, and a new brick, get the entries of a brick that is gone", async () => {
  const { cluster, world, record, names } = await begin(3);
  await record(3, "ada");
  cluster.crash(2);
  await record(3, "bob");
  cluster.dismiss(3);
  cluster.start(2);
  await world.runFor(30_000);
  const joined = await cluster.join();
  await world.runFor(10_000);
  for (const brick of [2, joined]) assert.deepEqual(await names(brick), ["ada", "bob"]);
});

test("a frozen brick delays only one entry, and catches up", async () => {
  const { world, record, names } = await begin(3);
  world.machine(2).freeze(1500);
  await record(1, "ada");
  const sinceMs = world.clock.nowMs;
  await record(1, "bob");
  assert.ok(world.clock.nowMs - sinceMs < 200);
  await world.runFor(10_000);
  assert.deepEqual(await names(2), ["ada", "bob"]);
});

test("a full disk loses no entry, and a damaged file is copied again", async () => {
  const { world, record, names, restart } = await begin(2);
  const { disk } = world.machine(1);
  disk.fault = (call, path) => (path.startsWith("audit/") && call === "write" ? "ENOSPC" : null);
  await record(1, "ada");
  assert.deepEqual([await names(1), await names(2)], [["ada"], ["ada"]]);
  disk.fault = null;
  await record(1, "bob");
  disk.file(disk.paths().find((path) => path.includes("-admin-"))!)!.flipBit(800);
  assert.deepEqual(await names(1), []);
  await restart(2);
  await world.runFor(30_000);
  assert.deepEqual(await names(1), ["ada", "bob"]);
  assert.deepEqual(
    world.crashes.map(({ brick }) => brick),
    [2],
  );
});

test("pages merge all bricks and roles by time, in both directions", async () => {
  const { world, record, read, names } = await begin(3);
  const all = Array.from({ length: 24 }, (_, at) => `user ${at}`);
  for (const [at, who] of all.entries()) {
    const fields = { padding: "x".repeat(at < 12 ? 40_000 : 1) };
    await record(1 + (at % 3), who, { role: at % 2 === 0 ? "admin" : "viewer", fields });
    await world.runFor(1000);
  }
  for (const newestFirst of [false, true]) {
    const found: unknown[] = [];
    let after: string | undefined;
    do {
      const page = await read(2, { newestFirst, after, limit: 5 });
      found.push(...page.items.map(({ who }) => who));
      after = page.next;
    } while (after !== undefined);
    assert.deepEqual(found, newestFirst ? all.toReversed() : all);
  }
  assert.deepEqual(await names(1, { since: (await read(1)).items[20]!.at }), all.slice(20));
});

releaseTest("repeats are counted in one more entry", async () => {
  const { world, record, read } = await begin(1);
  for (let at = 0; at < 600; at += 1) await record(1, "ada", { role: "viewer" });
  await world.runFor(gatherMs);
  assert.deepEqual(
    (await read(1)).items.map(({ count }) => count),
    [undefined, 599],
  );
});

test("viewers push no entry out, and operators only those of operators", async () => {
  const { world, record, names } = await begin(1);
  const fields = { padding: "x".repeat(60_000) };
  await record(1, "first admin");
  for (const role of ["viewer", "operator"] as const) {
    await record(1, `first ${role}`, { role });
    for (let at = 0; at < 700; at += 1) await record(1, `${role} ${at}`, { role, fields });
  }
  const kept = await names(1);
  const wanted = ["first admin", "first viewer", "viewer 699", "first operator", "operator 699"];
  assert.deepEqual(
    wanted.filter((who) => kept.includes(who)),
    ["first admin", "first viewer", "operator 699"],
  );
  const { disk } = world.machine(1);
  const files = disk.paths().filter((path) => path.startsWith("audit/"));
  assert.ok(files.length * 60_000 < 2 * shareBytesMax + MiB, `${files.length} files`);
});

test("a project pushes only its own entries out, also after a restart", async () => {
  const { world, record, names, restart } = await begin(1);
  const lab = { role: "operator", project: "lab" } as const;
  await record(1, "operator", { role: "operator" });
  await record(1, "first of lab", lab);
  await record(1, "shop", { ...lab, project: "shop-1.eu" });
  await restart(1);
  const fields = { padding: "x".repeat(60_000) };
  for (let at = 0; at < 570; at += 1) await record(1, "flood", { ...lab, fields });
  assert.deepEqual(await names(1, { limit: 3 }), ["operator", "shop", "flood"]);
  assert.match(world.machine(1).disk.paths().join(), /audit\/\d+-project-/);
});

test("entries expire after the retention time, but not because one clock jumps ahead", async () => {
  const { cluster, world } = await begin(1);
  const { platform } = cluster.node(1);
  const times = { wallMs: 0, clusterMs: 0 };
  const clock = { ...platform.clock, wallMs: () => times.wallMs };
  const files = new AuditFiles({ ...platform, clock }, () => times.clusterMs);
  let number = 0;
  /** Adds a file at these times, and says whether the first one is still on the disk. */
  const isKeptAt = async (wallMs: number, clusterMs: number) => {
    Object.assign(times, { wallMs, clusterMs });
    const origin = { share: "admin", brick: 1, boot: 1, number: number++ } as const;
    const name = fileNameText({ ...origin, firstMs: wallMs, clusterMs });
    await world.complete(files.put(name, encodeAuditFile(wallMs, "{}\n")));
    return world.machine(1).disk.paths().includes("audit/0-admin-1-1-0-0");
  };
  const lateMs = auditRetentionMs + 2 * dayMs;
  assert.equal(await isKeptAt(0, 0), true);
  assert.equal(await isKeptAt(auditRetentionMs + dayMs, auditRetentionMs + dayMs), true);
  assert.equal(await isKeptAt(lateMs, 0), true);
  assert.equal(await isKeptAt(0, lateMs), true);
  assert.equal(await isKeptAt(lateMs, lateMs), false);
});

test("a file matches its golden bytes", () => {
  const text = "893f7014 endisk-audit 1 0001790000000000\n{}\n";
  assert.equal(String(encodeAuditFile(1_790_000_000_000, "{}\n")), text);
});
