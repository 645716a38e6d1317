import assert from "node:assert/strict";
import { test } from "node:test";
import { sectorBytes } from "../../../brick/sizes.ts";
import { timeOf } from "../../../control/api/resources/fields.ts";
import { pointInTimeAt } from "../../../control/state/snapshots/points-in-time.ts";
import { KnownDisk } from "../engine/known-disk.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";

const everyMs = 1000;
/** Tolerance: times are stored in whole seconds, and creating a recovery point takes time. */
const slackMs = 1500;

/** The wall-clock times of one write of a counter value to the first sector. */
interface Written {
  readonly startedMs: number;
  readonly answeredMs: number;
}

const wallMs = (cluster: SimCluster) => cluster.anyNode()!.platform.clock.wallMs();

/** Writes the next number every 100 ms. The write of number n is at index n - 1 of `written`. */
async function count(cluster: SimCluster, written: Written[], forMs: number): Promise<void> {
  for (const endMs = wallMs(cluster) + forMs; wallMs(cluster) < endMs; await cluster.run(100)) {
    const data = Buffer.alloc(sectorBytes);
    data.writeUInt32BE(written.length + 1);
    const startedMs = wallMs(cluster);
    await cluster.disk.write(0, data, { retry: true });
    written.push({ startedMs, answeredMs: wallMs(cluster) });
  }
}

async function numberIn(cluster: SimCluster, name: string): Promise<number> {
  const through = cluster.anyNode()!.number;
  return (await new KnownDisk(cluster, name).read(0, sectorBytes, { through })).readUInt32BE();
}

/** Checks that a clone at wall-clock time `atMs` has the volume's content from that time. */
async function checkAt(
  cluster: SimCluster,
  written: Written[],
  atMs: number,
  name: string,
): Promise<void> {
  const from = { at: timeOf(atMs) };
  const { takenAt } = await cluster.api("POST /v1/volumes/{name}/clone", {
    name: volumeName,
    as: name,
    ...from,
    readOnly: true,
  });
  const takenMs = Date.parse(takenAt!);
  assert.ok(takenMs <= atMs && atMs - takenMs <= everyMs + slackMs, `${atMs - takenMs} ms`);
  const number = await numberIn(cluster, name);
  const [last, next] = [written[number - 1], written[number]];
  assert.ok(last !== undefined && last.startedMs <= takenMs, `${number} is too new`);
  assert.ok(next === undefined || next.answeredMs >= takenMs - slackMs, `${number} is too old`);
}

test("point-in-time recovery works across a rollback and the loss of the leader", async () => {
  const cluster = await SimCluster.start();
  const written: Written[] = [];
  const rule = { windowSeconds: 3600, everySeconds: everyMs / 1000 };
  await cluster.api("POST /v1/volumes/{name}/journal", { name: volumeName, ...rule });
  await count(cluster, written, 8000);
  const early = wallMs(cluster) - 4500;
  await checkAt(cluster, written, early, "first");
  const leader = cluster.anyNode()!.control.leader();
  cluster.crash(leader);
  await count(cluster, written, 12_000);
  const late = wallMs(cluster) - 1500;
  await checkAt(cluster, written, late, "second");
  const before = written.length;
  const to = { at: timeOf(early) };
  const { undo } = await cluster.api("POST /v1/volumes/{name}/rollback", {
    name: volumeName,
    ...to,
    force: true,
  });
  const number = await numberIn(cluster, volumeName);
  assert.ok(number < before && written[number - 1]!.startedMs <= early);
  await count(cluster, written, 3000);
  await checkAt(cluster, written, late, "third");
  await cluster.api("POST /v1/volumes/{name}/rollback", {
    name: volumeName,
    snapshot: undo,
    force: true,
  });
  assert.equal(await numberIn(cluster, volumeName), before, "the rollback is undone");
  const { uuid } = cluster.state.volumes[volumeName]!;
  assert.notEqual(pointInTimeAt(cluster.state, uuid, early), null);
});
