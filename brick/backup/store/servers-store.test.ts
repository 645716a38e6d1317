import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Prng } from "../../platform/prng.ts";
import { accessTokenText, parseServerGroup } from "./access-token.ts";
import { DamagedObjectError } from "./backup-store.ts";
import { requireCode, usualCode } from "./server-placement.ts";
import { MemoryServers } from "./testing/memory-servers.ts";
import { examineStore, namesIn, rejectsWith } from "./testing/store-suite.ts";

const dayMs = 24 * 3_600_000;
const wide = { dataCount: 8, parityCount: 8 };
const prng = new Prng(9);
const randomObject = () => prng.fill(Buffer.alloc(prng.between(1, 50_000)));

for (const code of [wide, { dataCount: 1, parityCount: 3 }, { dataCount: 1, parityCount: 0 }]) {
  const name = `backup servers, ${code.dataCount}+${code.parityCount}`;
  examineStore(name, { locks: "refuses" }, async () => {
    const { store, time } = new MemoryServers(code);
    const sleep = (forMs: number) => time.run(forMs);
    return { store, nowMs: () => time.nowMs, sleep, close: async () => {} };
  });
}

describe("a repository in 16 backup servers", () => {
  test("reads succeed with any 8 of 16 servers down, and fail as unreachable with 9 down", async () => {
    const servers = new MemoryServers(wide);
    const object = randomObject();
    await servers.store.put("a", [object]);
    for (let round = 0; round < 20; round += 1) {
      const order = servers.servers.toSorted(() => prng.unit() - 0.5);
      await servers.setAway(order.slice(0, 8));
      const found = await servers.time.until(servers.store.get("a"));
      assert.ok(found?.bytes.equals(object));
      const [from, to] = [prng.between(0, object.length - 1), prng.between(1, object.length)];
      const range = { fromBytes: Math.min(from, to), lengthBytes: Math.abs(to - from) + 1 };
      const part = await servers.time.until(servers.store.get("a", range));
      const wanted = object.subarray(range.fromBytes, range.fromBytes + range.lengthBytes);
      assert.ok(part?.bytes.equals(wanted));
      await servers.setAway(order.slice(0, 9));
      await rejectsWith("unreachable", () => servers.time.until(servers.store.get("a")));
      await servers.setAway([]);
    }
  });

  test("a put needs 12 of 16 servers, and a listing fails rather than omit objects", async () => {
    const servers = new MemoryServers(wide);
    await servers.setAway(servers.servers.slice(0, 4));
    await servers.store.put("a", [randomObject()]);
    await servers.setAway(servers.servers.slice(0, 5));
    await rejectsWith("unreachable", () => servers.store.put("b", [randomObject()]));
    // Only 4 servers answer, and they may be the ones that missed the put.
    await servers.setAway(servers.servers.slice(4));
    await rejectsWith("unreachable", () => namesIn(servers.store, ""));
    await servers.setAway(servers.servers.slice(5));
    assert.deepEqual(await namesIn(servers.store, ""), ["a"]);
  });

  test("daily maintenance applies the puts and deletions that a server missed while down", async () => {
    const servers = new MemoryServers(wide);
    const object = randomObject();
    await servers.store.put("deleted", [randomObject()]);
    await servers.sleep(1000);
    await servers.setAway(servers.servers.slice(0, 3));
    await servers.store.put("new", [object]);
    await servers.store.remove(["deleted"]);
    await servers.setAway([]);
    assert.equal(servers.holdersOf("new"), 13);
    assert.equal(servers.holdersOf("deleted"), 3);
    assert.equal(await servers.store.get("deleted"), null);
    assert.deepEqual(await namesIn(servers.store, ""), ["new"]);
    // Upkeep skips recent objects, whose puts may still be in flight.
    await servers.store.tend();
    assert.equal(servers.holdersOf("new"), 13);
    await servers.sleep(2 * dayMs);
    await servers.store.tend();
    assert.equal(servers.holdersOf("new"), 16);
    assert.equal(servers.holdersOf("deleted"), 0);
    await servers.setAway(servers.servers.slice(3, 11));
    assert.ok((await servers.time.until(servers.store.get("new")))?.bytes.equals(object));
  });

  test("daily maintenance repairs an object if two servers hold the same fragment", async () => {
    const servers = new MemoryServers({ dataCount: 2, parityCount: 2 });
    const object = randomObject();
    await servers.store.put("a", [object]);
    servers.servers[1]!.objects.set("a", servers.servers[0]!.objects.get("a")!);
    await servers.sleep(2 * dayMs);
    await servers.store.tend();
    await servers.setAway(servers.servers.slice(2));
    assert.ok((await servers.time.until(servers.store.get("a")))?.bytes.equals(object));
  });

  test("reads bypass damaged fragments, and the daily scrub finds and rebuilds them", async () => {
    const servers = new MemoryServers(wide);
    const object = prng.fill(Buffer.alloc(9000));
    await servers.store.put("a", [object]);
    await servers.sleep(2 * dayMs);
    const damaged = servers.servers.slice(0, 7).map(({ objects }) => objects.get("a")!);
    const before = damaged.map(({ bytes }) => Buffer.from(bytes));
    for (const { bytes } of damaged) bytes.fill(7, 64);
    assert.ok((await servers.store.get("a"))?.bytes.equals(object));
    const other = servers.open();
    const ranges = [0, 1200, 2400, 3600, 4800, 6000, 7200, 8400];
    const expectRanges = async () => {
      for (const fromBytes of ranges) {
        const found = await servers.time.until(other.get("a", { fromBytes, lengthBytes: 100 }));
        assert.ok(found?.bytes.equals(object.subarray(fromBytes, fromBytes + 100)));
      }
    };
    // These reads make the second client cache which server has which fragment.
    for (const [index, { bytes }] of damaged.entries()) before[index]!.copy(bytes);
    await expectRanges();
    for (const { bytes } of damaged) bytes.fill(7, 64);
    await servers.store.tend();
    await expectRanges();
    // Seven of the 8 servers that stay up hold rebuilt fragments.
    await servers.setAway(servers.servers.slice(8));
    assert.ok((await servers.time.until(servers.store.get("a")))?.bytes.equals(object));
  });

  test("after an interrupted replacement, an object is either the old or the new one", async () => {
    for (let seed = 1; seed <= 40; seed += 1) {
      const servers = new MemoryServers(wide, 16, seed);
      const [old, next] = [randomObject(), randomObject()];
      await servers.store.put("a", [old]);
      await servers.sleep(1000);
      for (const server of servers.servers) server.faults.failChance = prng.unit();
      await servers.store.put("a", [next]).catch(() => {});
      for (const server of servers.servers) server.faults.failChance = 0;
      await servers.sleep(2 * dayMs);
      const found = (await servers.time.until(servers.store.get("a")))!.bytes;
      assert.ok(found.equals(old) || found.equals(next), `seed ${seed}`);
      await servers.time.until(servers.store.tend());
      // After upkeep, every set of servers returns the same version.
      await servers.setAway(servers.servers.slice(0, 8));
      const first = await servers.time.until(servers.store.get("a"));
      await servers.setAway(servers.servers.slice(8));
      const second = await servers.time.until(servers.store.get("a"));
      assert.ok(first!.bytes.equals(second!.bytes), `seed ${seed}`);
    }
  });

  test("an object lost during replacement reads as damaged, and can be stored again", async () => {
    const servers = new MemoryServers(wide);
    const order = servers.store
      .serversOf("a")
      .map((link) => servers.servers[servers.store.links.indexOf(link)]!);
    await servers.setAway(order.slice(0, 4));
    await servers.store.put("a", [randomObject()]);
    // The overwrite reaches only 6 of the 12 backup servers that hold the old object.
    await servers.setAway([...order.slice(0, 4), ...order.slice(10)]);
    await assert.rejects(servers.store.put("a", [randomObject()]));
    for (const away of [[], order.slice(0, 3)]) {
      await servers.setAway(away);
      await assert.rejects(servers.time.until(servers.store.get("a")), DamagedObjectError);
    }
    const object = randomObject();
    await servers.store.put("a", [object]);
    assert.ok((await servers.time.until(servers.store.get("a")))?.bytes.equals(object));
  });

  test("with a 1+3 code, a server that missed a change does not resurrect the old object", async () => {
    const servers = new MemoryServers({ dataCount: 1, parityCount: 3 });
    await servers.store.put("a", [Buffer.from("old")]);
    await servers.setAway(servers.servers.slice(0, 1));
    // The writer's clock is slow, so the new version looks older.
    servers.clock.wallMs = () => 0;
    await servers.store.put("a", [Buffer.from("new")]);
    await servers.setAway([]);
    for (const server of servers.servers.slice(1)) server.faults.delayMs = 100;
    assert.equal((await servers.time.until(servers.store.get("a")))?.bytes.toString(), "new");
  });

  test("a range read returns the new data after another client replaced the object", async () => {
    const servers = new MemoryServers(wide);
    const [old, next] = [Buffer.alloc(9000, "old."), Buffer.alloc(30_000, "new.")];
    const range = { fromBytes: 4000, lengthBytes: 4 };
    await servers.store.put("a", [old]);
    assert.equal((await servers.store.get("a", range))?.bytes.toString(), "old.");
    await servers.sleep(1000);
    await servers.open().put("a", [next]);
    const found = await servers.time.until(servers.store.get("a", range));
    assert.deepEqual([found?.bytes.toString(), found?.sizeBytes], ["new.", 30_000]);
  });

  test("a slow backup server does not hold up a read", async () => {
    const servers = new MemoryServers(wide);
    const object = randomObject();
    await servers.store.put("a", [object]);
    for (const server of servers.servers.slice(0, 4)) server.faults.delayMs = 60_000;
    const fromMs = servers.time.nowMs;
    assert.ok((await servers.time.until(servers.store.get("a")))?.bytes.equals(object));
    assert.ok(servers.time.nowMs - fromMs < 10_000);
  });
});

describe("backup servers that are added", () => {
  const code = { dataCount: 2, parityCount: 2 };
  const names = Array.from({ length: 20 }, (_, index) => `backups/${index}`);
  const object = Buffer.from("moves later");

  /** Sets up 8 backup servers, with all objects still on the first 4, as after adding servers. */
  async function addServers(): Promise<MemoryServers> {
    const servers = new MemoryServers(code, 8);
    const before = servers.open(4);
    for (const name of names) await before.put(name, [object]);
    return servers;
  }

  test("objects that have not moved to new servers yet are read from the old ones", async () => {
    const servers = await addServers();
    for (const away of [[], servers.servers.slice(0, 2)]) {
      await servers.setAway(away);
      for (const name of names) {
        const whole = await servers.time.until(servers.store.get(name));
        const part = await servers.time.until(servers.open().get(name, { lastBytes: 5 }));
        assert.deepEqual([whole?.bytes.toString(), part?.bytes.toString()], [`${object}`, "later"]);
      }
    }
    assert.equal(await servers.time.until(servers.store.get("backups/missing")), null);
    // Now three of each object's four servers are down.
    await servers.setAway(servers.servers.slice(0, 3));
    for (const name of names) {
      await rejectsWith("unreachable", () => servers.time.until(servers.store.get(name)));
    }
  });

  test("an object not yet rebalanced is listed even if only one fragment is reachable", async () => {
    const servers = new MemoryServers(code, 8);
    await servers.setAway(servers.servers.slice(3, 4));
    const before = servers.open(4);
    for (const name of names) await before.put(name, [object]);
    await servers.setAway(servers.servers.slice(1, 3));
    assert.deepEqual(await namesIn(servers.store, ""), names.toSorted());
  });

  test("a cluster with only some of the servers is refused until the stored server set expires", async () => {
    const servers = await addServers();
    const before = servers.open(4);
    await before.tend();
    await servers.store.tend();
    await rejectsWith("wrong", () => before.tend());
    await servers.store.tend();
    await servers.sleep(2 * dayMs);
    await rejectsWith("wrong", () => before.tend());
    await servers.sleep(2 * dayMs);
    await before.tend();
    assert.deepEqual(await namesIn(servers.store, "rooms/"), []);
  });

  test("daily maintenance rebalances existing objects onto newly added servers", async () => {
    const servers = await addServers();
    await servers.sleep(2 * dayMs);
    await servers.store.tend();
    for (const name of names) {
      const own = servers.store.serversOf(name).map(({ name: server }) => server);
      const holders = servers.servers.flatMap(({ objects }, index) =>
        objects.has(name) ? [`backup server ${index + 1}`] : [],
      );
      assert.deepEqual(holders, own.sort());
    }
  });

  test("an object deleted before it has moved to new servers stays deleted", async () => {
    const servers = await addServers();
    await servers.store.remove(names.slice(1));
    assert.deepEqual(await namesIn(servers.store, ""), names.slice(0, 1));
    await servers.setAway(servers.servers.slice(0, 2));
    await rejectsWith("unreachable", () => servers.store.remove(names));
  });

  test("a listing fails if an object could be stored entirely on unreachable servers", async () => {
    const servers = new MemoryServers({ dataCount: 1, parityCount: 1 }, 8);
    await servers.store.put("backups/1", [object]);
    const holders = servers.servers.filter(({ objects }) => objects.size > 0);
    await servers.setAway(holders.slice(1));
    assert.deepEqual(await namesIn(servers.store, ""), ["backups/1"]);
    await servers.setAway(holders);
    await rejectsWith("unreachable", () => namesIn(servers.store, ""));
  });
});

describe("backup servers and codes", () => {
  test("the default erasure code tolerates the loss of half of the servers", () => {
    const codes = [1, 2, 3, 4, 15, 16, 40].map((count) => {
      const code = usualCode(count);
      requireCode(code, count);
      return `${code.dataCount}+${code.parityCount}`;
    });
    assert.deepEqual(codes, ["1+0", "1+1", "1+2", "2+2", "7+8", "8+8", "8+8"]);
    assert.throws(() => requireCode(wide, 12), /8\+8 does not fit 12 backup servers: use 6\+6/);
    assert.throws(() => requireCode({ dataCount: 3, parityCount: 1 }, 4), /use 2\+2/);
  });

  test("reading an object stored with another erasure code fails and names that code", async () => {
    const servers = new MemoryServers({ dataCount: 2, parityCount: 2 }, 16);
    await servers.store.put("a", [randomObject()]);
    const other = new MemoryServers(wide);
    for (const [index, server] of servers.servers.entries()) {
      for (const [name, object] of server.objects) other.servers[index]!.objects.set(name, object);
    }
    await assert.rejects(() => other.store.get("a"), /add the line `code 2\+2`/);
  });

  test("access tokens round-trip, and errors identify a bad line without showing its secret", () => {
    const server = {
      name: "lab2",
      address: "lab2.example.org:3290",
      accessKeyId: "0123456789abcdef0123",
      secretAccessKey: "aa".repeat(20),
      sizeBytes: 500 * 2 ** 30,
      fingerprint: "bb".repeat(32),
    };
    const line = accessTokenText(server);
    const other = line.replace("0123", "4567");
    const text = `# offsite\ncode 1+1\n\n${line}\n  ${other}\n`;
    const group = parseServerGroup(text);
    assert.deepEqual(group.code, { dataCount: 1, parityCount: 1 });
    assert.deepEqual(group.servers[0], server);
    assert.equal(group.servers.length, 2);
    const moved = line.replace("lab2.example.org", "lab3.example.org");
    assert.throws(
      () => parseServerGroup(`${text}${moved}`),
      /^StoreError: line 6 .* backup server lab2 again/,
    );
    assert.throws(
      () => parseServerGroup(`${line}\n${line.slice(0, -1)}`),
      (error: Error) => /^line 2 of/.test(error.message) && !error.message.includes("aaaa"),
    );
  });
});

test("a server that forges or swaps fragments counts as missing, and is named", async () => {
  const group = new MemoryServers({ dataCount: 2, parityCount: 2 });
  const [a, b] = [Buffer.alloc(1000, 1), Buffer.alloc(1000, 2)];
  await group.store.put("a", [a]);
  await group.store.put("b", [b]);
  await group.sleep(1000);
  const { objects } = group.servers[0]!;
  const sound = objects.get("a")!.bytes;
  const otherCode = Buffer.from(sound).fill(3, 6, 7);
  const otherMember = Buffer.concat([
    sound.subarray(0, 64),
    objects
      .get("b")!
      .bytes.subarray(64)
      .map((byte) => ~byte),
  ]);
  for (const bytes of [objects.get("b")!.bytes, otherCode, otherMember]) {
    objects.get("a")!.bytes = bytes;
    const store = group.open();
    // With the second server down, the first is asked whichever two are tried first.
    group.servers[1]!.faults.isAway = true;
    assert.ok((await group.time.until(store.get("a")))!.bytes.equals(a));
    const named = store.links.filter((link) => link.takeDamage() !== "").map(({ name }) => name);
    assert.deepEqual(named, ["backup server 1"]);
  }
});
