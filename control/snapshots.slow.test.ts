import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeRecoveryPoints } from "../brick/cluster/recovery-points.ts";
import type { Command } from "./state/commands.ts";
import { uuid } from "./state/testing/test-cluster.ts";
import { ControlCluster } from "./testing/control-cluster.ts";

const second = 1000;
const hour = 3_600 * second;
const journal = { windowMs: 24 * hour, everyMs: 10 * second };

class KeeperScene extends ControlCluster {
  async begin(volumeCount: number): Promise<string[]> {
    await this.three();
    const uuids = Array.from({ length: volumeCount }, (_, at) => uuid(100 + at));
    const sizes = { sizeBytes: 2 ** 30, copies: 2, degradedWrites: true };
    for (const [at, volume] of uuids.entries()) {
      await this.submit({ type: "createVolume", name: `disk${at}`, uuid: volume, ...sizes });
    }
    return uuids;
  }

  async submit(command: Command): Promise<void> {
    const { control } = [...this.bricks.values()][0]!;
    const result = await this.world.complete(control.submit(command));
    assert.ok(result.ok, JSON.stringify(result));
  }

  snapshots() {
    return this.state().snapshots;
  }

  recoveryPointsOf(volume: string): number[] {
    const { lines } = this.state().journals[volume]!;
    return lines
      .flatMap(({ recoveryPoints }) => decodeRecoveryPoints(recoveryPoints))
      .map(({ clusterS }) => clusterS);
  }
}

test("the leader takes hourly snapshots, and deletes those beyond the retention rule", async () => {
  const cluster = new KeeperScene(1);
  const uuids = await cluster.begin(2);
  await cluster.submit({ type: "setSchedule", uuids, keep: { hourly: 1 } });
  await cluster.world.runUntil(() => cluster.snapshots().length === 1, 3 * second);
  const [first] = cluster.snapshots();
  assert.deepEqual(Object.keys(first!.volumes), uuids);
  cluster.wallAheadMs = hour;
  await cluster.world.runUntil(() => cluster.snapshots().length === 2, 3 * second);
  await cluster.world.runUntil(() => cluster.snapshots().length === 1, 70 * second);
  assert.notEqual(cluster.snapshots()[0]!.id, first!.id);
});

test("a failed scheduled snapshot is retried after a minute, without blocking others", async () => {
  const cluster = new KeeperScene(2);
  const [sick, well] = (await cluster.begin(2)) as [string, string];
  cluster.stuck.add(sick);
  for (const volume of [sick, well]) {
    await cluster.submit({ type: "setSchedule", uuids: [volume], keep: { daily: 7 } });
  }
  await cluster.world.runFor(20 * second);
  assert.deepEqual(Object.keys(cluster.snapshots()[0]!.volumes), [well]);
  cluster.stuck.clear();
  await cluster.world.runFor(20 * second);
  assert.equal(cluster.snapshots().length, 1);
  await cluster.world.runUntil(() => cluster.snapshots().length === 2, 30 * second);
});

test("all changed volumes share one recovery point, which takes two Raft commands", async () => {
  const cluster = new KeeperScene(3);
  const uuids = await cluster.begin(5);
  for (const volume of uuids) await cluster.submit({ type: "setJournal", uuid: volume, journal });
  const [idle, ...busy] = uuids as [string, ...string[]];
  for (const volume of busy) cluster.changed.add(volume);
  await cluster.world.runFor(12 * second);
  const before = cluster.oracle.log.length;
  await cluster.world.runFor(30 * second);
  const times = busy.map((volume) => cluster.recoveryPointsOf(volume).slice(-3));
  assert.equal(new Set(times.map(String)).size, 1);
  assert.ok(times[0]![2]! - times[0]![0]! <= 22, `${times[0]}`);
  assert.equal(cluster.recoveryPointsOf(idle).length, 1);
  const types = cluster.oracle.log
    .slice(before)
    .map((entry) => String(entry).match(/"type":"(\w+)"/)![1]);
  assert.equal(types.filter((type) => type !== "advanceTime").length, 2 * 3, `${types}`);
});

test("a volume whose snapshots fail does not block the recovery points of others", async () => {
  const cluster = new KeeperScene(4);
  const uuids = await cluster.begin(3);
  for (const volume of uuids) {
    await cluster.submit({ type: "setJournal", uuid: volume, journal });
    cluster.changed.add(volume);
  }
  const [sick, well] = uuids as [string, string];
  cluster.stuck.add(sick);
  await cluster.world.runFor(2 * second);
  const [sickBefore, wellBefore] = [sick, well].map(
    (volume) => cluster.recoveryPointsOf(volume).length,
  );
  await cluster.world.runFor(30 * second);
  assert.equal(cluster.recoveryPointsOf(sick).length, sickBefore);
  assert.ok(cluster.recoveryPointsOf(well).length >= wellBefore! + 2);
  cluster.stuck.clear();
  await cluster.world.runFor(12 * second);
  assert.ok(cluster.recoveryPointsOf(sick).length > sickBefore!);
});

test("a pending snapshot of a crashed brick is removed, so that another can be taken", async () => {
  const cluster = new KeeperScene(5);
  const uuids = await cluster.begin(1);
  const by = { brick: [1, 2, 3].find((number) => number !== cluster.oracle.leader)!, boot: 1 };
  const begin = { type: "beginSnapshot", name: "monday", uuids, by } as const;
  await cluster.submit({ ...begin, id: uuid(1) });
  cluster.crash(by.brick);
  const isFree = () => Object.keys(cluster.state().pendingSnapshots).length === 0;
  await cluster.world.runUntil(isFree, 6 * second);
  const leader = { brick: cluster.oracle.leader, boot: 1 };
  await cluster.submit({ ...begin, id: uuid(2), by: leader });
});
