import assert from "node:assert/strict";
import { test } from "node:test";
import { recordKey } from "../../../brick/map/table/map-table-keys.ts";
import { grainBytes, sectorBytes, sectorsPerGrain } from "../../../brick/sizes.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";

/** How a brick handles an unreadable index. */

const grain = 3;
const startsMax = 3;

test("a map record that is unreadable at start-up is not treated as absent", async () => {
  const cluster = await SimCluster.start({ shardCount: 1 });
  const { world } = cluster;
  const { members, primary } = cluster.shard();
  const backup = members.find((brick) => brick !== primary)!;
  await cluster.disk.writeText(primary, grain, "before the checkpoint");
  // Wait for the backup replica to learn that the write has committed.
  await cluster.run(1000);
  const { map, store } = cluster.node(backup);
  store.checkpoint();
  // Change another part of the grain. The backup replica replays this when it starts.
  const volume = cluster.volumeAt(primary, volumeName)!;
  const offsetBytes = grain * grainBytes + (sectorsPerGrain / 2) * sectorBytes;
  const later = volume.write(offsetBytes, [Buffer.alloc(sectorBytes, "after")]);
  assert.deepEqual(await world.complete(later), { ok: true });
  await cluster.run(1000);
  // Write again: this log entry tells the backup replica that the previous one has committed.
  await cluster.disk.writeText(primary, grain + 1, "another grain");
  const { metadata, table } = [...map.replicas()][0]!;
  const name = { kind: "base", shard: 0, incarnation: metadata.incarnation } as const;
  const { entries } = table.scan("base", 0, metadata.incarnation, null, 10_000);
  const entry = entries.find((candidate) => candidate.grain === grain)!;
  assert.equal(entry.value.extents.length, 2);
  const { machine, index } = diskOf(cluster, backup);
  const key = recordKey(name, entry).toString("latin1");
  assert.ok(!index.get(key)!.equals(entry.bytes));
  index.rotKey(key);
  cluster.kill(backup);
  for (let starts = 0; starts < startsMax && !cluster.nodes.has(backup); starts += 1) {
    cluster.start(backup);
    await cluster.until(() => cluster.nodes.has(backup) || !machine.running);
  }
  // If the damaged record has stopped the brick, delete its index: the log has all the data.
  if (!cluster.nodes.has(backup)) {
    machine.disk.loseKv("index");
    await cluster.boot(backup);
  }
  // The checkpoint stores the rebuilt record.
  cluster.node(backup).store.checkpoint();
  await cluster.bringBack(backup);
  cluster.crash(primary);
  assert.equal(await cluster.disk.readText(backup, grain), "before the checkpoint");
});

function diskOf(cluster: SimCluster, brick: number) {
  const machine = cluster.world.machine(brick);
  return { machine, index: machine.disk.kv("index")! };
}
