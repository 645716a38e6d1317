import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Prng } from "../../host/prng.ts";
import { DamagedObjectError } from "./backup-store.ts";
import { invitationText, parseRoomGroup } from "./access-token.ts";
import { requireCode, usualCode } from "./server-placement.ts";
import { MemoryRooms } from "./testing/memory-servers.ts";
import { examineStore, namesIn, rejectsWith } from "./testing/store-suite.ts";

const dayMs = 24 * 3_600_000;
const wide = { dataCount: 8, parityCount: 8 };
const prng = new Prng(9);
const randomObject = () => prng.fill(Buffer.alloc(prng.between(1, 50_000)));

for (const code of [wide, { dataCount: 1, parityCount: 3 }, { dataCount: 1, parityCount: 0 }]) {
  const name = `rooms, ${code.dataCount}+${code.parityCount}`;
  examineStore(name, { locks: "refuses" }, async () => {
    const { store, time } = new MemoryRooms(code);
    const sleep = (forMs: number) => time.run(forMs);
    return { store, nowMs: () => time.nowMs, sleep, close: async () => {} };
  });
}

describe("a repository in 16 rooms", () => {
  test("reads with any 8 rooms away, and says so when 9 are", async () => {
    const rooms = new MemoryRooms(wide);
    const object = randomObject();
    await rooms.store.put("a", [object]);
    for (let round = 0; round < 20; round += 1) {
      const order = rooms.rooms.toSorted(() => prng.unit() - 0.5);
      await rooms.setAway(order.slice(0, 8));
      const found = await rooms.time.until(rooms.store.get("a"));
      assert.ok(found?.bytes.equals(object));
      const [from, to] = [prng.between(0, object.length - 1), prng.between(1, object.length)];
      const range = { fromBytes: Math.min(from, to), lengthBytes: Math.abs(to - from) + 1 };
      const part = await rooms.time.until(rooms.store.get("a", range));
      const wanted = object.subarray(range.fromBytes, range.fromBytes + range.lengthBytes);
      assert.ok(part?.bytes.equals(wanted));
      await rooms.setAway(order.slice(0, 9));
      await rejectsWith("unreachable", () => rooms.time.until(rooms.store.get("a")));
      await rooms.setAway([]);
    }
  });

  test("a change needs 12 rooms, and a list is never short of objects", async () => {
    const rooms = new MemoryRooms(wide);
    await rooms.setAway(rooms.rooms.slice(0, 4));
    await rooms.store.put("a", [randomObject()]);
    await rooms.setAway(rooms.rooms.slice(0, 5));
    await rejectsWith("unreachable", () => rooms.store.put("b", [randomObject()]));
    // Only 4 rooms answer, and they may be those that never got it.
    await rooms.setAway(rooms.rooms.slice(4));
    await rejectsWith("unreachable", () => namesIn(rooms.store, ""));
    await rooms.setAway(rooms.rooms.slice(5));
    assert.deepEqual(await namesIn(rooms.store, ""), ["a"]);
  });

  test("a room that was away gets what it missed, and loses what was deleted", async () => {
    const rooms = new MemoryRooms(wide);
    const object = randomObject();
    await rooms.store.put("deleted", [randomObject()]);
    await rooms.sleep(1000);
    await rooms.setAway(rooms.rooms.slice(0, 3));
    await rooms.store.put("new", [object]);
    await rooms.store.remove(["deleted"]);
    await rooms.setAway([]);
    assert.equal(rooms.holdersOf("new"), 13);
    assert.equal(rooms.holdersOf("deleted"), 3);
    assert.equal(await rooms.store.get("deleted"), null);
    assert.deepEqual(await namesIn(rooms.store, ""), ["new"]);
    // What is young may still be on its way.
    await rooms.store.tend();
    assert.equal(rooms.holdersOf("new"), 13);
    await rooms.sleep(2 * dayMs);
    await rooms.store.tend();
    assert.equal(rooms.holdersOf("new"), 16);
    assert.equal(rooms.holdersOf("deleted"), 0);
    await rooms.setAway(rooms.rooms.slice(3, 11));
    assert.ok((await rooms.time.until(rooms.store.get("new")))?.bytes.equals(object));
  });

  test("two rooms with the same member get different ones again", async () => {
    const rooms = new MemoryRooms({ dataCount: 2, parityCount: 2 });
    const object = randomObject();
    await rooms.store.put("a", [object]);
    rooms.rooms[1]!.objects.set("a", rooms.rooms[0]!.objects.get("a")!);
    await rooms.sleep(2 * dayMs);
    await rooms.store.tend();
    await rooms.setAway(rooms.rooms.slice(2));
    assert.ok((await rooms.time.until(rooms.store.get("a")))?.bytes.equals(object));
  });

  test("damaged fragments are passed over, found by the sample, and made anew", async () => {
    const rooms = new MemoryRooms(wide);
    const object = prng.fill(Buffer.alloc(9000));
    await rooms.store.put("a", [object]);
    await rooms.sleep(2 * dayMs);
    const damaged = rooms.rooms.slice(0, 7).map(({ objects }) => objects.get("a")!);
    const before = damaged.map(({ bytes }) => Buffer.from(bytes));
    for (const { bytes } of damaged) bytes.fill(7, 64);
    assert.ok((await rooms.store.get("a"))?.bytes.equals(object));
    const other = rooms.open();
    const ranges = [0, 1200, 2400, 3600, 4800, 6000, 7200, 8400];
    const expectRanges = async () => {
      for (const fromBytes of ranges) {
        const found = await rooms.time.until(other.get("a", { fromBytes, lengthBytes: 100 }));
        assert.ok(found?.bytes.equals(object.subarray(fromBytes, fromBytes + 100)));
      }
    };
    // Now the other machine remembers which room has which fragment.
    for (const [index, { bytes }] of damaged.entries()) before[index]!.copy(bytes);
    await expectRanges();
    for (const { bytes } of damaged) bytes.fill(7, 64);
    await rooms.store.tend();
    await expectRanges();
    // Only one of the rooms that are left was not damaged.
    await rooms.setAway(rooms.rooms.slice(8));
    assert.ok((await rooms.time.until(rooms.store.get("a")))?.bytes.equals(object));
  });

  test("an object that was being replaced is the old one or the new one", async () => {
    for (let seed = 1; seed <= 40; seed += 1) {
      const rooms = new MemoryRooms(wide, 16, seed);
      const [old, next] = [randomObject(), randomObject()];
      await rooms.store.put("a", [old]);
      await rooms.sleep(1000);
      for (const room of rooms.rooms) room.faults.failChance = prng.unit();
      await rooms.store.put("a", [next]).catch(() => {});
      for (const room of rooms.rooms) room.faults.failChance = 0;
      await rooms.sleep(2 * dayMs);
      const found = (await rooms.time.until(rooms.store.get("a")))!.bytes;
      assert.ok(found.equals(old) || found.equals(next), `seed ${seed}`);
      await rooms.time.until(rooms.store.tend());
      // From now on it is the same, whichever rooms answer.
      await rooms.setAway(rooms.rooms.slice(0, 8));
      const first = await rooms.time.until(rooms.store.get("a"));
      await rooms.setAway(rooms.rooms.slice(8));
      const second = await rooms.time.until(rooms.store.get("a"));
      assert.ok(first!.bytes.equals(second!.bytes), `seed ${seed}`);
    }
  });

  test("an object that was lost while it was replaced is damaged, and can be stored again", async () => {
    const rooms = new MemoryRooms(wide);
    const order = rooms.store
      .roomsOf("a")
      .map((link) => rooms.rooms[rooms.store.links.indexOf(link)]!);
    await rooms.setAway(order.slice(0, 4));
    await rooms.store.put("a", [randomObject()]);
    // The replacement reaches 6 of the 12 rooms that have it.
    await rooms.setAway([...order.slice(0, 4), ...order.slice(10)]);
    await assert.rejects(rooms.store.put("a", [randomObject()]));
    for (const away of [[], order.slice(0, 3)]) {
      await rooms.setAway(away);
      await assert.rejects(rooms.time.until(rooms.store.get("a")), DamagedObjectError);
    }
    const object = randomObject();
    await rooms.store.put("a", [object]);
    assert.ok((await rooms.time.until(rooms.store.get("a")))?.bytes.equals(object));
  });

  test("with 1+3, a room that missed a change does not bring back the old object", async () => {
    const rooms = new MemoryRooms({ dataCount: 1, parityCount: 3 });
    await rooms.store.put("a", [Buffer.from("old")]);
    await rooms.setAway(rooms.rooms.slice(0, 1));
    // By a machine whose clock is behind.
    rooms.clock.wallMs = () => 0;
    await rooms.store.put("a", [Buffer.from("new")]);
    await rooms.setAway([]);
    for (const room of rooms.rooms.slice(1)) room.faults.delayMs = 100;
    assert.equal((await rooms.time.until(rooms.store.get("a")))?.bytes.toString(), "new");
  });

  test("a range is that of the present object, also if another machine has replaced it", async () => {
    const rooms = new MemoryRooms(wide);
    const [old, next] = [Buffer.alloc(9000, "old."), Buffer.alloc(30_000, "new.")];
    const range = { fromBytes: 4000, lengthBytes: 4 };
    await rooms.store.put("a", [old]);
    assert.equal((await rooms.store.get("a", range))?.bytes.toString(), "old.");
    await rooms.sleep(1000);
    await rooms.open().put("a", [next]);
    const found = await rooms.time.until(rooms.store.get("a", range));
    assert.deepEqual([found?.bytes.toString(), found?.sizeBytes], ["new.", 30_000]);
  });

  test("a slow room does not hold up a read", async () => {
    const rooms = new MemoryRooms(wide);
    const object = randomObject();
    await rooms.store.put("a", [object]);
    for (const room of rooms.rooms.slice(0, 4)) room.faults.delayMs = 60_000;
    const fromMs = rooms.time.nowMs;
    assert.ok((await rooms.time.until(rooms.store.get("a")))?.bytes.equals(object));
    assert.ok(rooms.time.nowMs - fromMs < 10_000);
  });
});

describe("rooms that are added", () => {
  const code = { dataCount: 2, parityCount: 2 };
  const names = Array.from({ length: 20 }, (_, index) => `archives/${index}`);
  const object = Buffer.from("moves later");

  /** 8 rooms, of which the first 4 have all objects. */
  async function addRooms(): Promise<MemoryRooms> {
    const rooms = new MemoryRooms(code, 8);
    const before = rooms.open(4);
    for (const name of names) await before.put(name, [object]);
    return rooms;
  }

  test("what has not moved to them yet is read from the others", async () => {
    const rooms = await addRooms();
    for (const away of [[], rooms.rooms.slice(0, 2)]) {
      await rooms.setAway(away);
      for (const name of names) {
        const whole = await rooms.time.until(rooms.store.get(name));
        const part = await rooms.time.until(rooms.open().get(name, { lastBytes: 5 }));
        assert.deepEqual([whole?.bytes.toString(), part?.bytes.toString()], [`${object}`, "later"]);
      }
    }
    assert.equal(await rooms.time.until(rooms.store.get("archives/missing")), null);
    // Three of its four rooms may be away now.
    await rooms.setAway(rooms.rooms.slice(0, 3));
    for (const name of names) {
      await rejectsWith("unreachable", () => rooms.time.until(rooms.store.get(name)));
    }
  });

  test("one fragment of what has not moved is enough to list it while others are away", async () => {
    const rooms = new MemoryRooms(code, 8);
    await rooms.setAway(rooms.rooms.slice(3, 4));
    const before = rooms.open(4);
    for (const name of names) await before.put(name, [object]);
    await rooms.setAway(rooms.rooms.slice(1, 3));
    assert.deepEqual(await namesIn(rooms.store, ""), names.toSorted());
  });

  test("a cluster that lacks some may not tend, unless the others gave them up", async () => {
    const rooms = await addRooms();
    const before = rooms.open(4);
    await before.tend();
    await rooms.store.tend();
    await rejectsWith("wrong", () => before.tend());
    await rooms.store.tend();
    await rooms.sleep(2 * dayMs);
    await rejectsWith("wrong", () => before.tend());
    await rooms.sleep(2 * dayMs);
    await before.tend();
    assert.deepEqual(await namesIn(rooms.store, "rooms/"), []);
  });

  test("they get their share of what was there before", async () => {
    const rooms = await addRooms();
    await rooms.sleep(2 * dayMs);
    await rooms.store.tend();
    for (const name of names) {
      const own = rooms.store.roomsOf(name).map(({ name: room }) => room);
      const holders = rooms.rooms.flatMap(({ objects }, index) =>
        objects.has(name) ? [`room ${index + 1}`] : [],
      );
      assert.deepEqual(holders, own.sort());
    }
  });

  test("what is removed before it has moved does not come back", async () => {
    const rooms = await addRooms();
    await rooms.store.remove(names.slice(1));
    assert.deepEqual(await namesIn(rooms.store, ""), names.slice(0, 1));
    await rooms.setAway(rooms.rooms.slice(0, 2));
    await rejectsWith("unreachable", () => rooms.store.remove(names));
  });

  test("a list fails while rooms are away that may be all of an object's", async () => {
    const rooms = new MemoryRooms({ dataCount: 1, parityCount: 1 }, 8);
    await rooms.store.put("archives/1", [object]);
    const holders = rooms.rooms.filter(({ objects }) => objects.size > 0);
    await rooms.setAway(holders.slice(1));
    assert.deepEqual(await namesIn(rooms.store, ""), ["archives/1"]);
    await rooms.setAway(holders);
    await rejectsWith("unreachable", () => namesIn(rooms.store, ""));
  });
});

describe("rooms and codes", () => {
  test("the usual code lets half of the rooms be away", () => {
    const codes = [1, 2, 3, 4, 15, 16, 40].map((count) => {
      const code = usualCode(count);
      requireCode(code, count);
      return `${code.dataCount}+${code.parityCount}`;
    });
    assert.deepEqual(codes, ["1+0", "1+1", "1+2", "2+2", "7+8", "8+8", "8+8"]);
    assert.throws(() => requireCode(wide, 12), /8\+8 does not fit 12 rooms: use 6\+6/);
    assert.throws(() => requireCode({ dataCount: 3, parityCount: 1 }, 4), /use 2\+2/);
  });

  test("an object that was stored with another code is refused by name", async () => {
    const rooms = new MemoryRooms({ dataCount: 2, parityCount: 2 }, 16);
    await rooms.store.put("a", [randomObject()]);
    const other = new MemoryRooms(wide);
    for (const [index, room] of rooms.rooms.entries()) {
      for (const [name, object] of room.objects) other.rooms[index]!.objects.set(name, object);
    }
    await assert.rejects(() => other.store.get("a"), /write `code 2\+2` beside the rooms/);
  });

  test("invitations are read back, and a wrong line is named without its secret", () => {
    const room = {
      name: "lab2",
      address: "lab2.example.org:3290",
      accessKeyId: "0123456789abcdef0123",
      secretAccessKey: "aa".repeat(20),
      sizeBytes: 500 * 2 ** 30,
      fingerprint: "bb".repeat(32),
    };
    const line = invitationText(room);
    const other = line.replace("0123", "4567");
    const text = `# friends\ncode 1+1\n\n${line}\n  ${other}\n`;
    const group = parseRoomGroup(text);
    assert.deepEqual(group.code, { dataCount: 1, parityCount: 1 });
    assert.deepEqual(group.rooms[0], room);
    assert.equal(group.rooms.length, 2);
    const moved = line.replace("lab2.example.org", "lab3.example.org");
    assert.throws(
      () => parseRoomGroup(`${text}${moved}`),
      /^StoreError: line 6 .* room lab2 again/,
    );
    assert.throws(
      () => parseRoomGroup(`${line}\n${line.slice(0, -1)}`),
      (error: Error) => /^line 2 of/.test(error.message) && !error.message.includes("aaaa"),
    );
  });
});
