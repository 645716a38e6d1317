import assert from "node:assert/strict";
import { test } from "node:test";
import { pauseFor } from "../../platform/pause.ts";
import { DamagedObjectError } from "./backup-store.ts";
import { fragmentHeaderBytes } from "./fragment.ts";
import { MemoryServers } from "./testing/memory-servers.ts";
import { namesIn } from "./testing/store-suite.ts";

/** Backup servers misbehave, mostly in ways that no MAC reveals. */

const code = { dataCount: 2, parityCount: 2 };
const object = Buffer.alloc(1000, "some data");
const names = Array.from({ length: 40 }, (_, at) => `blocks/${100 + at}`);

test("a server that never answers ties up only a few calls, and their memory", async () => {
  const { store, servers, time } = new MemoryServers(code);
  let openCount = 0;
  const never = () => {
    openCount += 1;
    return new Promise<never>(() => {});
  };
  Object.assign(servers[0]!, { put: never, get: never, lock: never, remove: never });
  for (const name of names) {
    await store.put(name, [object]);
    assert.deepEqual((await time.until(store.get(name)))?.bytes, object);
    await store.lock(name, 1);
    await store.remove([name]);
  }
  assert.ok(openCount <= 8, `${openCount} calls are open`);
});

test("calls wait for their turn at a busy server, if they need it", async () => {
  const group = new MemoryServers({ dataCount: 1, parityCount: 1 });
  group.servers[0]!.faults.delayMs = 100;
  await group.time.until(Promise.all(names.map((name) => group.store.put(name, [object]))));
  assert.ok(names.every((name) => group.holdersOf(name) === 2));
});

test("a server that drags out its listing counts as down", async () => {
  const { store, servers, time, clock } = new MemoryServers(code);
  for (const name of names) await store.put(name, [object]);
  const listHeads = servers[0]!.listHeads.bind(servers[0]);
  servers[0]!.listHeads = async function* (...asked) {
    for await (const found of listHeads(...asked)) {
      await pauseFor(clock, 25_000);
      yield found;
    }
  };
  assert.deepEqual(await time.until(namesIn(store, ""), 120_000), names);
});

test("a server that drags out its ranges is read around", async () => {
  const { store, servers, time, clock } = new MemoryServers(code);
  for (const name of names) await store.put(name, [object]);
  const getWithHead = servers[0]!.getWithHead.bind(servers[0]);
  servers[0]!.getWithHead = (...asked) => pauseFor(clock, 50_000).then(() => getWithHead(...asked));
  const fromMs = time.nowMs;
  for (const name of names) {
    assert.deepEqual((await time.until(store.get(name, { lastBytes: 1000 })))!.bytes, object);
  }
  assert.ok(time.nowMs - fromMs < 20_000, `it took ${time.nowMs - fromMs} ms`);
});

test("a server that falsifies only ranges is named when the whole object is read", async () => {
  let lieCount = 0;
  for (const liar of [0, 1, 2, 3]) {
    const { store, servers } = new MemoryServers(code);
    await store.put("a", [object]);
    const getWithHead = servers[liar]!.getWithHead.bind(servers[liar]);
    servers[liar]!.getWithHead = async (...asked) => {
      const found = (await getWithHead(...asked))!;
      return { ...found, bytes: found.bytes.fill(0) };
    };
    // With the first data fragment's server down, a parity fragment is read as well.
    const down = store.links.indexOf(store.serversOf("a")[0]!);
    servers[down]!.faults.isAway = down !== liar;
    const hasLied = !(await store.get("a", { lastBytes: 1000 }))!.bytes.equals(object);
    assert.deepEqual((await store.get("a"))!.bytes, object);
    assert.deepEqual(
      store.links.flatMap((link, at) => (link.takeDamage() === "" ? [] : [at])),
      hasLied ? [liar] : [],
    );
    lieCount += Number(hasLied);
  }
  assert.ok(lieCount >= 3, `${lieCount} servers were asked`);
});

test("too many corrupt fragments are damage, unless a down server may help", async () => {
  for (const [spoil, range] of [
    [(bytes: Buffer) => bytes.fill(7, fragmentHeaderBytes), undefined],
    [(bytes: Buffer) => bytes.fill(7), { lastBytes: 1000 }],
    [(bytes: Buffer) => bytes.subarray(0, fragmentHeaderBytes + 1), { lastBytes: 1000 }],
  ] as const) {
    const group = new MemoryServers(code);
    await group.store.put("a", [object]);
    await group.setAway(group.servers.slice(3));
    for (const { objects } of group.servers.slice(1)) {
      objects.get("a")!.bytes = spoil(objects.get("a")!.bytes);
    }
    const read = () => group.time.until(group.store.get("a", range));
    await assert.rejects(read(), { fault: "unreachable" });
    await group.setAway([]);
    await assert.rejects(read(), DamagedObjectError);
  }
});
