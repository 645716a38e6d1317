import assert from "node:assert/strict";
import { before, test } from "node:test";
import {
  MemoryRepositories,
  MemoryWorker,
} from "../../../brick/backup/worker/testing/memory-worker.ts";
import { freeBytesOf } from "../../../brick/cluster/space/brick-space.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { awaitsConversion } from "../../../brick/volume/restore/volume-restore.ts";
import type { RouteName } from "../../../control/api/client/api-call.ts";
import { routes } from "../../../control/api/http/routes.ts";
import { isRelease, releaseTest } from "../../tiers/run-size.ts";
import { pause } from "../engine/scene.ts";
import { volumeName as name, SimCluster, type SimClusterOptions } from "../sim-cluster.ts";

/** A request whose result cannot fit is refused with the figures, and changes nothing. */

const set = "POST /v1/volumes/{name}/set";
const clone = "POST /v1/volumes/{name}/clone";
const drain = "POST /v1/bricks/{number}/drain";
const restore = "POST /v1/backups/{backup}/restore";
const [large, thin] = ["a".repeat(32), "b".repeat(32)];
const small = { capacityBytes: 32 * MiB, shardCount: 2 };

/** For each route, requests that cannot fit, or why it needs no such check. */
const table: Partial<Record<RouteName, object[] | string>> = {
  [set]: [{ name, copies: 3 }],
  [clone]: [
    { name, as: "new", copies: 3 },
    { name, as: "new", copies: 3, snapshot: "noon" },
  ],
  "POST /v1/volumes/{name}/pin": [{ name, brick: 3 }],
  [drain]: [{ number: 3 }],
  [restore]: [{ repository: "usb", backup: large, as: "new" }],
  "POST /v1/volumes": "a new volume is empty",
  "POST /v1/deleted-volumes/{volume}/restore": "its data are still there",
  "POST /v1/repositories": "its brick only reaches the folder",
  "POST /v1/bricks/{number}/remove": "it is drained or lost, and a refusal brings no disk back",
  "POST /v1/bricks/{number}/use": "it adds space",
  "POST /v1/bricks/{number}/upgrade": "a restart copies nothing",
  "POST /v1/bricks/{number}/restart": "a restart copies nothing",
};

/** An empty cluster whose repository answers one read after the other, each in `readMs`. */
async function withRepository(readMs = 0, options: SimClusterOptions = {}) {
  const repositories = new MemoryRepositories();
  let lastRead = Promise.resolve();
  const read = () => {
    lastRead = lastRead.then(() => pause({ cluster }, readMs));
    return lastRead;
  };
  const backupWorker = () => new MemoryWorker(repositories, read);
  const cluster: SimCluster = await SimCluster.start({ ...small, ...options, backupWorker });
  await cluster.api("POST /v1/repositories", { name: "usb", address: "/srv/backup" });
  const addBackup = (backup: string, grains: Buffer[], sizeBytes: number, stride = 1) => {
    const about = { digest: backup + backup, uuid: backup, volume: "old", sizeBytes };
    const rest = { clusterId: "", snapshot: "", lockedUntilMs: 0, takenMs: 1 };
    const content = new Map(grains.map((grain, at) => [at * stride, grain]));
    repositories.backups.get("/srv/backup")!.push({ backup, content, ...about, ...rest });
    return { repository: "usb", backup };
  };
  return { cluster, addBackup };
}

function randomGrains(bytes: number): Buffer[] {
  const prng = new Prng(bytes);
  return Array.from({ length: bytes / grainBytes }, () => prng.fill(Buffer.alloc(grainBytes)));
}

let cluster: SimCluster;

before(async () => {
  const started = await withRepository();
  cluster = started.cluster;
  await cluster.disk.fill((26 * MiB) / grainBytes);
  await cluster.snapshot("noon");
  const grains = [...cluster.disk.grains.values()];
  started.addBackup(large, grains, 32 * MiB);
  started.addBackup(thin, grains.slice(0, 4), 32 * MiB);
  await cluster.run(2000);
});

test("the table has each route that sets redundancy, makes a volume, or changes a brick", () => {
  const concerned = Object.entries(routes).filter(([route, { input }]) => {
    const hasField = ["copies", "as", "brick", "number"].some((field) => field in input.shape);
    return route.startsWith("POST") && hasField;
  });
  assert.deepEqual(concerned.map(([route]) => route).sort(), Object.keys(table).sort());
});

test("each request that cannot fit is refused with the figures", async () => {
  const { volumes } = cluster.state;
  for (const [route, requests] of Object.entries(table)) {
    for (const fields of typeof requests === "string" ? [] : requests) {
      assert.match(
        await cluster.refusal(route as RouteName, fields as never),
        /^no_space: cannot .*: that takes about [\d.]+MiB, and only [\d.]+MiB fit .*add a brick/,
      );
      assert.deepEqual(cluster.state.volumes, volumes);
      assert.equal(cluster.state.bricks[3]!.status, "up");
    }
  }
});

test("what adds little or nothing is accepted, and so are a repeat and the way back", async () => {
  await cluster.api(restore, { repository: "usb", backup: thin, as: "thin" });
  await cluster.api(clone, { name, as: "narrow", copies: 1 });
  await cluster.api(set, { name: "narrow", copies: 2 });
  const equal = await cluster.volume("equal");
  const data = Buffer.alloc(MiB, new Prng(1).fill(Buffer.alloc(grainBytes)));
  for (let at = 0; at < 16; at += 1) await equal.write(at * MiB, data);
  await cluster.api(set, { name: "equal", copies: 3 });
  await cluster.submit({ type: "protectVolume", name, copies: 3 });
  await cluster.api(set, { name, copies: 3 });
  await cluster.api(set, { name, copies: 2 });
});

test("coded data that would not fit as copies keep their code", async () => {
  const cluster = await SimCluster.start(small);
  await cluster.disk.fill((24 * MiB) / grainBytes);
  await cluster.api(set, { name, code: "2+1", now: true });
  const shown = () => cluster.api("GET /v1/volumes/{name}", { name });
  await cluster.poll(async () => (await shown()).coding?.codedBytes === 24 * MiB);
  await cluster.run(5000);
  const off = { name, code: "off", copies: 3 } as const;
  assert.match(await cluster.refusal(set, off), /^no_space/);
  assert.match(await cluster.refusal(clone, { ...off, as: "new" }), /^no_space/);
});

test("a second drain counts what the first has yet to move", async () => {
  const cluster = await SimCluster.start({ ...small, bricks: 4, copyBytesPerSecondMax: MiB / 4 });
  await cluster.disk.fill((26 * MiB) / grainBytes);
  await cluster.run(2000);
  await cluster.api(drain, { number: 4 });
  assert.match(await cluster.refusal(drain, { number: 3 }), /^no_space/);
});

test("a code is refused if a small brick cannot take its fragment of every chunk", async () => {
  const cluster = await SimCluster.start({
    ...small,
    capacitiesBytes: [64, 64, 16].map((it) => it * MiB),
  });
  await cluster.disk.fill((26 * MiB) / grainBytes);
  assert.match(
    await cluster.refusal(set, { name, code: "2+1" }),
    /each chunk is to be on 3 bricks/,
  );
});

test("a restore counts what other restores have yet to fetch, unless it is forced", async () => {
  const { cluster, addBackup } = await withRepository(10_000);
  const from = addBackup(large, randomGrains(18 * MiB), 18 * MiB);
  await cluster.api(restore, { ...from, as: "first" });
  assert.match(
    await cluster.refusal(restore, { ...from, as: "second", copies: 3 }),
    /^no_space.*--force/,
  );
  assert.equal((await cluster.api(restore, { ...from, as: "second", copies: 1 })).copies, 1);
  await cluster.api(restore, { ...from, as: "third", force: true });
  const packed = { ...from, as: "packed", compress: true };
  assert.match(await cluster.refusal(restore, packed), /^invalid.*--no-encrypt/);
  assert.ok((await cluster.api(restore, { ...packed, encrypt: false })).compress);
});

releaseTest(
  "a restore that fits only coded waits for its conversion, and fills no brick",
  async () => {
    const { cluster, addBackup } = await withRepository(200, {
      rewriteOptions: { coldAfterMs: 60_000 },
    });
    await cluster.run(2000);
    const bricks = () => Object.values(cluster.state.bricks);
    const dataBytes = Math.ceil((3 * freeBytesOf(bricks()[0]!)) / 2 / MiB + 1) * MiB;
    // The grains lie apart, so that the fetches in flight are small for these bricks.
    const from = addBackup(large, randomGrains(dataBytes), 16 * dataBytes, 16);
    await cluster.api(restore, { ...from, as: "coded", code: "2+1" });
    const neverFullUntil = (holds: () => boolean) =>
      cluster.poll(() => {
        assert.ok(
          bricks().every(({ full }) => !full),
          "a brick is full",
        );
        return holds();
      }, 600_000);
    const coded = () => cluster.state.volumes.coded!;
    await neverFullUntil(() => awaitsConversion(cluster.state, coded()));
    const earlier = coded().restore;
    await neverFullUntil(() => coded().restore !== earlier);
    const { jobs, health } = await cluster.api("GET /v1/status");
    assert.match(JSON.stringify(jobs), /waits until its data are coded/);
    assert.doesNotMatch(JSON.stringify(health), /restore_stuck/);
    if (isRelease) await neverFullUntil(() => coded().restore === undefined);
  },
);

test("a second copy or a restore is refused if only one machine has the space for it", async () => {
  const capacitiesBytes = [64, 64, 10, 10].map((size) => size * MiB);
  const layout = { bricks: 4, machines: [..."aabc"], capacitiesBytes, segmentBytes: MiB / 2 };
  const { cluster, addBackup } = await withRepository(0, { ...layout, copies: 1 });
  await cluster.disk.fill((16 * MiB) / grainBytes);
  await cluster.run(2000);
  const backup = { ...addBackup(large, randomGrains(16 * MiB), 16 * MiB), as: "new" };
  const reason = /fit outside the largest failure domain/;
  await assert.rejects(cluster.api(set, { name, copies: 2 }), reason);
  await assert.rejects(cluster.api(restore, { ...backup, copies: 2 }), reason);
  await cluster.api(restore, { ...backup, copies: 1 });
});
