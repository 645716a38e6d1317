import assert from "node:assert/strict";
import { test } from "node:test";
import { fecOf, loneReceiver, packetsOf } from "../../../test/testing/mirror/link-ends.ts";
import { Prng } from "../../platform/prng.ts";
import { tagOfPacket } from "./packet.ts";
import { SharedBuffer } from "./shared-buffer.ts";

const prng = new Prng(7);
const stream = prng.fill(Buffer.alloc(20_000));
const blockAt = (offsetBytes: number) => stream.subarray(offsetBytes, offsetBytes + 4000);
const packetsAt = (offsetBytes: number) => packetsOf(offsetBytes, blockAt(offsetBytes));

test("forged, truncated and foreign packets change nothing", () => {
  const { take, received, clock } = loneReceiver();
  const packets = packetsAt(4000);
  const first = packets[0]!;
  take([...first.keys()].map((at) => Buffer.from(first).fill(first[at]! ^ 1, at, at + 1)));
  take([...first.keys()].map((length) => first.subarray(0, length)));
  take([Buffer.concat([first, Buffer.alloc(1)])]);
  take(packetsOf(4000, Buffer.alloc(4000), { ...fecOf(), key: Buffer.alloc(32) }));
  take(packetsOf(4000, Buffer.alloc(4000), { ...fecOf(), tag: Buffer.from("session2") }));
  assert.ok(clock.isIdle, "an accepted packet would have revealed the gap before it");
  take([...packets.slice(0, 3), ...packetsAt(0)]);
  assert.ok(Buffer.concat(received).equals(stream.subarray(0, 8000)));
});

test("a packet names its session, unless it has an impossible size", () => {
  assert.equal(tagOfPacket(packetsAt(0)[0]!), fecOf().tag.toString("hex"));
  for (const length of [0, 27, 1452]) assert.equal(tagOfPacket(Buffer.alloc(length)), null);
});

test("doubled, reordered and replayed packets are delivered and counted once", () => {
  const { take, received, clock, tell, said, counts } = loneReceiver();
  const packets = [0, 4000, 8000, 12_000, 16_000].flatMap((at) => packetsAt(at).slice(2));
  const shuffled = [...packets, ...packets, ...packets]
    .map((packet) => ({ packet, rank: prng.unit() }))
    .sort((a, b) => a.rank - b.rank);
  take([packets[0]!, packets[0]!, packets[0]!]);
  take(shuffled.map(({ packet }) => packet));
  tell("heartbeat", [20_000, 30]);
  clock.runFor(200);
  take(packets);
  tell("heartbeat", [24_000, 36]);
  clock.runFor(200);
  assert.ok(Buffer.concat(received).equals(stream));
  assert.deepEqual(said("loss"), [
    [30, 10],
    [6, 6],
  ]);
  assert.deepEqual([counts.packets, counts.packetsLost], [36, 16]);
});

test("the receiver asks once for each range that is still missing after 20 ms", () => {
  const { take, received, clock, tell, said } = loneReceiver();
  take([...packetsAt(0).slice(4), ...packetsAt(4000), ...packetsAt(12_000)]);
  clock.runFor(19);
  assert.deepEqual(said("resend"), []);
  clock.runFor(100);
  tell("heartbeat", [20_000, 30]);
  clock.runFor(1000);
  assert.deepEqual(said("resend"), [
    [0, 4000],
    [8000, 12_000],
    [16_000, 20_000],
  ]);
  // Late packets overtake one retransmission.
  take(packetsAt(0));
  for (const at of [0, 8000, 16_000]) tell("data", [at], blockAt(at));
  assert.ok(Buffer.concat(received).equals(stream));
});

test("packets that a busy brick reads long after their heartbeat do not count as lost", () => {
  const { take, received, clock, tell, said } = loneReceiver();
  tell("heartbeat", [20_000, 30]);
  for (const packet of [0, 4000, 8000, 12_000, 16_000].flatMap(packetsAt)) {
    clock.runFor(15);
    take([packet]);
  }
  clock.runFor(1000);
  assert.equal(received.length, 5);
  assert.deepEqual([said("resend"), said("loss")], [[], [[30, 0]]]);
});

test("packets that complete a block after it was asked for do not deliver it twice", () => {
  const { take, received, clock, tell, said, failures } = loneReceiver();
  take(packetsAt(4000));
  clock.runFor(25);
  assert.deepEqual(said("resend"), [[0, 4000]]);
  take(packetsAt(0));
  tell("data", [0], blockAt(0));
  assert.deepEqual(failures, []);
  assert.ok(Buffer.concat(received).equals(stream.subarray(0, 8000)));
});

test("the acknowledgements of a turn share a message, and close sends the last one", () => {
  const { receiver, clock, tell, said } = loneReceiver();
  tell("data", [0], stream);
  for (const length of [10, 30, 20]) receiver.acknowledge(length);
  clock.runFor(0);
  receiver.acknowledge(40);
  receiver.close();
  receiver.acknowledge(50);
  clock.runFor(0);
  assert.deepEqual(said("acknowledge"), [[30], [40]]);
});

test("packets beyond the window are dropped", () => {
  const { take, receiver, received } = loneReceiver(11_999);
  take([0, 4000, 8000].flatMap(packetsAt));
  assert.equal(received.length, 2);
  receiver.acknowledge(1);
  take(packetsAt(8000));
  assert.equal(received.length, 3);
});

test("a sender of tiny blocks cannot make the receiver keep many of them", () => {
  const { take, received } = loneReceiver(100_000);
  const byteAt = (at: number) => packetsOf(at, stream.subarray(at, at + 1))[0]!;
  take(Array.from({ length: 1000 }, (_, at) => byteAt(at + 1)));
  take([byteAt(0)]);
  assert.equal(received.length, 0, "the receiver is full");
});

test("an impossible message ends the stream with a reason, and delivers nothing", () => {
  const cases = [
    ["data", [1], [blockAt(0)], /bytes 1 to 4001 of the stream, not 0 to at most 10000/],
    ["data", [0], [stream], /bytes 0 to 20000/],
    ["data", [0], [], /type 100 and 8 bytes/],
    ["heartbeat", [10_001, 9], [], /announced 10001 bytes/],
    ["heartbeat", [99, 4], [], /announced 99 bytes/],
    ["heartbeat", [200, 3], [], /in 3 packets/],
    ["heartbeat", [200, 2 ** 40], [], /in 1099511627776 packets/],
    ["resend", [0, 1], [], /type 103/],
  ] as const;
  for (const [kind, numbers, bytes, reason] of cases) {
    const { tell, received, failures, clock } = loneReceiver(10_000);
    tell("heartbeat", [100, 4]);
    tell(kind, numbers, ...bytes);
    tell("data", [0], blockAt(0));
    assert.equal(failures.length, 1, `${kind} ${numbers}`);
    assert.match(failures[0]!, reason);
    assert.deepEqual([received.length, clock.isIdle], [0, true]);
  }
});

test("receivers share the memory for the packets that wait behind their gaps", () => {
  const shared = new SharedBuffer(200_000);
  const ends = Array.from({ length: 16 }, () => loneReceiver(100_000, shared));
  for (const { take } of ends) {
    for (let at = 4000; at < 90_000; at += 4000) take(packetsOf(at, blockAt(0)));
  }
  const usedBytes = ends.reduce((sum, { receiver }) => sum + receiver.queuedBytes, 0);
  const { sizeBytes } = shared;
  assert.ok(usedBytes > sizeBytes / 2 && usedBytes < 3 * sizeBytes, `${usedBytes} bytes`);
  for (const { receiver } of ends) receiver.close();
  assert.equal(shared.users.size, 0);
});
