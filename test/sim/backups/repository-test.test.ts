import assert from "node:assert/strict";
import { test } from "node:test";
import {
  MemoryRepositories,
  MemoryWorker,
} from "../../../brick/backup/worker/testing/memory-worker.ts";
import { SimCluster } from "../sim-cluster.ts";

test("a repository's test fails if any brick that may serve it cannot write", async () => {
  const repositories = new MemoryRepositories();
  const workers: MemoryWorker[] = [];
  const backupWorker = () => {
    workers.push(new MemoryWorker(repositories, async () => {}));
    return workers.at(-1)!;
  };
  const cluster = await SimCluster.start({ backupWorker, shardCount: 2 });
  await cluster.api("POST /v1/repositories", { name: "nas", address: "/mnt/nas" });
  await cluster.api("POST /v1/repositories", { name: "usb", address: "/mnt/usb", brick: 1 });
  const faults = async (name: string) => {
    const { items } = await cluster.api("POST /v1/repositories/{name}/test", { name });
    return items.filter(({ ok }) => !ok).map(({ what, result }) => `${what}: ${result}`);
  };
  assert.deepEqual(await faults("nas"), []);
  assert.equal(workers.length, 3);
  for (const worker of workers) {
    worker.test = async () => [{ what: "write", ok: false, result: "permission denied" }];
    assert.match((await faults("nas")).join("\n"), /^[^\n]*write: permission denied$/);
    Reflect.deleteProperty(worker, "test");
  }
  cluster.crash(3);
  await cluster.until(() => cluster.state.bricks[3]!.status === "down");
  assert.deepEqual(await faults("nas"), ["all this from brick 3: it is down, and was not tested"]);
  assert.deepEqual(await faults("usb"), []);
});
