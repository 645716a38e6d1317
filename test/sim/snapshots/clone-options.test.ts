import assert from "node:assert/strict";
import { test } from "node:test";
import { grainBytes, MiB, TiB } from "../../../brick/sizes.ts";
import { lackOfCopies } from "../engine/copies.ts";
import { KnownDisk } from "../engine/known-disk.ts";
import type { SimCluster } from "../sim-cluster.ts";
import {
  assertReads,
  idOf,
  sizeBytes,
  startWithProjects,
  writeGrains,
} from "../testing/projects.ts";

/** Clones of the present, and clones that differ from their source. */

const clone = "POST /v1/volumes/{name}/clone";
const uuid = idOf(0xa);

async function begin(more: object = {}) {
  const { cluster, red, blue } = await startWithProjects();
  await red.api("POST /v1/volumes", { name: "db", uuid, sizeBytes, ...more });
  return { cluster, red, blue };
}

/** What GET LBA STATUS reports as mapped, as pairs of a first grain and a number of grains. */
async function mappedIn(cluster: SimCluster, name: string): Promise<number[][]> {
  const volume = await new KnownDisk(cluster, name).open();
  const mapped: number[][] = [];
  for (let at = 0; at < volume.info.sizeBytes;) {
    const asked = volume.allocation(at, volume.info.sizeBytes - at, 64);
    const reply = await cluster.world.complete(asked);
    assert.ok(reply.ok);
    for (const run of reply.runs) {
      if (run.mapped) mapped.push([at / grainBytes, run.lengthBytes / grainBytes]);
      at += run.lengthBytes;
    }
  }
  return mapped;
}

test("twenty clones of the present at once have its data, and leave no snapshot", async () => {
  const { cluster, red } = await begin();
  const data = await writeGrains(cluster, "db", 0, 2, 1);
  const names = Array.from({ length: 20 }, (_, at) => `copy-${at}`);
  const calls = names.map((as, at) =>
    cluster.operatorOf("red", 1 + (at % 3)).send(clone, { name: uuid, as }),
  );
  for (const call of calls) assert.ok((await cluster.world.complete(call)).ok);
  assert.deepEqual([cluster.state.snapshots, cluster.state.pendingSnapshots], [[], {}]);
  await writeGrains(cluster, "db", 0, 2, 2);
  await red.api("POST /v1/volumes/{name}/delete", { name: uuid, now: true });
  await cluster.poll(() => cluster.storedBytes < 3 * data.length, 300_000);
  for (const name of names) await assertReads(cluster, name, 0, data);
});

test("GET LBA STATUS passes an empty TiB at once, and misses no grain of any layer", async () => {
  const { cluster, red } = await begin({ sizeBytes: 4 * TiB });
  for (const brick of cluster.nodes.keys()) {
    const asked = (await new KnownDisk(cluster, "db").open(brick)).allocation(brick * TiB, TiB, 1);
    const runs = [{ lengthBytes: TiB, mapped: false }];
    assert.deepEqual(await cluster.world.complete(asked), { ok: true, runs });
  }
  // The first grain after one scan's 4 GiB, one in each shard, and the volume's last.
  const apart = [1, 2, 3, 4].map((at) => at * (2 ** 20 + 1024) + 5);
  const grains = [2 ** 16, ...apart, 2 ** 26 - 1];
  for (const grain of grains) await writeGrains(cluster, "db", grain, 1, grain);
  await red.api(clone, { name: uuid, as: "copy" });
  // Now the clone reads this grain from a past record of its origin.
  await cluster.world.complete(
    (await new KnownDisk(cluster, "db").open()).unmap(apart[1]! * grainBytes, MiB),
  );
  await writeGrains(cluster, "copy", 2 ** 25, 1, 1);
  const firsts = async (name: string) => (await mappedIn(cluster, name)).map(([first]) => first);
  assert.deepEqual(await firsts("copy"), grains.toSpliced(5, 0, 2 ** 25));
  assert.deepEqual(await firsts("db"), grains.toSpliced(2, 1));
});

test("a clone of the present that is refused leaves nothing", async () => {
  const { cluster, red, blue } = await begin({ encrypt: true });
  const refused = (more: object) => red.refusal(clone, { name: uuid, as: "copy", ...more });
  assert.match(await refused({ sizeBytes: MiB }), /^invalid.*at least those of its source, 1677/);
  assert.match(await refused({ sizeBytes: sizeBytes + 1 }), /^invalid.*must be a multiple/);
  assert.match(await refused({ compress: true }), /^invalid.*cannot be compressed/);
  assert.match(await refused({ code: "4+1" }), /^invalid/);
  assert.match(await refused({ copies: 3 }), /^forbidden/);
  await cluster.submit({ type: "changeProject", name: "red", volumesMax: 1 });
  assert.match(await refused({}), /^quota_exceeded/);
  assert.match(await blue.refusal(clone, { name: uuid, as: "copy" }), /^not_found/);
  const { snapshots, pendingSnapshots, volumes } = cluster.state;
  assert.deepEqual([snapshots, pendingSnapshots, volumes.copy], [[], {}, undefined]);
});

test("a larger clone maps what it inherits, and nothing beyond the end of a shrunk source", async () => {
  const { cluster, red } = await begin();
  const end = sizeBytes / grainBytes;
  await red.api(clone, { name: uuid, as: "empty", sizeBytes: 2 * sizeBytes });
  const data = await writeGrains(cluster, "db", 3, 2, 1);
  await writeGrains(cluster, "db", end - 2, 2, 2);
  // A snapshot keeps the data beyond the later end, and a clone only inherits them.
  await red.api("POST /v1/snapshots", { name: "large", volumes: [uuid] });
  await red.api(clone, { name: uuid, as: "heir" });
  for (const name of ["db", "heir"]) {
    const smaller = { name, sizeBytes: sizeBytes / 2, shrink: true };
    await red.api("POST /v1/volumes/{name}/resize", smaller);
    await red.api(clone, { name, as: `${name}-large`, sizeBytes: 16 * sizeBytes });
    await red.api("POST /v1/volumes/{name}/delete", { name, now: true, keepSnapshots: true });
  }
  await cluster.run(10_000);
  for (const name of ["db-large", "heir-large"]) {
    assert.deepEqual(await mappedIn(cluster, name), [[3, 2]]);
    await assertReads(cluster, name, 3, data);
    await assertReads(cluster, name, end - 2, Buffer.alloc(4 * grainBytes));
  }
  assert.deepEqual(await mappedIn(cluster, "empty"), []);
});

test("a clone with more copies than its source gets them for what it inherits", async () => {
  const { cluster, red } = await begin({ copies: 1 });
  const data = await writeGrains(cluster, "db", 0, 16, 1);
  const { volume } = await red.api(clone, { name: uuid, as: "copy", copies: 2 });
  assert.deepEqual(
    [volume.copies, volume.copiesMade, volume.condition],
    [2, 1, "under_replicated"],
  );
  await cluster.poll(() => cluster.state.volumes.copy!.copiesMade === undefined, 300_000);
  assert.equal(lackOfCopies(cluster), null);
  assert.ok(cluster.storedBytes >= 2 * data.length);
});

test("a clone inherits its source's settings unless it names others, and never its labels", async () => {
  const limits = { iops: 500 };
  const { red } = await begin({
    code: "2+1",
    compress: true,
    limits,
    labels: { a: "1" },
  });
  const settingsOf = async (as: string, more: object) => {
    const { volume } = await red.api(clone, { name: uuid, as, ...more });
    return [volume.copies, volume.code, volume.compress, volume.limits, volume.labels];
  };
  assert.deepEqual(await settingsOf("same", {}), [2, "2+1", true, limits, undefined]);
  const other = { copies: 1, code: "off", compress: false, limits: {}, labels: { b: "2" } };
  assert.deepEqual(await settingsOf("other", other), [
    1,
    undefined,
    undefined,
    undefined,
    { b: "2" },
  ]);
  const hidden = /^invalid.*it has code 2\+1, which needs 2 copies, not 1/;
  assert.match(await red.refusal(clone, { name: uuid, as: "no", copies: 1 }), hidden);
  assert.match(await red.refusal("POST /v1/volumes/{name}/set", { name: uuid, copies: 1 }), hidden);
});

test("a repeated clone succeeds only with the same source and values, also once that is gone", async () => {
  const { red } = await begin();
  const second = await red.api("POST /v1/volumes", { name: "logs", sizeBytes });
  await red.api("POST /v1/snapshots", { id: idOf(5), name: "monday", volumes: [uuid] });
  const asked = {
    ...{ name: uuid, as: "copy", uuid: idOf(0xc), sizeBytes: 2 * sizeBytes },
    ...{ limits: { iops: 500 }, labels: { a: "1" } },
  };
  const { wwn } = (await red.api(clone, asked)).volume;
  for (const other of [
    ...[{ name: second.uuid }, { snapshot: idOf(5) }, { sizeBytes }, { copies: 1 }],
    ...[{ code: "2+1" as const }, { compress: true }, { limits: {} }, { labels: { a: "2" } }],
    ...[{ as: "another" }, { uuid: idOf(0xd) }],
  ]) {
    assert.match(
      await red.refusal(clone, { ...asked, ...other }),
      /^exists/,
      JSON.stringify(other),
    );
  }
  await red.api("POST /v1/volumes/{name}/delete", { name: uuid });
  assert.equal((await red.api(clone, asked)).volume.wwn, wwn);
});
