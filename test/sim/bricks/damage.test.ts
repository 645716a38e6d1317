import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { sized } from "../../tiers/run-size.ts";
import type { SimCluster } from "../sim-cluster.ts";
import {
  checkpoint,
  damageAt,
  keepFiles,
  loseLog,
  openWithDamagedSnapshot,
  readSlices,
  startForDamage,
  targetsIn,
  tryBoot,
  untilHealed,
  verifyEverywhere,
  writePieces,
} from "../testing/damage.ts";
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
  for (const [at, row] of damageRows.entries()) {
    if (row.file === "Raft snapshot") continue;
    // The gate tries each row in one role, and with one kind of damage.
    if (sized({ gate: at % roles.length !== brick - 1, release: false })) continue;
    const damages = sized({ gate: [row.damages[at % row.damages.length]!], release: row.damages });
    test(`${role}: ${row.file}, ${damages.join(", ")}: ${row.outcome}`, async () => {
      const cluster = await startForDamage();
      let isRebuilding = false;
      for (const damage of damages) {
        await untilHealed(cluster);
        await carryOut(cluster, brick, row, damage);
        // A disk that has reported its failure is rebuilt at once (docs/failures.md).
        isRebuilding ||= cluster.state.bricks[brick]!.hasFailedDisk === true;
        if (row.outcome === "stops") assert.equal(await tryBoot(cluster, brick), null);
        await untilHealed(cluster);
        await verifyEverywhere(cluster);
        assert.ok(isRebuilding || cluster.copiedBytes === 0, `${damage}: chunks were copied`);
        cluster.world.machine(brick).disk.fault = null;
        // The damage hits data that is on the disk already.
        await writePieces(cluster);
      }
    });
  }
}

async function carryOut(
  cluster: SimCluster,
  brick: BrickNumber,
  row: DamageRow,
  damage: DamageRow["damages"][number],
): Promise<void> {
  // Partial reads create and use the outboards (stored BLAKE3 hash trees).
  if (row.file === "outboards") await readSlices(cluster, brick);
  if (row.when === "before a start") await beforeStart(cluster, brick, row, damage);
  else if (row.outcome === "healed") await atRest(cluster, brick, row, damage as RestDamage);
  else await failing(cluster, brick, row, damage);
  if (row.file === "outboards") await readSlices(cluster, brick);
}

/** Damages an indexed chunk on a running brick. A read or the scrub must find the damage. */
async function atRest(
  cluster: SimCluster,
  brick: BrickNumber,
  row: DamageRow,
  damage: RestDamage,
): Promise<void> {
  const node = cluster.node(brick);
  node.store.checkpoint();
  const before = node.heal.counters.healedChunks;
  for (const target of targetsIn(cluster, brick, row.file))
    damageAt(cluster, brick, target, damage);
  await verifyEverywhere(cluster);
  const healed = () => node.heal.counters.healedChunks > before;
  await cluster.until(healed, 120_000);
}

async function beforeStart(
  cluster: SimCluster,
  brick: BrickNumber,
  row: DamageRow,
  damage: DamageRow["damages"][number],
): Promise<void> {
  const { disk } = cluster.world.machine(brick);
  if (row.file === "index of a recycled log") await recycle(cluster, brick);
  if (row.outcome === "rebuilt") await writeAfterCheckpoint(cluster, brick);
  cluster.kill(brick);
  const from = cluster.logLines.length;
  if (row.outcome === "waits") return withoutSpace(cluster, brick);
  const kept = keepFiles(cluster, brick);
  if (damage === "missing") disk.loseKv("index");
  else if (isRest(damage)) {
    for (const target of targetsIn(cluster, brick, row.file))
      damageAt(cluster, brick, target, damage);
  } else failCalls(cluster, brick, row, damage);
  const failure = await tryBoot(cluster, brick);
  if (row.outcome === "refuses") {
    assert.notEqual(failure, null, `${damage}: the brick has started`);
    // The brick is treated as lost, and the other bricks serve the data.
    await cluster.run(20_000);
    await verifyEverywhere(cluster);
    // Restore the original file. The brick must start: it has not damaged its other data.
    kept.putBack();
    assert.equal(await tryBoot(cluster, brick), null);
    return;
  }
  assert.equal(failure, null, `${damage}: ${failure}`);
  const lines = cluster.logLines.slice(from).filter((line) => line.startsWith(`brick ${brick}: `));
  const { store } = cluster.node(brick);
  if (row.outcome === "rebuilt") {
    const noticed = store.damage.length > 0 || lines.some((line) => /log: /.test(line));
    assert.ok(noticed, `${damage}: the start has noticed nothing`);
  }
}

/** A start reads only the log after the last checkpoint, and a sweep may have just made one. */
async function writeAfterCheckpoint(cluster: SimCluster, brick: BrickNumber): Promise<void> {
  const { counters } = cluster.node(brick).store;
  for (let before = -1; before !== counters.checkpoints;) {
    before = counters.checkpoints;
    await writePieces(cluster);
  }
}

/** Starts the brick on a full disk, checks that it waits, then frees space. */
async function withoutSpace(cluster: SimCluster, brick: BrickNumber): Promise<void> {
  const lines = cluster.logLines;
  const { disk } = cluster.world.machine(brick);
  disk.fault = (call, path) => (path === "index" && call === "write" ? "ENOSPC" : null);
  const crashes = cluster.world.crashes.length;
  const before = lines.length;
  cluster.start(brick);
  await cluster.run(20_000);
  await verifyEverywhere(cluster);
  const said = lines.slice(before).filter((line) => line.includes(": store: cannot start, "));
  assert.deepEqual([said.length, cluster.nodes.has(brick)], [1, false]);
  disk.fault = null;
  await cluster.until(() => cluster.nodes.has(brick));
  assert.equal(cluster.world.crashes.length, crashes);
}

/** Writes until a segment has been recycled. */
async function recycle(cluster: SimCluster, brick: BrickNumber): Promise<void> {
  const { store } = cluster.node(brick);
  const isRecycled = () => store.counters.recycledSegments > 0;
  for (let round = 0; round < 20 && !isRecycled(); round += 1) {
    await writePieces(cluster);
    await cluster.run(3000);
  }
  assert.ok(isRecycled(), "no segment was recycled");
  await writePieces(cluster);
}

function failCalls(cluster: SimCluster, brick: BrickNumber, row: DamageRow, damage: string): void {
  assert.ok(isCall(damage));
  const pattern = callTargets[row.file]!;
  const { disk } = cluster.world.machine(brick);
  disk.fault = (call, path, { to }) => {
    if (!pattern.test(path) || call !== (damage === "EIO on fsync" ? "sync" : "write")) return null;
    // A write into allocated space succeeds on a full disk.
    if (damage === "ENOSPC") return to > (disk.file(path)?.sizeBytes ?? 0) ? "ENOSPC" : null;
    return "EIO";
  };
}

/** Makes system calls fail until the brick stops itself or has kept running for a while. */
async function failing(
  cluster: SimCluster,
  brick: BrickNumber,
  row: DamageRow,
  damage: DamageRow["damages"][number],
): Promise<void> {
  const { disk } = cluster.world.machine(brick);
  const { world } = cluster;
  if (row.file !== "index") failCalls(cluster, brick, row, damage);
  else if (damage === "EIO on read") disk.dials.kvReadErrorChance = 1;
  else if (damage === "ENOSPC") {
    disk.fault = (call, path) => (path.startsWith("index") && call === "write" ? damage : null);
  } else disk.dials.kvErrorChance = 1;
  const crashes = world.crashes.length;
  const hasStopped = () => world.crashes.slice(crashes).some((crash) => crash.brick === brick);
  await writePieces(cluster);
  if (row.file === "Raft log") await commitEntry(cluster);
  if (row.file === "index") await checkpoint(cluster, brick);
  await world.runFor(2000);
  assert.equal(hasStopped(), row.outcome === "stops", `${damage}: stopped: ${hasStopped()}`);
  await verifyEverywhere(cluster);
  disk.fault = null;
  disk.dials.kvErrorChance = disk.dials.kvReadErrorChance = 0;
}

/** Adds an entry to the Raft log. It is sent again and again, since the leader may be stopping. */
function commitEntry(cluster: SimCluster): Promise<void> {
  const mode = cluster.state.rebalance === "off" ? "idle" : "off";
  return cluster.poll(() => {
    if (cluster.state.rebalance === mode) return true;
    void cluster.anyNode()!.control.submit({ type: "setRebalance", mode });
    return false;
  });
}

/** Checks that served data is right; some may be unavailable. */
async function verifyWhatIsServed({ disk, world }: SimCluster, through: BrickNumber) {
  const volume = await disk.open(through);
  const reads = [...disk.grains].map(async ([grain, data]) => {
    const read = await volume.read(grain * grainBytes, data.length);
    assert.ok(!read.ok || Buffer.concat(read.buffers).equals(data), `grain ${grain}`);
  });
  await world.complete(Promise.all(reads));
}

test("a replica that lost all records of a shard is not counted in the recovery quorum", async () => {
  const cluster = await startForDamage();
  cluster.kill(...cluster.bricks);
  loseLog(cluster, 2);
  for (const brick of [2, 3]) assert.equal(await tryBoot(cluster, brick), null);
  // Long enough for every recovery that is possible without the third brick.
  await cluster.run(60_000);
  for (const brick of [2, 3]) await verifyWhatIsServed(cluster, brick);
  assert.equal(await tryBoot(cluster, 1), null);
  await untilHealed(cluster);
  await verifyEverywhere(cluster);
});

test("a brick that lost a shard's records reports it, also after another restart", async () => {
  const cluster = await startForDamage();
  const { shards } = cluster.state;
  const held = [...shards.keys()].filter((shard) => shards[shard]!.members.includes(2));
  assert.ok(held.length > 0);
  cluster.kill(...cluster.bricks);
  loseLog(cluster, 2);
  for (const view of [1000, 1001]) {
    assert.equal(await tryBoot(cluster, 2), null);
    const { map } = cluster.node(2);
    for (const shard of held) {
      const report = await cluster.world.complete(map.report(shard, view), 10_000);
      assert.equal(report!.damaged, true, `shard ${shard}`);
    }
    cluster.kill(2);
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
