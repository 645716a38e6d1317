import assert from "node:assert/strict";
import { test } from "node:test";
import { backUpVolume } from "../../brick/backup/backup-run.ts";
import { beginScene } from "../../brick/backup/testing/backup-scene.ts";
import { memoryKv } from "../../brick/backup/testing/memory-kv.ts";
import { LocalWorker } from "../../brick/backup/worker/local-worker.ts";
import { BackupScene } from "../state/testing/backup-scene.ts";
import { type VerifyDeps, verifyRepository } from "./missing-backups.ts";

test("ten checks of a tenth read all data once, also if days are missed", async () => {
  const { scene, deps, volume } = await beginScene();
  for (let pack = 0; pack < 30; pack += 1) {
    volume.writeRandom(pack);
    await backUpVolume(deps, scene.about(volume), volume.snapshot().since(null), null);
  }
  const { clock, random, store, seal } = scene;
  const stores = { openStore: () => store, openCache: async () => memoryKv() };
  const worker = new LocalWorker({ clock, random, guide: new Map(), ...stores });
  const none = { endpoint: "", region: "", accessKeyId: "", secretAccessKey: "", ca: "" };
  const access = { address: store.address, ...none, identity: seal.identity, isEncrypted: false };
  const cluster = new BackupScene();
  const checks: VerifyDeps = {
    worker,
    state: () => cluster.state,
    submit: async (it) => cluster.ok(it),
  };
  const check = async (share: number) =>
    (await verifyRepository(checks, cluster.state.repositories.offsite!, access, share)).readBytes;
  let readBytes = 0;
  for (let count = 0; count < 10; count += 1) {
    cluster.wait((1 + (count % 3)) * 86_400_000);
    readBytes += await check(1 / 10);
  }
  assert.equal(readBytes, await check(1));
});
