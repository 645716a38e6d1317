import assert from "node:assert/strict";
import { test } from "node:test";
import { ownLevels } from "../../../brick/rpc/feature-level.ts";
import { hostsReturnMs } from "../../../control/node/volume-users.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { collectUntil, hasTwoCopies, isRepairIdle, startWithData } from "../testing/replication.ts";
import { apiAt } from "../testing/sim-api.ts";

/** Deleted volumes keep their data, but never take space that a live volume's write needs. */

const dayMs = 24 * 3_600_000;
const gcEveryMs = 500;

async function remove(cluster: SimCluster): Promise<string> {
  const { uuid } = cluster.state.volumes[volumeName]!;
  await cluster.submit({ type: "deleteVolume", uuid, keepMs: dayMs, sessions: [] });
  return uuid;
}

test("a deleted volume survives garbage collection and the loss of a brick", async () => {
  const cluster = await startWithData({ gcEveryMs });
  const uuid = await remove(cluster);
  const { gcEpoch } = cluster.state;
  await collectUntil(cluster, () =>
    [...cluster.nodes.values()].every(({ gc }) => gc.sweptEpoch > gcEpoch + 2),
  );
  const lost = cluster.nonVoter;
  await cluster.takeDown(lost);
  await cluster.submit({ type: "removeBrick", number: lost, drained: false, force: true });
  await cluster.poll(() => hasTwoCopies(cluster) && isRepairIdle(cluster), 120_000);
  await cluster.takeDown(cluster.state.shards[0]!.primary);
  await cluster.submit({ type: "restoreVolume", uuid, name: volumeName });
  await cluster.disk.verify();
});

/** Kills brick 3, then starts to delete the volume. At feature level 1, that asks the bricks. */
async function deleteAfterKill(isUsed: boolean) {
  const levelsOf = () => ({ ...ownLevels, newest: 1 });
  const cluster = await SimCluster.start({ levelsOf });
  const { world } = cluster;
  if (isUsed) await world.complete(cluster.volumeAt(3)!.write(0, [Buffer.alloc(512, 1)]));
  cluster.crash(3);
  const deletion = apiAt(cluster.node(1))("POST /v1/volumes/{name}/delete", {
    name: volumeName,
  });
  return { cluster, world, deletion };
}

test("deleting a volume waits for a dead brick's hosts to reconnect, and is then refused", async () => {
  const { cluster, world, deletion } = await deleteAfterKill(true);
  await world.runFor(hostsReturnMs);
  cluster.node(2).usersOf = () => ["iqn.2026-11.example:host,i,0x00023d000001"];
  const refusal = await world.complete(deletion);
  assert.match("fault" in refusal ? refusal.fault.message : "", /it is used by iqn.*:host/);
});

test("a volume is not deleted while a running brick fails to report its sessions", async () => {
  const { cluster, world, deletion } = await deleteAfterKill(true);
  cluster.node(2).usersOf = () => null;
  const refusal = await world.complete(deletion);
  assert.ok("fault" in refusal && refusal.fault.code === "unavailable");
  assert.match(refusal.fault.message, /: brick 2 did not say whether it is in use/);
});

test("deleting a volume that was never used does not wait for hosts to log in again", async () => {
  const { world, deletion } = await deleteAfterKill(false);
  assert.ok((await world.complete(deletion, hostsReturnMs / 2)).ok);
});
