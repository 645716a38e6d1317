import assert from "node:assert/strict";
import { before, test } from "node:test";
import {
  MemoryRepositories,
  MemoryWorker,
} from "../../../brick/backup/worker/testing/memory-worker.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import type { RouteName } from "../../../control/api/client/api-call.ts";
import { routes } from "../../../control/api/http/routes.ts";
import { volumeName as name, SimCluster } from "../sim-cluster.ts";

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
};

let cluster: SimCluster;

before(async () => {
  const repositories = new MemoryRepositories();
  const backupWorker = () => new MemoryWorker(repositories, async () => {});
  cluster = await SimCluster.start({ ...small, backupWorker });
  await cluster.disk.fill((26 * MiB) / grainBytes);
  await cluster.snapshot("noon");
  await cluster.api("POST /v1/repositories", { name: "usb", address: "/srv/backup" });
  const contents = { [large]: cluster.disk.grains.size, [thin]: 4 };
  for (const [backup, count] of Object.entries(contents)) {
    const content = new Map([...cluster.disk.grains.values()].slice(0, count).entries());
    const about = { digest: backup + backup, uuid: backup, volume: "old", sizeBytes: 32 * MiB };
    const rest = { clusterId: "", snapshot: "", lockedUntilMs: 0, takenMs: 1 };
    repositories.backups.get("/srv/backup")!.push({ backup, content, ...about, ...rest });
  }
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
