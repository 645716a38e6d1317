import assert from "node:assert/strict";
import { test } from "node:test";
import { isUpToDate } from "../../../brick/map/replica/look-up.ts";
import { type BrickNumber, grainBytes } from "../../../brick/sizes.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { isReady } from "../testing/busy-host.ts";
import { hasTwoCopies } from "../testing/replication.ts";
import { eventTexts, problemsAt } from "../testing/status.ts";

/** Two machines and a witness: one machine goes on alone, and then only the other one runs. */

const witness = 3;
const pauseMsMax = 15_000;
const remove = "POST /v1/bricks/{number}/remove";

async function start(): Promise<SimCluster> {
  const cluster = await SimCluster.start({ bricks: 2, gcEveryMs: 2000 });
  await cluster.join({ witness: true });
  await cluster.until(() => cluster.state.bricks[witness]!.voter);
  await cluster.disk.scatter({}, 8);
  await cluster.run(1000);
  await cluster.settled();
  await cluster.disk.writeText(1, 1, "old");
  return cluster;
}

/** Cuts the power of all, and starts only this brick and the witness. */
async function restartOnly(cluster: SimCluster, brick: BrickNumber): Promise<void> {
  cluster.crash(...cluster.nodes.keys());
  await cluster.boot(brick, witness);
  await cluster.until(() => cluster.isLeased(brick) && cluster.isDown(3 - brick));
}

async function assertServes(cluster: SimCluster, brick: BrickNumber): Promise<void> {
  const { clock } = cluster.world;
  const startMs = clock.nowMs;
  await restartOnly(cluster, brick);
  for (const disk of cluster.disks.values()) await disk.verify({ through: brick, retry: true });
  assert.ok(clock.nowMs - startMs < pauseMsMax, `${clock.nowMs - startMs} ms`);
}

async function assertWaits(cluster: SimCluster, brick: BrickNumber): Promise<void> {
  await restartOnly(cluster, brick);
  assert.equal(await cluster.answerTo(cluster.disk.askRead(brick, 1), 5000), null);
}

test("two machines come back from a shutdown with the one that stopped first", async () => {
  for (const [first, last] of [
    [1, 2],
    [2, 1],
  ] as const) {
    const cluster = await start();
    for (const brick of [first, last]) {
      await cluster.stop(brick);
      await cluster.run(3000);
    }
    await assertServes(cluster, first);
    await cluster.disk.scatter({ through: first }, 8);
    await cluster.bringBack(last);
    await cluster.poll(() => isReady(cluster));
    await assertServes(cluster, last);
  }
});

test("after a power cut the machines serve in turn, as long as hosts only read", async () => {
  const cluster = await start();
  for (const brick of [1, 2, 2, 1, 2]) await assertServes(cluster, brick);
  await cluster.bringBack(1);
  assert.ok(cluster.state.shards.every(({ fallback }) => fallback === undefined));
  assert.deepEqual(
    cluster.logLines.filter((line) => /gone on without/.test(line)),
    [],
  );
  await assertServes(cluster, 1);
});

test("garbage collection frees space on one machine, and does not outdate the other", async () => {
  const cluster = await start();
  await cluster.volume("garbage", { filledGrains: 32 });
  await cluster.takeDown(1);
  await cluster.disk.verify({ through: 2, retry: true });
  const usedBytes = () => cluster.node(2).store.space().usedBytes;
  const before = usedBytes();
  await cluster.destroyVolume("garbage");
  cluster.disks.delete("garbage");
  await cluster.poll(() => usedBytes() <= before - 32 * grainBytes);
  assert.ok(cluster.state.shards.every(({ fallback }) => fallback && !fallback.isOutdated));
  await assertServes(cluster, 1);
});

test("a snapshot that the returning machine has missed keeps its content", async () => {
  const cluster = await start();
  await cluster.takeDown(1);
  await cluster.clone("copy");
  await restartOnly(cluster, 1);
  await cluster.disk.scatter({ through: 1, retry: true }, 8);
  await cluster.disks.get("copy")!.verify({ through: 1 });
});

test("a write that was never answered stays as it was read, whichever machine has it", async () => {
  for (const isRead of [true, false]) {
    const cluster = await start();
    const { primary } = cluster.disk;
    const other = 3 - primary;
    // Only the primary logs it. An unmap leaves repair nothing to do, which would be a change.
    cluster.hold(primary, other);
    cluster.disk.askUnmap(primary, 1);
    await cluster.run(20);
    cluster.crash(...cluster.bricks);
    cluster.heal();
    const [first, second] = isRead ? [primary, other] : [other, primary];
    await restartOnly(cluster, first);
    const read = await cluster.disk.readText(first, 1);
    assert.equal(read, isRead ? "" : "old");
    if (isRead) {
      // A later fence logs that the unmap has committed, so the other replica needs a transfer.
      await cluster.snapshot("later");
      await assertWaits(cluster, second);
      // The shard must become whole again, although its fences still wait for their commit.
      await cluster.bringBack(first);
    } else await assertServes(cluster, second);
  }
});

test("a read waits until the cluster state knows where the inherited log ends", async () => {
  const cluster = await start();
  await cluster.run(100);
  const { map } = cluster.node(2);
  const { submit } = map;
  map.submit = async () => {};
  await cluster.takeDown(1);
  await cluster.run(1000);
  assert.deepEqual(map.led().filter(isUpToDate), []);
  map.submit = submit;
  await cluster.disk.verify({ through: 2, retry: true });
});

test("a write waits until the cluster state knows that the other machine misses it", async () => {
  const cluster = await start();
  await cluster.takeDown(1);
  await cluster.disk.verify({ through: 2, retry: true });
  const { map } = cluster.node(2);
  const { submit } = map;
  map.submit = async () => {};
  const write = cluster.disk.askWrite(2, 1, "new");
  assert.equal(await cluster.answerTo(write, 1000), null);
  map.submit = submit;
  assert.equal(await cluster.answerTo(write, 1000), "good");
});

test("a write does not wait for a rehint that the fallback holds back", async () => {
  const cluster = await start();
  // The restart makes the last write pending again, so the view begins with its rehint.
  await assertServes(cluster, 2);
  await cluster.snapshot("before");
  assert.equal(await cluster.answerTo(cluster.disk.askWrite(2, 1, "new"), 1000), "good");
});

test("a machine that has missed a write waits, and status says what it would cost to go on", async () => {
  const cluster = await start();
  await cluster.takeDown(1);
  const before = cluster.disk.expectIn(volumeName);
  await cluster.disk.writeText(2, 1, "new");
  await cluster.clone("copy");
  await assertWaits(cluster, 1);
  const [problem] = await problemsAt(cluster, 1);
  assert.match(problem!.advice, /brick 1 has missed writes.*brick remove 2 --lost --accept-loss/);

  const refusal = await cluster.refusal(remove, { number: 2, lost: true });
  assert.match(refusal, /what was written to disk0, copy since.*--accept-loss$/);
  await cluster.api(remove, { number: 2, lost: true, acceptLoss: true });
  await before.verify({ through: 1, retry: true });
  const copy = before.expectIn("copy");
  await before.scatter({ through: 1, retry: true }, 8);
  await copy.verify({ through: 1, retry: true });
  assert.match(eventTexts(cluster, "shards_recovered").join(), /without the writes/);
});

// Each machine has two bricks, so the one that goes on could hold all replicas and copies.

const timing = { transferAfterMs: 3000, silentAfterMs: 5000, permanentAfterMs: 7000 };
const machineA = [1, 2];
const machineB = [3, 4];

async function startWithPairs(): Promise<SimCluster> {
  const cluster = await SimCluster.start({ machines: [..."aabbc"], bricks: 4, timing });
  const number = await cluster.join({ witness: true });
  await cluster.until(() => cluster.state.bricks[number]!.voter);
  await cluster.disk.scatter({}, 16);
  await cluster.run(3000);
  await cluster.settled();
  return cluster;
}

/** Its bricks go down one by one, the one with replicas first, and all waits run out. */
async function loseMachineA(cluster: SimCluster, between = async () => {}): Promise<void> {
  const { members } = cluster.shard(cluster.state.volumes[volumeName]!.shards[0]);
  const holder = machineA.find((brick) => members.includes(brick))!;
  await cluster.takeDown(holder);
  await cluster.run(300);
  await between();
  await cluster.takeDown(3 - holder);
  await cluster.run(timing.permanentAfterMs + 3000);
}

async function switchMachines(cluster: SimCluster, from: readonly number[], to: readonly number[]) {
  cluster.crash(...from);
  await cluster.boot(...to);
  await cluster.until(() => from.every((brick) => cluster.isDown(brick)));
}

test("no timer gives up an absent machine for a second brick of the other one", async () => {
  const cluster = await startWithPairs();
  await loseMachineA(cluster);
  await cluster.disk.verify({ through: 3, retry: true });
  const problems = await problemsAt(cluster, 3);
  await switchMachines(cluster, machineB, machineA);
  await cluster.disk.verify({ through: 1, retry: true });
  assert.equal(cluster.copiedBytes, 0);
  assert.match(problems[0]!.doing, /copies of older data are not rebuilt/);
  assert.doesNotMatch(JSON.stringify(problems), /(is|are) (being )?copied/);
  await cluster.bringBack(...machineB);
  assert.ok(cluster.state.shards.every(({ fallback }) => fallback === undefined));
});

test("after a long absence, going on with a loss gives up only what the machine has missed", async () => {
  const cluster = await startWithPairs();
  let before = cluster.disk;
  await loseMachineA(cluster, async () => {
    // The machine's second brick stands in for the first, and logs this.
    await cluster.disk.writeText(3, 1, "kept");
    await cluster.run(100);
    before = cluster.disk.expectIn(volumeName);
  });
  await cluster.disk.writeText(3, 1, "lost");
  await switchMachines(cluster, machineB, machineA);
  assert.equal(await cluster.answerTo(cluster.disk.askRead(1, 1), 5000), null);
  for (const number of machineB)
    await cluster.api(remove, { number, lost: true, acceptLoss: true });
  await before.verify({ through: 1, retry: true });
});

test("the removal of an absent machine's bricks rebuilds them inside the other one", async () => {
  const cluster = await startWithPairs();
  await loseMachineA(cluster);
  for (const number of machineA) {
    await cluster.poll(async () => (await cluster.ask(remove, { number, lost: true })).ok);
  }
  await cluster.poll(() => hasTwoCopies(cluster));
  await cluster.until(() => cluster.state.shards.every(({ members }) => members.length === 2));
  await cluster.disk.verify({ through: 3 });
});
