import assert from "node:assert/strict";
import { test } from "node:test";
import { isReachable, type ShardRecord } from "../../../brick/cluster/cluster-state.ts";
import { flattenFromCount } from "../../../brick/cluster/flattening.ts";
import { MiB } from "../../../brick/sizes.ts";
import { StoppedBricks } from "../../../tools/endisk/rescue/stopped-bricks.ts";
import { isCodingDone, readExtents } from "../engine/code-watch.ts";
import { ApiScene, idOf, sizeBytes } from "../testing/api-scene.ts";
import { stoppedFiles } from "../testing/stopped-files.ts";

/** Snapshots that outlive their volume. */

const [uuid, id] = [idOf(0xa), idOf(0x5)];
const destroy = { name: uuid, now: true, keepSnapshots: true };
const fromKept = { name: uuid, snapshot: id };

/** Volume "db" has 1 MiB in its snapshot, half of which it has overwritten, and 1 MiB besides. */
async function withSnapshot(scene: ApiScene, more: object = {}): Promise<Buffer> {
  await scene.done(scene.api()("POST /v1/volumes", { name: "db", uuid, sizeBytes, ...more }));
  const data = await scene.write("db", 0, 16, 1);
  await scene.done(scene.api()("POST /v1/snapshots", { id, name: "monday", volumes: [uuid] }));
  await scene.write("db", 8, 24, 2);
  return data;
}

const isAbout = (bytes: number, mebibytes: number) => Math.abs(bytes / MiB - mebibytes) < 0.1;

function keyFiles({ cluster }: ApiScene): number {
  const paths = cluster.bricks.flatMap((brick) => cluster.world.machine(brick).disk.paths());
  return paths.filter((path) => path.startsWith("keys/")).length;
}

test("a kept snapshot keeps its data and key, and nothing else, until its last clone is gone", async () => {
  const scene = await ApiScene.begin();
  const { done } = scene;
  const api = scene.api();
  const data = await withSnapshot(scene, { encrypt: true });
  assert.ok(isAbout(scene.storedBytes, 5));
  assert.equal((await done(api("POST /v1/volumes/{name}/delete", destroy))).snapshots, 1);
  await scene.until(() => isAbout(scene.storedBytes, 2));
  await scene.until(() => isAbout(scene.state.projects.red!.usedBytes ?? 0, 2));
  const project = await done(api("GET /v1/projects/{name}", { name: "red" }));
  assert.deepEqual([project.volumes, project.provisionedBytes, project.snapshots], [0, 0, 1]);
  assert.deepEqual((await done(api("GET /v1/deleted-volumes"))).items, []);

  await done(api("POST /v1/volumes/{name}/clone", { ...fromKept, as: "db" }));
  await done(api("POST /v1/snapshots/{name}/delete", { name: id }));
  assert.equal(scene.state.destroyed, undefined);
  await scene.cluster.world.runFor(10_000);
  await scene.assertReads("db", 0, Buffer.concat([data, Buffer.alloc(MiB)]));
  assert.equal(keyFiles(scene), 3);

  await done(api("POST /v1/volumes/{name}/delete", { name: "db", now: true }));
  assert.equal(keyFiles(scene), 0);
  await scene.until(() => scene.storedBytes === 0 && scene.state.projects.red!.usedBytes === 0);
});

test("deleting the last kept snapshot destroys the key before it answers, and frees all", async () => {
  const scene = await ApiScene.begin();
  await withSnapshot(scene, { encrypt: true });
  await scene.done(scene.api()("POST /v1/volumes/{name}/delete", destroy));
  await scene.until(() => isAbout(scene.storedBytes, 2));
  assert.equal(keyFiles(scene), 3);
  await scene.done(scene.api()("POST /v1/snapshots/{name}/delete", { name: id }));
  assert.equal(keyFiles(scene), 0);
  await scene.until(() => scene.storedBytes === 0);
});

for (const [what, form] of [
  ["copies", {}],
  ["fragments", { code: "2+1" }],
] as const) {
  test(`the ${what} of a kept snapshot are rebuilt after the loss of a brick`, async () => {
    const scene = await ApiScene.begin({ bricks: 4 });
    const { cluster } = scene;
    const data = await withSnapshot(scene, form);
    const isCoded = () => [...readExtents(cluster)].some(({ extent }) => extent.dataFragments);
    if ("code" in form) {
      await scene.done(scene.api()("POST /v1/volumes/{name}/set", { name: uuid, now: true }));
      await scene.until(() => isCodingDone(cluster) && isCoded());
    }
    await scene.done(scene.api()("POST /v1/volumes/{name}/delete", destroy));
    const storedMiB = "code" in form ? 1.5 : 2;
    await scene.until(() => isAbout(scene.storedBytes, storedMiB));
    const lose = async (number: number) => {
      cluster.crash(number);
      await scene.until(() => !isReachable(scene.state.bricks[number]));
    };
    await lose(4);
    assert.ok(!isAbout(scene.storedBytes, storedMiB), "the lost brick had none of it");
    await cluster.submit({ type: "removeBrick", number: 4, drained: false, force: true });
    await scene.until(() => isAbout(scene.storedBytes, storedMiB));
    await scene.until(() => Object.values(scene.state.bricks).every(({ moving }) => !moving));
    const isWhole = ({ members, chain }: ShardRecord) => !members.includes(4) && chain.length === 0;
    await scene.until(() => scene.state.shards.every(isWhole));
    await lose(3);
    await scene.done(scene.api()("POST /v1/volumes/{name}/clone", { ...fromKept, as: "back" }));
    await scene.assertReads("back", 0, data);
  });
}

test("a chain that lives on through kept snapshots alone is flattened, and can be rescued", async () => {
  const scene = await ApiScene.begin();
  const { cluster, done } = scene;
  const api = scene.api();
  await done(api("POST /v1/volumes", { name: "db", uuid, sizeBytes }));
  const grains: Buffer[] = [];
  let kept = fromKept;
  for (let level = 0; level <= flattenFromCount; level += 1) {
    if (level > 0) {
      await done(api("POST /v1/volumes/{name}/clone", { ...kept, as: "db" }));
      await done(api("POST /v1/snapshots/{name}/delete", { name: kept.snapshot }));
    }
    grains.push(await scene.write("db", level, 1, level));
    const taken = await done(api("POST /v1/snapshots", { name: "last", volumes: ["db"] }));
    kept = { name: taken.members[0]!.uuid, snapshot: taken.id };
    await scene.write("db", 0, 1, 99);
    await done(api("POST /v1/volumes/{name}/delete", { ...destroy, name: "db" }));
  }
  const data = Buffer.concat(grains);
  const part = () => scene.state.snapshots[0]!.volumes[kept.name]!;
  await scene.until(() => part().origins.length < flattenFromCount);
  await scene.until(() => isAbout(scene.storedBytes, (2 * data.length) / MiB));
  await scene.until(() => isAbout(scene.state.projects.red!.usedBytes!, (2 * data.length) / MiB));
  await done(api("POST /v1/volumes/{name}/clone", { ...kept, as: "db" }));
  await scene.assertReads("db", 0, data);

  const [record, snapshot] = [scene.state.destroyed![kept.name]!, part()];
  cluster.world.crashAll();
  const stores = cluster.bricks.map((brick) =>
    stoppedFiles(cluster.world.machine(brick).disk, null),
  );
  const stopped = stores.map((files) => ({ files, identity: null }));
  const bricks = await StoppedBricks.open({ log: () => {} }, stopped);
  const rescued = bricks.volume(record, snapshot);
  const runs = await Promise.all(rescued.lookup(0, 64).map((grain) => rescued.read(grain)));
  assert.ok(Buffer.concat(runs.flat().map(({ content }) => content as Buffer)).equals(data));
});

test("kept snapshots are found by id and uuid, by their project only, and never as a namesake", async () => {
  const scene = await ApiScene.begin();
  const { done, refusal } = scene;
  const [api, blue] = [scene.api(), scene.api("blue")];
  const data = await withSnapshot(scene);
  const logs = await done(api("POST /v1/volumes", { name: "logs", sizeBytes: 2 * sizeBytes }));
  const group = {
    id: idOf(6),
    name: `groupsnapshot-${"0".repeat(36)}`,
    volumes: [uuid, logs.uuid],
  };
  await done(api("POST /v1/snapshots", group));
  await done(api("POST /v1/volumes/{name}/delete", destroy));
  const namesake = await done(api("POST /v1/volumes", { name: "db", sizeBytes }));
  assert.match(await refusal(api("POST /v1/volumes/{name}/delete", destroy)), /^not_found/);
  const reuse = api("POST /v1/volumes", { name: "other", uuid, sizeBytes });
  assert.match(await refusal(reuse), /^exists.*whose snapshots are kept/);
  assert.deepEqual((await done(api("POST /v1/snapshots", group))).members, [
    { uuid, name: "db", sizeBytes, encrypted: false, destroyed: true },
    { uuid: logs.uuid, name: "logs", sizeBytes: 2 * sizeBytes, encrypted: false },
  ]);
  const fresh = api("POST /v1/snapshots", { name: "late", volumes: [uuid] });
  assert.match(await refusal(fresh), /^not_found/);
  const countOf = async (volume: string) =>
    (await done(api("GET /v1/snapshots", { volume }))).items.length;
  assert.deepEqual([await countOf(uuid), await countOf(namesake.name)], [2, 0]);
  await done(api("POST /v1/snapshots", { name: "new", volumes: ["db"] }));
  assert.equal((await done(api("GET /v1/snapshots", { kept: true }))).items.length, 2);
  const part = { name: id, volume: uuid, offset: 0, length: MiB };
  assert.deepEqual(await done(api("GET /v1/snapshots/{name}/data", part)), data);

  assert.deepEqual((await done(blue("GET /v1/snapshots"))).items, []);
  for (const call of [
    blue("GET /v1/snapshots", { volume: uuid }),
    blue("POST /v1/snapshots/{name}/delete", { name: id }),
    blue("POST /v1/volumes/{name}/clone", { ...fromKept, as: "stolen" }),
  ]) {
    assert.match(await refusal(call), /^not_found/);
  }

  await done(api("POST /v1/volumes/{name}/delete", { name: "logs" }));
  await done(api("POST /v1/volumes/{name}/delete", { name: "logs", now: true }));
  const { members } = await done(api("GET /v1/snapshots/{name}", { name: group.id }));
  assert.deepEqual(
    members.map(({ name }) => name),
    ["db"],
  );
  await done(api("POST /v1/snapshots/{name}/delete", { name: id }));
  await done(api("POST /v1/volumes/{name}/clone", { name: uuid, snapshot: group.id, as: "back" }));
  await scene.assertReads("back", 0, data.subarray(0, MiB / 2));
});
