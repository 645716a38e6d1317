import assert from "node:assert/strict";
import { test } from "node:test";
import {
  MemoryRepositories,
  MemoryWorker,
} from "../../../brick/backup/worker/testing/memory-worker.ts";
import { MiB } from "../../../brick/sizes.ts";
import { pause } from "../engine/scene.ts";
import { SimCluster } from "../sim-cluster.ts";
import { apiAt } from "../testing/sim-api.ts";

/** Schedules by project and label, and what a restore gives back of both. */

const repository = "usb";
const restore = "POST /v1/backups/{backup}/restore";
const keep = { daily: 7 };
const labels = { "kubernetes/claim": "data-0", tier: "gold" };
const claim = { name: "pvc-1", sizeBytes: MiB, copies: 1, project: "shop" };

async function start(stepMs = 1) {
  const store = new MemoryRepositories();
  const backupWorker = () => new MemoryWorker(store, () => pause({ cluster }, stepMs));
  const alone = { bricks: 1, shardCount: 1, copies: 1 };
  const cluster: SimCluster = await SimCluster.start({ ...alone, backupWorker });
  await cluster.api("POST /v1/repositories", { name: repository, address: "/srv/backup" });
  await cluster.api("POST /v1/projects", { name: "shop" });
  const operatorOf = (scope: { project?: string }) => {
    const caller = { role: "operator", by: "bo", account: null, session: null, ...scope } as const;
    const cookie = { set: () => {}, clear: () => {} };
    return apiAt(cluster.node(1), { requester: { caller, from: "10.0.0.8", cookie } });
  };
  return { cluster, api: cluster.api, store, operatorOf };
}

test("a later volume is backed up, listed and restored with its project and labels", async () => {
  const { cluster, api } = await start();
  const rule = { selector: { project: "shop" }, repository, keep, everySeconds: 300 };
  const { nextRunAt: _, ...made } = (await api("POST /v1/backup-schedules", rule)).items[0]!;
  assert.deepEqual(made, { ...rule, volumes: [] });
  await cluster.until(() => cluster.state.selectorSchedules![0]!.begunMs > 0);
  await api("POST /v1/volumes", { ...claim, labels: { ...labels, "csi/request": "1f" } });
  const missing = async () =>
    (await api("GET /v1/backup-status/missing")).items.map((it) => [it.volume, ...it.scheduledTo]);
  assert.deepEqual(await missing(), [["disk0"], ["pvc-1", repository]]);
  await cluster.until(() => cluster.state.backedUp.length === 1, 310_000);
  assert.deepEqual(await missing(), [["disk0"]]);
  const list = async (filter: object) =>
    (await api("GET /v1/backups", { repository, ...filter })).items;
  assert.deepEqual([await list({ label: "tier=tin" }), await list({ project: "lab" })], [[], []]);
  const [found] = await list({ project: "shop", label: "tier=gold" });
  const from = { repository, backup: found!.id };
  await api("POST /v1/api-tokens", { name: "csi", role: "operator", project: "shop" });
  const same = await api(restore, { ...from, as: "same" });
  assert.deepEqual([same.project, same.labels], ["shop", labels]);
  const bare = await api(restore, { ...from, as: "bare", project: null, labels: {} });
  assert.deepEqual([bare.project, bare.labels], [undefined, undefined]);
});

test("a restore creates a missing project, and gives no data to one that may be another", async () => {
  const { cluster, api, store, operatorOf } = await start();
  await api("POST /v1/volumes", claim);
  await api("POST /v1/backups", { volumes: [claim.name], repository });
  await cluster.until(() => cluster.state.backedUp.length === 1);
  const [stored] = store.backups.get("/srv/backup")!;
  const from = { repository, backup: stored!.backup, as: "back" };
  await api("POST /v1/volumes/{name}/move", { name: claim.name });
  await assert.rejects(api(restore, from), /pvc-1 has left that project since; choose with/);
  const orphans = async () => (await api("GET /v1/backups", { repository, destroyed: true })).items;
  await api("POST /v1/volumes/{name}/delete", { name: claim.name });
  assert.deepEqual(await orphans(), []);
  await api("POST /v1/deleted-volumes/{volume}/destroy", { volume: claim.name });
  assert.equal((await orphans()).length, 1);
  const shop = { name: "shop" };
  const token = { name: "csi", role: "operator", project: "shop" } as const;
  await api("POST /v1/projects/{name}/delete", shop);
  await api("POST /v1/projects", shop);
  await api("POST /v1/api-tokens", token);
  await assert.rejects(api(restore, from), /older than the project of that name/);
  await api("POST /v1/api-tokens/{name}/remove", { name: token.name });
  await api("POST /v1/projects/{name}/delete", shop);
  stored!.clusterId = "e".repeat(32);
  assert.deepEqual(await orphans(), []);
  const refused = await cluster.world.complete(operatorOf({})(restore, from));
  assert.match(JSON.stringify(refused), /only an admin can create it/);
  await assert.rejects(api(restore, { ...from, as: "disk0" }), /disk0/);
  assert.deepEqual(cluster.state.projects, {});
  assert.equal((await api(restore, from)).project, "shop");
  await api("POST /v1/api-tokens", token);
  await assert.rejects(api(restore, { ...from, as: "more" }), /from another cluster/);
  assert.equal((await api(restore, { ...from, as: "more", project: "shop" })).project, "shop");
});

test("for a project's user, all volumes are those of the project", async () => {
  const { cluster, api, operatorOf } = await start();
  const { uuid } = await api("POST /v1/volumes", claim);
  const asked = operatorOf({ project: "shop" })("POST /v1/schedules", { selector: {}, keep });
  assert.ok((await cluster.world.complete(asked)).ok);
  await cluster.run(10_000);
  assert.deepEqual(
    cluster.state.snapshots.flatMap(({ volumes }) => Object.keys(volumes)),
    [uuid],
  );
  assert.deepEqual((await api("GET /v1/schedules", { volume: "disk0" })).items, []);
  for (const wrong of [{}, { volumes: ["disk0"], selector: {} }]) {
    await assert.rejects(api("POST /v1/schedules", { ...wrong, keep }), /either `volumes` or/);
  }
});

test("cancelling all backups also cancels those that are queued", async () => {
  const { cluster, api } = await start(60_000);
  for (const name of ["a", "b", "c"]) {
    await api("POST /v1/projects", { name });
    await api("POST /v1/volumes", { ...claim, name, project: name });
  }
  await api("POST /v1/backup-schedules", { selector: {}, repository, keep });
  await cluster.run(10_000);
  const { items } = await api("GET /v1/backup-status");
  assert.equal(items.filter(({ queued }) => queued).length, 1);
  await api("POST /v1/backups/cancel", { repository });
  await cluster.run(10_000);
  assert.deepEqual([cluster.state.backupRuns, cluster.state.snapshots], [{}, []]);
});
