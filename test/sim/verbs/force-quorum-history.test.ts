import assert from "node:assert/strict";
import { test } from "node:test";
import { flattenFromCount } from "../../../brick/cluster/flattening.ts";
import { newestRecoveryPoint } from "../../../brick/cluster/recovery-points.ts";
import { MiB } from "../../../brick/sizes.ts";
import { messageType } from "../../formats/message-table.ts";
import { KnownDisk } from "../engine/known-disk.ts";
import { volumeName as name, SimCluster } from "../sim-cluster.ts";

/**
 * Brick 1 is the only voter of two. Brick 2 misses the last Raft entries, but logs the map entries
 * that follow from them. A quorum is then forced from brick 2, which undoes those commands.
 */

interface Return {
  /** Grain 1 of the volume holds "old" when this begins. */
  prepare?(cluster: SimCluster): Promise<unknown>;
  /** What brick 1 does while brick 2 gets no Raft entries. */
  lose(cluster: SimCluster): Promise<unknown>;
  /** Returns a volume in which grain 1 must hold "old". By default, it is the first volume. */
  open?(cluster: SimCluster): Promise<string>;
}

const overwrite = ({ disk }: SimCluster) => disk.writeText(1, 1, "new");

function destroy(cluster: SimCluster, volume: string) {
  const { uuid } = cluster.state.volumes[volume]!;
  return cluster.submit({ type: "deleteVolume", uuid, keepMs: 0, sessions: [] });
}

function deleteSnapshots(cluster: SimCluster) {
  const ids = cluster.state.snapshots.map(({ id }) => id);
  return cluster.submit({ type: "deleteSnapshots", ids, why: "asked" });
}

async function cloneOf(cluster: SimCluster, point: { snapshot: string } | { at: string }) {
  await cluster.at(2).api("POST /v1/volumes/{name}/clone", { name, ...point, as: "opened" });
  return "opened";
}

/** Rolls back to the snapshot, or else to the present. The API would wait for brick 2. */
async function rollBack(cluster: SimCluster, snapshot?: string) {
  const undo = `undo-${cluster.disk.record.branch}`;
  await cluster.at(1).api("POST /v1/snapshots", { name: undo, volumes: [name] });
  const find = (wanted: string) => cluster.state.snapshots.find(({ name }) => name === wanted)!;
  const { uuid } = cluster.disk.record;
  const { branch, generation } = find(snapshot ?? undo).volumes[uuid]!;
  const to = { branch, generation };
  await cluster.submit({ type: "rollbackVolume", uuid, to, undo: find(undo).id });
}

const returns: Record<string, Return> = {
  "a deleted snapshot whose volume was overwritten afterwards": {
    prepare: (cluster) => cluster.snapshot("kept"),
    lose: (cluster) => deleteSnapshots(cluster).then(() => overwrite(cluster)),
    open: (cluster) => cloneOf(cluster, { snapshot: "kept" }),
  },
  "a deleted snapshot whose records were garbage": {
    prepare: (cluster) => cluster.snapshot("kept").then(() => overwrite(cluster)),
    lose: deleteSnapshots,
    open: (cluster) => cloneOf(cluster, { snapshot: "kept" }),
  },
  "a recovery point of a journal that was turned off": {
    async prepare(cluster) {
      await cluster.api("POST /v1/volumes/{name}/journal", { name, windowSeconds: 3600 });
      const { uuid } = cluster.disk.record;
      await cluster.until(() => newestRecoveryPoint(cluster.state.journals[uuid]!) !== null);
    },
    async lose(cluster) {
      await cluster.submit({ type: "setJournal", uuid: cluster.disk.record.uuid, journal: null });
      await overwrite(cluster);
    },
    open(cluster) {
      const [journal] = Object.values(cluster.node(2).control.state().journals);
      return cloneOf(cluster, {
        at: new Date(1000 * newestRecoveryPoint(journal!)!.wallS).toISOString(),
      });
    },
  },
  "a destroyed volume": { lose: (cluster) => destroy(cluster, name) },
  "a destroyed clone whose origin was overwritten afterwards": {
    prepare: (cluster) => cluster.clone("copy").then(() => deleteSnapshots(cluster)),
    lose: (cluster) => destroy(cluster, "copy").then(() => overwrite(cluster)),
    open: async () => "copy",
  },
  "a volume from before its rollback": {
    async prepare(cluster) {
      await overwrite(cluster);
      await cluster.snapshot("earlier");
      await cluster.disk.writeText(1, 1, "old");
    },
    lose: (cluster) => rollBack(cluster, "earlier").then(() => deleteSnapshots(cluster)),
  },
  "a volume from before the flattening of its origins": {
    async prepare(cluster) {
      await overwrite(cluster);
      await rollBack(cluster);
      await cluster.disk.writeText(1, 1, "old");
      while (cluster.disk.record.origins.length < flattenFromCount - 1) await rollBack(cluster);
      await deleteSnapshots(cluster);
    },
    async lose(cluster) {
      await cluster.at(1).api("POST /v1/volumes/{name}/clone", { name, as: "longer" });
      await cluster.until(() => cluster.disk.record.origins.length < flattenFromCount - 1);
      await destroy(cluster, "longer");
    },
  },
};

for (const [what, { prepare, lose, open }] of Object.entries(returns)) {
  test(`a forced quorum brings back ${what} with its data`, async () => {
    const cluster = await SimCluster.start({ bricks: 2, shardCount: 1 });
    await cluster.disk.writeText(1, 1, "old");
    await prepare?.(cluster);
    await cluster.run(3000);
    await cluster.until(() => cluster.state.gc.marked === cluster.state.gcEpoch);
    const { version } = cluster.node(2).control.state();
    cluster.lose(1, messageType.raft);
    await lose(cluster);
    await cluster.run(3000);
    assert.deepEqual([cluster.shard().primary, cluster.shard().members], [1, [1, 2]]);
    assert.equal(cluster.node(2).control.state().version, version);
    cluster.dismiss(1);
    await cluster.at(2).api("POST /v1/force-quorum", { lost: [1], acceptLoss: true });
    const opened = new KnownDisk(cluster, (await open?.(cluster)) ?? name);
    assert.equal(await opened.readText(2, 1), "old");
  });
}

for (const moment of ["before", "during"]) {
  test(`a shrink's end is no zeros after a forced quorum, if Raft was cut ${moment} it`, async (t) => {
    const cluster = await SimCluster.start({ bricks: 2, shardCount: 1 });
    await cluster.disk.writeText(1, 100, "tail");
    await cluster.run(1000);
    const cut = () => cluster.lose(1, messageType.raft);
    const volume = cluster.volumeAt(1)!;
    const unmap = volume.unmap.bind(volume);
    t.mock.method(volume, "unmap", (...range: Parameters<typeof unmap>) => {
      cut();
      return unmap(...range);
    });
    if (moment === "before") cut();
    const request = { name, sizeBytes: MiB, shrink: true };
    const shrinking = cluster.at(1).send("POST /v1/volumes/{name}/resize", request);
    shrinking.catch(() => {});
    await cluster.run(3000);
    cluster.dismiss(1);
    await cluster.at(2).api("POST /v1/force-quorum", { lost: [1], acceptLoss: true });
    const expected = moment === "before" ? "tail" : "fault: out_of_range";
    assert.equal(await cluster.disk.readText(2, 100), expected);
  });
}
