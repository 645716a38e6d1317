import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { DamageScene, openWithDamagedSnapshot } from "../testing/damage-scene.ts";
import {
  type CallDamage,
  callDamages,
  type DamageRow,
  damageRows,
  type RestDamage,
  restDamages,
  tableLines,
} from "../testing/damage-table.ts";

/**
 * Runs every row of the table "What a damaged file does" in docs/internals/damage.md, once on the
 * brick that leads Raft and serves the volume, and once on a brick that does neither. Both bricks
 * are the primary of some shards and a backup replica of others.
 */

test("the damage table in docs/internals/damage.md matches the rows tested here", () => {
  const docs = readFileSync(new URL("../../../docs/internals/damage.md", import.meta.url), "utf8");
  const lines = new Set(docs.split("\n").map((line) => line.replaceAll(/\s+/g, " ").trim()));
  for (const line of tableLines())
    assert.ok(lines.has(line), `docs/internals/damage.md lacks: ${line}`);
  const rows = docs.match(/^\|(?! *-)/gm)!;
  assert.equal(rows.length, tableLines().length + 2, "a row of the document is not tested");
});

const isRest = (damage: string): damage is RestDamage =>
  (restDamages as readonly string[]).includes(damage);
const isCall = (damage: string): damage is CallDamage =>
  (callDamages as readonly string[]).includes(damage);

/** The paths on which system calls fail, for each kind of file in the table. */
const callTargets: Readonly<Record<string, RegExp>> = {
  segment: /^log\//,
  superblock: /^superblock-/,
  "Raft log": /^raft\/log-/,
  outboards: /^outboards$/,
};

const roles = [
  { role: "leader and gateway", brick: 1 },
  { role: "follower", brick: 2 },
] as const;

for (const { role, brick } of roles) {
  for (const row of damageRows) {
    if (row.file === "Raft snapshot") continue;
    test(`${role}: ${row.file}, ${row.damages.join(", ")}: ${row.outcome}`, async () => {
      const scene = new DamageScene(brick * 100 + damageRows.indexOf(row));
      await scene.begin();
      for (const damage of row.damages) {
        await scene.inOrder();
        await carryOut(scene, brick, row, damage);
        await scene.inOrder();
        await scene.readBack();
        assert.equal(scene.cluster.copiedBytes, 0, `${damage}: repair has copied chunks`);
        scene.disk(brick).fault = null;
        // The damage hits data that is on the disk already.
        await scene.write();
      }
    });
  }
}

async function carryOut(
  scene: DamageScene,
  brick: BrickNumber,
  row: DamageRow,
  damage: DamageRow["damages"][number],
): Promise<void> {
  // Partial reads create and use the outboards (stored BLAKE3 hash trees).
  if (row.file === "outboards") await scene.readSlices(brick);
  if (row.when === "before a start") await beforeStart(scene, brick, row, damage);
  else if (row.outcome === "healed") await atRest(scene, brick, row, damage as RestDamage);
  else await failing(scene, brick, row, damage);
  if (row.file === "outboards") await scene.readSlices(brick);
}

/** Damages an indexed chunk on a running brick. A read or the scrub must find the damage. */
async function atRest(
  scene: DamageScene,
  brick: BrickNumber,
  row: DamageRow,
  damage: RestDamage,
): Promise<void> {
  const node = scene.cluster.nodes.get(brick)!;
  node.store.checkpoint();
  const before = node.heal.counters.healedChunks;
  for (const target of scene.targets(brick, row.file)) scene.damage(brick, target, damage);
  await scene.readBack();
  const healed = () => node.heal.counters.healedChunks > before;
  await scene.cluster.world.runUntil(healed, 120_000);
}

async function beforeStart(
  scene: DamageScene,
  brick: BrickNumber,
  row: DamageRow,
  damage: DamageRow["damages"][number],
): Promise<void> {
  const disk = scene.disk(brick);
  if (row.file === "index of a recycled log") await recycle(scene, brick);
  if (row.outcome === "rebuilt") await writeAfterCheckpoint(scene, brick);
  scene.stop(brick);
  const from = scene.lines.length;
  if (row.outcome === "waits") return withoutSpace(scene, brick);
  const kept = scene.keep(brick);
  if (damage === "missing") disk.loseKv("index");
  else if (isRest(damage)) {
    for (const target of scene.targets(brick, row.file)) scene.damage(brick, target, damage);
  } else failCalls(scene, brick, row, damage);
  const failure = await scene.start(brick);
  if (row.outcome === "refuses") {
    assert.notEqual(failure, null, `${damage}: the brick has started`);
    // The brick is treated as lost, and the other bricks serve the data.
    await scene.cluster.world.runFor(20_000);
    await scene.readBack();
    // Restore the original file. The brick must start: it has not damaged its other data.
    kept.putBack();
    assert.equal(await scene.start(brick), null);
    return;
  }
  assert.equal(failure, null, `${damage}: ${failure}`);
  const lines = scene.lines.slice(from).filter((line) => line.startsWith(`brick ${brick}: `));
  const { store } = scene.cluster.nodes.get(brick)!;
  if (row.outcome === "rebuilt") {
    const noticed = store.damage.length > 0 || lines.some((line) => /log: /.test(line));
    assert.ok(noticed, `${damage}: the start has noticed nothing`);
  }
}

/** A start reads only the log after the last checkpoint, and a sweep may have just made one. */
async function writeAfterCheckpoint(scene: DamageScene, brick: BrickNumber): Promise<void> {
  const { counters } = scene.cluster.nodes.get(brick)!.store;
  for (let before = -1; before !== counters.checkpoints; ) {
    before = counters.checkpoints;
    await scene.write();
  }
}

/** Starts the brick on a full disk, checks that it waits, then frees space. */
async function withoutSpace(scene: DamageScene, brick: BrickNumber): Promise<void> {
  const { cluster, lines } = scene;
  const disk = scene.disk(brick);
  disk.fault = (call, path) => (path === "index" && call === "write" ? "ENOSPC" : null);
  const crashes = cluster.world.crashes.length;
  const before = lines.length;
  cluster.start(brick);
  await cluster.world.runFor(20_000);
  await scene.readBack();
  const said = lines.slice(before).filter((line) => line.includes(": store: cannot start, "));
  assert.deepEqual([said.length, cluster.nodes.has(brick)], [1, false]);
  disk.fault = null;
  await cluster.world.runUntil(() => cluster.nodes.has(brick));
  assert.equal(cluster.world.crashes.length, crashes);
}

/** Writes until a segment has been recycled. */
async function recycle(scene: DamageScene, brick: BrickNumber): Promise<void> {
  const { store } = scene.cluster.nodes.get(brick)!;
  const isRecycled = () => store.counters.recycledSegments > 0;
  for (let round = 0; round < 20 && !isRecycled(); round += 1) {
    await scene.write();
    await scene.cluster.world.runFor(3000);
  }
  assert.ok(isRecycled(), "no segment was recycled");
  await scene.write();
}

function failCalls(scene: DamageScene, brick: BrickNumber, row: DamageRow, damage: string): void {
  assert.ok(isCall(damage));
  const pattern = callTargets[row.file]!;
  const disk = scene.disk(brick);
  disk.fault = (call, path, { to }) => {
    if (!pattern.test(path) || call !== (damage === "EIO on fsync" ? "sync" : "write")) return null;
    // A write into allocated space succeeds on a full disk.
    if (damage === "ENOSPC") return to > (disk.file(path)?.sizeBytes ?? 0) ? "ENOSPC" : null;
    return "EIO";
  };
}

/** Makes system calls fail until the brick stops itself or has kept running for a while. */
async function failing(
  scene: DamageScene,
  brick: BrickNumber,
  row: DamageRow,
  damage: DamageRow["damages"][number],
): Promise<void> {
  const disk = scene.disk(brick);
  const { world } = scene.cluster;
  if (row.file !== "index") failCalls(scene, brick, row, damage);
  else if (damage === "EIO on read") disk.dials.kvReadErrorChance = 1;
  else if (damage === "ENOSPC") {
    disk.fault = (call, path) => (path.startsWith("index") && call === "write" ? damage : null);
  } else disk.dials.kvErrorChance = 1;
  const crashes = world.crashes.length;
  const hasStopped = () => world.crashes.slice(crashes).some((crash) => crash.brick === brick);
  await scene.write();
  if (row.file === "Raft log") await scene.addVolume();
  if (row.file === "index") await scene.checkpoint(brick);
  await world.runFor(2000);
  assert.equal(hasStopped(), row.outcome === "stops", `${damage}: stopped: ${hasStopped()}`);
  await scene.readBack();
  disk.fault = null;
  disk.dials.kvErrorChance = disk.dials.kvReadErrorChance = 0;
  if (hasStopped()) assert.equal(await scene.start(brick), null);
}

test("a replica that lost all records of a shard is not counted in the recovery quorum", async () => {
  const scene = new DamageScene(901);
  await scene.begin();
  for (const brick of scene.cluster.bricks) scene.stop(brick);
  scene.loseLog(2);
  for (const brick of [2, 3]) assert.equal(await scene.start(brick), null);
  // Long enough for every recovery that is possible without the third brick.
  await scene.cluster.world.runFor(60_000);
  for (const brick of [2, 3]) await scene.readSome(brick);
  assert.equal(await scene.start(1), null);
  await scene.inOrder();
  await scene.readBack();
});

test("a brick that lost a shard's records reports it, also after another restart", async () => {
  const scene = new DamageScene(902);
  await scene.begin();
  const { shards } = scene.cluster.anyNode()!.control.state()!;
  const held = [...shards.keys()].filter((shard) => shards[shard]!.members.includes(2));
  assert.ok(held.length > 0);
  for (const brick of scene.cluster.bricks) scene.stop(brick);
  scene.loseLog(2);
  for (const view of [1000, 1001]) {
    assert.equal(await scene.start(2), null);
    const { map } = scene.cluster.nodes.get(2)!;
    for (const shard of held) {
      const report = await scene.cluster.world.complete(map.report(shard, view), 10_000);
      assert.equal(report!.damaged, true, `shard ${shard}`);
    }
    scene.stop(2);
  }
});

/** Tests Raft's storage alone, because a whole cluster takes long to write a Raft snapshot. */
test("a damaged Raft snapshot is rebuilt from the older one and the log, or from peers", async () => {
  const row = damageRows.find(({ file }) => file === "Raft snapshot")!;
  for (const damage of row.damages) {
    for (const which of ["newest", "both"] as const) {
      const { loaded, report, wanted } = await openWithDamagedSnapshot(damage as RestDamage, which);
      assert.ok(report.damagedSnapshots.length > 0, `${damage}: not noticed`);
      const reached = loaded.entries.at(-1)?.index ?? loaded.snapshot?.index ?? 0;
      const whole = loaded.entries.every((entry) => "payload" in entry) && reached >= wanted;
      const heals = loaded.hardState?.healing?.throughIndex ?? 0;
      assert.ok(whole || heals >= wanted, `${damage} of ${which}: silently lost`);
    }
  }
});
