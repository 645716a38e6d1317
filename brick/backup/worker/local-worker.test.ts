import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryServers } from "../store/testing/memory-servers.ts";
import { BackupScene } from "../testing/backup-scene.ts";
import { memoryKv } from "../testing/memory-kv.ts";
import { LocalWorker } from "./local-worker.ts";

test("backup servers are repaired even when a damaged backup makes the prune fail", async () => {
  const servers = new MemoryServers({ dataCount: 2, parityCount: 2 });
  const { store, clock } = servers;
  const scene = new BackupScene();
  const repository = await scene.create(true, store);
  await servers.setAway(servers.servers.slice(0, 1));
  const damaged = repository.objects.storedName(`backups/${"5".repeat(32)}`);
  await store.put(damaged, [Buffer.from("no record")]);
  await servers.setAway([]);
  await servers.sleep(48 * 3_600_000);
  const worker = new LocalWorker({
    clock,
    random: (bytes) => Buffer.alloc(bytes, 1),
    openStore: () => store,
    openCache: async () => memoryKv(),
    guide: new Map(),
  });
  const access = {
    address: "servers:offsite",
    endpoint: "",
    region: "",
    accessKeyId: "",
    secretAccessKey: "",
    ca: "",
    identity: scene.seal.identity,
    isEncrypted: true,
  };
  await assert.rejects(worker.prune(access, false), /is damaged/);
  assert.equal(servers.holdersOf(damaged), 4);
});
