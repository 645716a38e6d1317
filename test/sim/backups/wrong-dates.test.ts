import assert from "node:assert/strict";
import { test } from "node:test";
import {
  MemoryRepositories,
  MemoryWorker,
} from "../../../brick/backup/worker/testing/memory-worker.ts";
import { timeOf } from "../../../control/api/resources/fields.ts";
import { sized } from "../../tiers/run-size.ts";
import { pause } from "../engine/scene.ts";
import { SimCluster, volumeName } from "../sim-cluster.ts";

/** A date that was wrong for a moment must have no lasting effect that nobody sees. */

const yearMs = 365 * 86_400_000;
const repository = "usb";

async function start(bricks = 1) {
  const store = new MemoryRepositories();
  const backupWorker = () => new MemoryWorker(store, () => pause({ cluster }, 1));
  const cluster: SimCluster = await SimCluster.start({
    bricks,
    shardCount: 1,
    copies: 1,
    backupWorker,
  });
  await cluster.api("POST /v1/repositories", { name: repository, address: "/srv/backup" });
  const backUp = async () => {
    await cluster.api("POST /v1/backups", { volumes: [volumeName], repository });
    await cluster.until(() => cluster.state.backedUp.length === 1);
    return { repository, backup: cluster.state.backedUp[0]!.digest };
  };
  return { cluster, api: cluster.api, store, backUp };
}

test("one brick's wrong date neither lifts the bound of a backup's lock nor dates a certificate", async () => {
  const { cluster, backUp } = await start(3);
  const [backup, nowMs] = [await backUp(), cluster.state.wallTimeMs];
  cluster.world.machine(2).clock.wallSkewMs = 50 * yearMs;
  const { api, refusal } = cluster.at(2);
  const lock = "POST /v1/backups/{backup}/lock";
  assert.match(await refusal(lock, { ...backup, until: timeOf(nowMs + 55 * yearMs) }), /at most/);
  await api(lock, { ...backup, until: timeOf(nowMs + yearMs) });
  const { validUntil } = await api("POST /v1/certificate/make", {});
  assert.ok(Date.parse(validUntil) < nowMs + 3 * yearMs, validUntil);
});

test("status trusts no backup or certificate that was made in the future", async () => {
  const { cluster, api, backUp } = await start();
  cluster.stepWallClocks(5 * yearMs);
  await backUp();
  await api("POST /v1/certificate/make", {});
  cluster.stepWallClocks(-4 * yearMs);
  await cluster.snapshot("later");
  const { problems } = (await api("GET /v1/status")).health;
  const codes = problems.map(({ code }) => code).filter((code) => /^(backup|cert)/.test(code));
  assert.deepEqual(codes.sort(), ["backup_missing", "certificate_ends"]);
});

test("schedules of all volumes go on after each jump of the date, and expire nothing by it", async () => {
  const { cluster, api, store } = await start();
  const rule = { selector: {}, keep: { daily: 7 } };
  await cluster.volume("gone");
  await api("POST /v1/schedules", rule);
  await api("POST /v1/backup-schedules", { ...rule, repository });
  await cluster.run(10_000);
  await api("POST /v1/volumes/{name}/delete", {
    name: "gone",
    now: true,
    keepSnapshots: true,
    unattended: true,
  });
  for (const [at, years] of sized({ gate: [30], release: [30, -60, 30.1] }).entries()) {
    cluster.stepWallClocks(Math.round(years * yearMs));
    await cluster.run(65_000);
    const snapshots = cluster.state.snapshots.filter(({ schedule }) => schedule);
    assert.deepEqual(
      [snapshots.length, store.backups.get("/srv/backup")!.length],
      [3 + at, 3 + at],
    );
  }
});
