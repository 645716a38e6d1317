import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { randomBytes } from "node:crypto";
import { subscribe } from "node:diagnostics_channel";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { grainState, type SnapshotSource } from "../../cluster/snapshot-source.ts";
import { grainBytes } from "../../sizes.ts";
import { StoreError } from "../store/backup-store.ts";
import type { RepositoryAccess } from "../store/repository-access.ts";
import { newIdentity } from "../store/repository-key.ts";
import { aliveEveryMs } from "./worker-calls.ts";
import { WorkerProcess } from "./worker-process-io.ts";

const children: ChildProcess[] = [];
subscribe("child_process", (event) => children.push((event as { process: ChildProcess }).process));

const grain = Buffer.alloc(grainBytes, 7);
const source: SnapshotSource = {
  sizeBytes: grainBytes,
  look: async () => Uint8Array.of(grainState.changed),
  stretchAt: async () => null,
  read: async () => [grain],
};

function setUp(t: TestContext): { worker: WorkerProcess; access: RepositoryAccess } {
  const folder = mkdtempSync(join(tmpdir(), "endisk-worker-"));
  const worker = new WorkerProcess(join(folder, "cache"), () => {});
  t.after(async () => {
    await worker.close();
    rmSync(folder, { recursive: true, maxRetries: 5 });
  });
  const none = { endpoint: "", region: "", accessKeyId: "", secretAccessKey: "", ca: "" };
  const keys = { identity: newIdentity(randomBytes), isEncrypted: false };
  return {
    worker,
    access: { address: mkdtempSync(join(folder, "repository-")), ...none, ...keys },
  };
}

test("a backup made through the worker process reads back as Buffers", async (t) => {
  const { worker, access } = setUp(t);
  await worker.initialize(access);
  const id = "ab".repeat(16);
  const { backups } = await worker.run(access, {
    clusterId: id,
    snapshot: { id, name: "nightly", takenMs: 1000, volumeCount: 1 },
    isScheduled: false,
    rateBytes: 0,
    volumes: [{ uuid: id, name: "disk", base: "", source }],
    report: () => {},
    confirm: async () => true,
    signal: new AbortController().signal,
  });
  assert.equal(backups[0]!.digest, await worker.digest(source));
  const [found] = await worker.list(access);
  const opened = await worker.open(access, found!.backup);
  assert.deepEqual(await opened.read(0, 1), [grain]);
  assert.equal(readFileSync(`/proc/${children.at(-1)!.pid}/oom_score_adj`, "utf8"), "1000\n");
});

test("backups keep project and labels, and displace only those of their schedule and project", async (t) => {
  const { worker, access } = setUp(t);
  await worker.initialize(access);
  const [id, long, short] = ["ab".repeat(16), "01".repeat(16), "02".repeat(16)];
  const made = [
    [short, "a"],
    [long, "b"],
    [undefined, "b"],
    [short, "b"],
    [short, "b"],
  ] as const;
  for (const [at, [schedule, project]] of made.entries()) {
    await worker.run(access, {
      clusterId: id,
      snapshot: { id: `${at}`.repeat(32), name: "nightly", takenMs: at, volumeCount: 1 },
      isScheduled: true,
      schedule,
      rateBytes: 0,
      volumes: [{ uuid: id, name: "disk", project, labels: { at: `${at}` }, base: "", source }],
      report: () => {},
      confirm: async () => true,
      signal: new AbortController().signal,
    });
  }
  await worker.expire(access, {
    clusterId: id,
    uuids: [id],
    keep: { daily: 1 },
    schedule: short,
    used: [],
  });
  const left = (await worker.list(access)).map(({ project, labels }) => `${project}${labels?.at}`);
  assert.deepEqual(left, ["b4", "b2", "b1", "a0"]);
});

test("a StoreError keeps its fault code when it crosses the process boundary", async (t) => {
  const { worker } = setUp(t);
  const read = () => Promise.reject(new StoreError("denied", "no entry"));
  await assert.rejects(worker.digest({ ...source, read }), (error) => {
    assert.ok(error instanceof StoreError);
    assert.deepEqual([error.fault, error.message], ["denied", "no entry"]);
    return true;
  });
});

test("if the worker process dies, its calls fail and the next call restarts it", async (t) => {
  const { worker } = setUp(t);
  const read = () => new Promise<never>(() => children.at(-1)!.kill("SIGKILL"));
  await assert.rejects(worker.digest({ ...source, read }), /has exited: SIGKILL/);
  assert.match(await worker.digest(source), /^[0-9a-f]{64}$/);
});

test("closing the worker rejects the calls in flight and all later ones", async (t) => {
  const { worker } = setUp(t);
  const read = () => new Promise<never>(() => worker.close());
  await assert.rejects(worker.digest({ ...source, read }), /was stopped/);
  await assert.rejects(worker.digest(source), /is stopping/);
});

test("a process that is silent is reported, and later killed, so that a retry gets a new one", async (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  const { worker, access } = setUp(t);
  await worker.initialize(access);
  children.at(-1)!.kill("SIGSTOP");
  const stuck = worker.list(access);
  let nowMs = performance.now();
  t.mock.method(performance, "now", () => nowMs);
  const pass = (forMs: number) => {
    nowMs += forMs;
    t.mock.timers.tick(aliveEveryMs);
  };
  pass(55_000);
  assert.match(worker.troubles.of(access, "hang"), /gets no processor time/);
  pass(5 * 60_000);
  await assert.rejects(stuck, /is stuck/);
  assert.deepEqual(await worker.list(access), []);
  assert.equal(worker.troubles.of(access, "hang"), "");
});

test("a repository whose process stands still does not hold up another", async (t) => {
  const { worker, access } = setUp(t);
  await worker.initialize(access);
  children.at(-1)!.kill("SIGSTOP");
  const stuck = worker.list(access);
  const other = { ...access, address: mkdtempSync(`${access.address}-`) };
  await worker.initialize(other);
  assert.deepEqual(await worker.list(other), []);
  await worker.close();
  await assert.rejects(stuck, /was stopped/);
});
