import assert from "node:assert/strict";
import { test } from "node:test";
import type { ShardRecord } from "../../../brick/cluster/cluster-state.ts";
import { flattenFromCount } from "../../../brick/cluster/flattening.ts";
import { MiB } from "../../../brick/sizes.ts";
import { isCodingDone, readExtents } from "../engine/code-watch.ts";
import type { SimCluster } from "../sim-cluster.ts";
import {
  assertReads,
  idOf,
  sizeBytes,
  startWithProjects,
  writeGrains,
} from "../testing/projects.ts";
import { openStopped } from "../testing/stopped-files.ts";

/** Snapshots that outlive their volume. */

const [uuid, id] = [idOf(0xa), idOf(0x5)];
const destroy = { name: uuid, now: true, keepSnapshots: true };
const fromKept = { name: uuid, snapshot: id };

/** Volume "db" has 1 MiB in its snapshot, half of which it has overwritten, and 1 MiB besides. */
async function withSnapshot(cluster: SimCluster, more: object = {}): Promise<Buffer> {
  const red = cluster.operatorOf("red");
  await red.api("POST /v1/volumes", { name: "db", uuid, sizeBytes, ...more });
  const data = await writeGrains(cluster, "db", 0, 16, 1);
  await red.api("POST /v1/snapshots", { id, name: "monday", volumes: [uuid] });
  await writeGrains(cluster, "db", 8, 24, 2);
  return data;
}

const isAbout = (bytes: number, mebibytes: number) => Math.abs(bytes / MiB - mebibytes) < 0.1;

function keyFiles(cluster: SimCluster): number {
  const paths = cluster.bricks.flatMap((brick) => cluster.world.machine(brick).disk.paths());
  return paths.filter((path) => path.startsWith("keys/")).length;
}

test("a kept snapshot keeps its data and key, and nothing else, until its last clone is gone", async () => {
  const { cluster, red } = await startWithProjects();
  const data = await withSnapshot(cluster, { encrypt: true });
  assert.ok(isAbout(cluster.storedBytes, 5));
  assert.equal((await red.api("POST /v1/volumes/{name}/delete", destroy)).snapshots, 1);
  await cluster.poll(() => isAbout(cluster.storedBytes, 2), 300_000);
  await cluster.poll(() => isAbout(cluster.state.projects.red!.usedBytes ?? 0, 2), 300_000);
  const project = await red.api("GET /v1/projects/{name}", { name: "red" });
  assert.deepEqual([project.volumes, project.provisionedBytes, project.snapshots], [0, 0, 1]);
  assert.deepEqual((await red.api("GET /v1/deleted-volumes")).items, []);

  await red.api("POST /v1/volumes/{name}/clone", { ...fromKept, as: "db" });
  await red.api("POST /v1/snapshots/{name}/delete", { name: id });
  assert.equal(cluster.state.destroyed, undefined);
  await cluster.run(10_000);
  await assertReads(cluster, "db", 0, Buffer.concat([data, Buffer.alloc(MiB)]));
  assert.equal(keyFiles(cluster), 3);

  await red.api("POST /v1/volumes/{name}/delete", { name: "db", now: true });
  assert.equal(keyFiles(cluster), 0);
  await cluster.poll(
    () => cluster.storedBytes === 0 && cluster.state.projects.red!.usedBytes === 0,
    300_000,
  );
});

test("deleting the last kept snapshot destroys the key before it answers, and frees all", async () => {
  const { cluster, red } = await startWithProjects();
  await withSnapshot(cluster, { encrypt: true });
  await red.api("POST /v1/volumes/{name}/delete", destroy);
  await cluster.poll(() => isAbout(cluster.storedBytes, 2), 300_000);
  assert.equal(keyFiles(cluster), 3);
  await red.api("POST /v1/snapshots/{name}/delete", { name: id });
  assert.equal(keyFiles(cluster), 0);
  await cluster.poll(() => cluster.storedBytes === 0, 300_000);
});

for (const [what, form] of [
  ["copies", {}],
  ["fragments", { code: "2+1" }],
] as const) {
  test(`the ${what} of a kept snapshot are rebuilt after the loss of a brick`, async () => {
    const { cluster, red } = await startWithProjects({ bricks: 4 });
    const data = await withSnapshot(cluster, form);
    const isCoded = () => [...readExtents(cluster)].some(({ extent }) => extent.dataFragments);
    if ("code" in form) {
      await red.api("POST /v1/volumes/{name}/set", { name: uuid, now: true });
      await cluster.poll(() => isCodingDone(cluster) && isCoded(), 300_000);
    }
    await red.api("POST /v1/volumes/{name}/delete", destroy);
    const storedMiB = "code" in form ? 1.5 : 2;
    await cluster.poll(() => isAbout(cluster.storedBytes, storedMiB), 300_000);
    const before = [...readExtents(cluster)].flatMap(({ extent }) => extent.holders);
    const lost = Math.max(...before);
    await cluster.takeDown(lost);
    assert.ok(!isAbout(cluster.storedBytes, storedMiB), "the lost brick had none of it");
    await cluster.submit({ type: "removeBrick", number: lost, drained: false, force: true });
    await cluster.poll(() => isAbout(cluster.storedBytes, storedMiB), 300_000);
    await cluster.poll(
      () => Object.values(cluster.state.bricks).every(({ moving }) => !moving),
      300_000,
    );
    const isWhole = ({ members, chain }: ShardRecord) =>
      !members.includes(lost) && chain.length === 0;
    await cluster.poll(() => cluster.state.shards.every(isWhole), 300_000);
    await cluster.takeDown(Math.max(...before.filter((brick) => brick !== lost)));
    await red.api("POST /v1/volumes/{name}/clone", { ...fromKept, as: "back" });
    await assertReads(cluster, "back", 0, data);
  });
}

test("a chain that lives on through kept snapshots alone is flattened, and can be rescued", async () => {
  const { cluster, red } = await startWithProjects();
  await red.api("POST /v1/volumes", { name: "db", uuid, sizeBytes });
  const grains: Buffer[] = [];
  let kept = fromKept;
  for (let level = 0; level <= flattenFromCount; level += 1) {
    if (level > 0) {
      await red.api("POST /v1/volumes/{name}/clone", { ...kept, as: "db" });
      await red.api("POST /v1/snapshots/{name}/delete", { name: kept.snapshot });
    }
    grains.push(await writeGrains(cluster, "db", level, 1, level));
    const taken = await red.api("POST /v1/snapshots", { name: "last", volumes: ["db"] });
    kept = { name: taken.members[0]!.uuid, snapshot: taken.id };
    await writeGrains(cluster, "db", 0, 1, 99);
    await red.api("POST /v1/volumes/{name}/delete", { ...destroy, name: "db" });
  }
  const data = Buffer.concat(grains);
  const part = () => cluster.state.snapshots[0]!.volumes[kept.name]!;
  await cluster.poll(() => part().origins.length < flattenFromCount, 300_000);
  await cluster.poll(() => isAbout(cluster.storedBytes, (2 * data.length) / MiB), 300_000);
  await cluster.poll(
    () => isAbout(cluster.state.projects.red!.usedBytes!, (2 * data.length) / MiB),
    300_000,
  );
  await red.api("POST /v1/volumes/{name}/clone", { ...kept, as: "db" });
  await assertReads(cluster, "db", 0, data);

  const [record, snapshot] = [cluster.state.destroyed![kept.name]!, part()];
  cluster.world.crashAll();
  const bricks = await openStopped(cluster);
  const rescued = bricks.volume(record, snapshot);
  const runs = await Promise.all(rescued.lookup(0, 64).map((grain) => rescued.read(grain)));
  assert.ok(Buffer.concat(runs.flat().map(({ content }) => content as Buffer)).equals(data));
});

test("kept snapshots are found by id and uuid, by their project only, and never as a namesake", async () => {
  const { cluster, red, blue } = await startWithProjects();
  const data = await withSnapshot(cluster);
  const logs = await red.api("POST /v1/volumes", { name: "logs", sizeBytes: 2 * sizeBytes });
  const group = {
    id: idOf(6),
    name: `groupsnapshot-${"0".repeat(36)}`,
    volumes: [uuid, logs.uuid],
  };
  await red.api("POST /v1/snapshots", group);
  await red.api("POST /v1/volumes/{name}/delete", destroy);
  const namesake = await red.api("POST /v1/volumes", { name: "db", sizeBytes });
  assert.match(await red.refusal("POST /v1/volumes/{name}/delete", destroy), /^not_found/);
  assert.match(
    await red.refusal("POST /v1/volumes", { name: "other", uuid, sizeBytes }),
    /^exists.*whose snapshots are kept/,
  );
  assert.deepEqual((await red.api("POST /v1/snapshots", group)).members, [
    { uuid, name: "db", sizeBytes, encrypted: false, destroyed: true },
    { uuid: logs.uuid, name: "logs", sizeBytes: 2 * sizeBytes, encrypted: false },
  ]);
  assert.match(
    await red.refusal("POST /v1/snapshots", { name: "late", volumes: [uuid] }),
    /^not_found/,
  );
  const countOf = async (volume: string) =>
    (await red.api("GET /v1/snapshots", { volume })).items.length;
  assert.deepEqual([await countOf(uuid), await countOf(namesake.name)], [2, 0]);
  await red.api("POST /v1/snapshots", { name: "new", volumes: ["db"] });
  assert.equal((await red.api("GET /v1/snapshots", { kept: true })).items.length, 2);
  const part = { name: id, volume: uuid, offset: 0, length: MiB };
  assert.deepEqual(await red.api("GET /v1/snapshots/{name}/data", part), data);

  assert.deepEqual((await blue.api("GET /v1/snapshots")).items, []);
  for (const refusal of [
    await blue.refusal("GET /v1/snapshots", { volume: uuid }),
    await blue.refusal("POST /v1/snapshots/{name}/delete", { name: id }),
    await blue.refusal("POST /v1/volumes/{name}/clone", { ...fromKept, as: "stolen" }),
  ]) {
    assert.match(refusal, /^not_found/);
  }

  await red.api("POST /v1/volumes/{name}/delete", { name: "logs" });
  await red.api("POST /v1/deleted-volumes/{volume}/destroy", { volume: "logs" });
  const { members } = await red.api("GET /v1/snapshots/{name}", { name: group.id });
  assert.deepEqual(
    members.map(({ name }) => name),
    ["db"],
  );
  await red.api("POST /v1/snapshots/{name}/delete", { name: id });
  await red.api("POST /v1/volumes/{name}/clone", { name: uuid, snapshot: group.id, as: "back" });
  await assertReads(cluster, "back", 0, data.subarray(0, MiB / 2));
});
