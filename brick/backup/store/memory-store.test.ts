import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { FakeTime } from "../../platform/testing/fake-time.ts";
import { clockOf } from "./testing/fake-clock.ts";
import { MemoryStore } from "./testing/memory-store.ts";
import { examineStore, rejectsWith } from "./testing/store-suite.ts";

interface Scene {
  readonly time: FakeTime;
  readonly store: MemoryStore;
}

function makeScene(): Scene {
  const time = new FakeTime();
  return { time, store: new MemoryStore(clockOf(time)) };
}

examineStore("memory", { locks: "refuses" }, async () => {
  const { time, store } = makeScene();
  return {
    store,
    nowMs: () => time.nowMs,
    sleep: (forMs) => time.run(forMs),
    close: async () => {},
  };
});

describe("the faults of the store in memory", () => {
  const some = [Buffer.from("some")];

  test("an injected failure either prevents the change or drops only its reply", async () => {
    const { store } = makeScene();
    store.faults.failChance = 1;
    await rejectsWith("unreachable", () => store.put("a", some));
    assert.equal(store.objects.size, 0);
    store.faults.failChance = 0;
    store.faults.lostAnswerChance = 1;
    await rejectsWith("unreachable", () => store.put("a", some));
    assert.equal(store.objects.size, 1);
    await rejectsWith("unreachable", () => store.remove(["a"]));
    assert.equal(store.objects.size, 0);
  });

  test("a full store refuses puts until an object is removed", async () => {
    const { store } = makeScene();
    store.faults.capacityBytes = 10;
    await store.put("a", some);
    await store.put("b", some);
    await rejectsWith("full", () => store.put("c", some));
    // Replacing an object needs space only for its growth.
    await store.put("b", [Buffer.from("longer")]);
    await store.remove(["a"]);
    await store.put("c", some);
  });

  test("a call waits for the injected delay, and fails if the store goes down meanwhile", async () => {
    const { time, store } = makeScene();
    store.faults.delayMs = 500;
    const fromMs = time.nowMs;
    await time.until(store.put("a", some));
    assert.equal(time.nowMs, fromMs + 500);
    const call = store.get("a");
    store.faults.isAway = true;
    await rejectsWith("unreachable", () => time.until(call));
  });
});
