import assert from "node:assert/strict";
import { test } from "node:test";
import { HostileStore } from "../../../brick/backup/store/testing/hostile-store.ts";
import { memoryKv } from "../../../brick/backup/testing/memory-kv.ts";
import { LocalWorker } from "../../../brick/backup/worker/local-worker.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { warningsIn } from "../../../control/api/client/api-call.ts";
import type { ResourceProblem } from "../../../control/api/resources/fields.ts";
import { seedDefault } from "../engine/sim-bricks.ts";
import { SimMachineClock } from "../platform/sim-clock.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";
import { apiAt, resultOf } from "../testing/sim-api.ts";

/** Real failures reach resources. control/health/planted-problems.slow.test.ts has all codes. */

const second = 1000;

const codesOf = ({ problems = [] }: { problems?: ResourceProblem[] | undefined }) =>
  problems.map(({ code }) => code);

test("a backup that a check finds damaged is marked, and a later sound one is not", async () => {
  const prng = new Prng(seedDefault);
  const backupWorker = (): LocalWorker =>
    new LocalWorker({
      clock,
      random: (bytes) => prng.fill(Buffer.alloc(bytes)),
      guide: new Map(),
      openCache: async () => memoryKv(),
      openStore: () => store,
    });
  const cluster = new SimCluster({ volumeBytes: 32 * MiB, backupWorker });
  const owner = { brick: 0, alive: true, frozenUntilMs: 0, failed: assert.ifError };
  const clock = new SimMachineClock(cluster.world.clock, 0).of(owner);
  const store = new HostileStore(clock, prng.fork());
  await cluster.create();
  const repository = "usb";
  await cluster.api("POST /v1/repositories", { name: repository, address: "/srv/usb" });
  const backUp = async () => {
    await cluster.disk.write(0, prng.fill(Buffer.alloc(grainBytes)));
    await cluster.api("POST /v1/backups", { volumes: [volumeName], repository });
    await cluster.until(() => Object.keys(cluster.state.backupRuns).length === 0);
    await cluster.run(2 * second);
  };
  const marked = async () => {
    const backups = await cluster.api("GET /v1/backups", { repository });
    const statuses = await cluster.api("GET /v1/backup-status");
    const volumes = await cluster.api("GET /v1/volumes");
    return [backups, statuses, volumes].map(({ items }) =>
      items.map((item) => codesOf(item).includes("backups_damaged")),
    );
  };
  await backUp();
  for (const name of store.objects.keys()) {
    if (name.startsWith("blocks/")) store.objects.delete(name);
  }
  const node = cluster.anyNode()!;
  const job = apiAt(node)("POST /v1/repositories/{name}/verify", { name: repository });
  await cluster.world.complete(resultOf(node, job), 60 * second);
  assert.deepEqual(await marked(), [[true], [true], [true]]);
  await backUp();
  assert.deepEqual(await marked(), [[false, true], [false], [false]]);
  const { items } = await cluster.api("GET /v1/backups", { repository });
  const warned = [];
  for (const [at, { id: backup }] of items.entries()) {
    const fields = { backup, repository, as: `old${at}`, force: true };
    const value = await cluster.api("POST /v1/backups/{backup}/restore", fields);
    warned.push(/may be damaged/.test(warningsIn({ ok: true, value }).join()));
  }
  assert.deepEqual(warned, [false, true]);
});

test("while a brick is frozen, lists answer within 2 s and show it", async () => {
  const cluster = await SimCluster.start({ bricks: 3 });
  await cluster.disk.fill(4);
  const asked = cluster.anyNode()!.control.leader();
  const frozen = cluster.otherThan(asked);
  const api = apiAt(cluster.node(asked));
  cluster.world.machine(frozen).freeze(60 * second);
  const { clock } = cluster.world;
  const begunMs = clock.nowMs;
  const lists = [
    api("GET /v1/bricks"),
    api("GET /v1/volumes"),
    api("GET /v1/repositories"),
  ] as const;
  const [bricks] = await cluster.world.complete(Promise.all(lists), 10 * second);
  assert.ok(clock.nowMs - begunMs < 2 * second);
  assert.ok(bricks.ok && codesOf(bricks.value.items[frozen - 1]!).length > 0);
  await cluster.until(() => cluster.state.bricks[frozen]!.status === "down");
  const volumes = await cluster.world.complete(api("GET /v1/volumes"), 2 * second);
  assert.ok(volumes.ok && codesOf(volumes.value.items[0]!).length > 0);
});
