import assert from "node:assert/strict";
import { test } from "node:test";
import { KnownBlocks } from "../known-blocks.ts";
import { Repository } from "../repository.ts";
import { MemoryServers } from "../store/testing/memory-servers.ts";
import { memoryKv } from "../testing/memory-kv.ts";
import { LocalWorker } from "./local-worker.ts";

test("backup servers are repaired even when a damaged backup makes the prune fail", async () => {
  const servers = new MemoryServers({ dataCount: 2, parityCount: 2 });
  const { store, clock } = servers;
  await Repository.create(store, "", { id: "a".repeat(32), madeMs: 0 }, new Map());
  await servers.setAway(servers.servers.slice(0, 1));
  const damaged = `archives/${"5".repeat(64)}/1`;
  await store.put(damaged, [Buffer.from("no record")]);
  await servers.setAway([]);
  await servers.sleep(48 * 3_600_000);
  const worker = new LocalWorker({
    clock,
    random: (bytes) => Buffer.alloc(bytes, 1),
    openStore: () => store,
    openKnown: async () => new KnownBlocks(memoryKv()),
    guide: new Map(),
  });
  const access = {
    address: "servers:offsite",
    endpoint: "",
    region: "",
    accessKeyId: "",
    secretAccessKey: "",
    identity: "",
  };
  await assert.rejects(worker.prune(access), /is damaged/);
  assert.equal(servers.holdersOf(damaged), 4);
});
