import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../platform/prng.ts";
import { FakeTime } from "../../platform/testing/fake-time.ts";
import { StoreError, type StoreVersions } from "./backup-store.ts";
import { testStore } from "./test-store.ts";
import { clockOf } from "./testing/fake-clock.ts";
import { MemoryServers } from "./testing/memory-servers.ts";
import { MemoryStore } from "./testing/memory-store.ts";

async function tryStore(prepare: (store: MemoryStore) => void) {
  const time = new FakeTime();
  const clock = clockOf(time);
  const store = new MemoryStore(clock);
  prepare(store);
  const prng = new Prng(1);
  const random = (bytes: number) => prng.fill(Buffer.alloc(bytes));
  const checks = await time.until(testStore(store, clock, random));
  return { checks, store, failed: checks.filter(({ ok }) => !ok) };
}

test("a working store passes all checks, and no test object is left behind", async () => {
  const { checks, failed, store } = await tryStore(() => {});
  assert.equal(checks.length, 7);
  assert.deepEqual(failed, []);
  assert.equal(store.objects.size, 0);
});

test("a store without locks passes, with a note that backups cannot be locked", async () => {
  const { checks, failed, store } = await tryStore(({ faults }) => {
    faults.canLock = false;
  });
  assert.deepEqual(failed, []);
  assert.match(checks[5]!.result, /backups cannot be locked here/);
  assert.equal(store.objects.size, 0);
});

test("a lock fails the check if the credentials cannot read versions", async () => {
  const { failed, store } = await tryStore((store) => {
    Object.assign(store, { versions: { readersOf: async () => [], usageOf: async () => null } });
  });
  assert.match(failed[0]!.result, /versions of a locked object .*check the credentials/);
  assert.equal(store.objects.size, 0);
});

test("a versioned store fails the check if the credentials cannot read versions", async () => {
  const { failed } = await tryStore((store) => {
    store.faults.canLock = false;
    const usageOf = async () => ({ sizeBytes: 1, isLocked: false });
    Object.assign(store, { versions: { readersOf: async () => [], usageOf } });
  });
  assert.match(failed[0]!.result, /needs GetObjectVersion/);
});

test("a store fails the check if it deletes an object along with its old version", async () => {
  const { failed } = await tryStore((store) => {
    const versions: Omit<StoreVersions, "list"> = {
      readersOf: async () => [async () => ({ bytes: Buffer.alloc(1), sizeBytes: 1 })],
      usageOf: async () => ({ sizeBytes: 1, isLocked: false }),
      removeReplaced: (name) => store.remove([name]),
    };
    Object.assign(store, { versions });
  });
  assert.match(failed[0]!.result, /is not there: do not trust it/);
});

test("a store that cannot be written to fails once, with advice", async () => {
  const { checks } = await tryStore(({ faults }) => {
    faults.capacityBytes = 1000;
  });
  assert.deepEqual(checks, [
    {
      what: "write 4 MiB",
      ok: false,
      result: "the store in memory is full; free space or raise the quota",
    },
  ]);
});

test("a store that ignores locks or returns wrong bytes fails the checks", async () => {
  const pretending = await tryStore((store) => {
    store.lock = async () => {};
  });
  assert.deepEqual(
    pretending.failed.map(({ what }) => what),
    ["lock an object"],
  );
  const damaging = await tryStore((store) => {
    const put = store.put.bind(store);
    store.put = (name, parts) => put(name, [...parts, Buffer.from("!")]);
  });
  assert.deepEqual(
    damaging.failed.map(({ what }) => what),
    ["read it back", "list it", "replace it"],
  );
});

test("a store that keeps a locked object is not said to have deleted it", async () => {
  const { failed } = await tryStore((store) => {
    const remove = store.remove.bind(store);
    store.remove = (names) =>
      remove(names).catch(() => Promise.reject(new StoreError("wrong", "an unknown refusal")));
  });
  assert.match(failed[0]!.result, /^an unknown refusal/);
});

test("every backup server is probed, even one that recently failed to answer", async () => {
  const { servers, store, time, clock } = new MemoryServers({ dataCount: 4, parityCount: 4 });
  const prng = new Prng(1);
  const random = (bytes: number) => prng.fill(Buffer.alloc(bytes));
  const failed = async () => {
    const checks = await time.until(testStore(store, clock, random));
    return checks.filter(({ ok }) => !ok).map(({ what }) => what);
  };
  servers[2]!.faults.isAway = true;
  assert.deepEqual(await failed(), ["reach backup server 3"]);
  servers[2]!.faults.isAway = false;
  assert.deepEqual(await failed(), []);
});
