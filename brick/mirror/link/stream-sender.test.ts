import assert from "node:assert/strict";
import { test } from "node:test";
import { loneSender } from "../../../test/testing/mirror/link-ends.ts";

const write = Buffer.alloc(4096, 1);

test("a write is sent only when the kernel has taken its last repair packet", () => {
  const { sender, clock, socket } = loneSender(1e9);
  sender.append(write);
  clock.runFor(0);
  assert.equal(socket.length, 6, "a lone write leaves at once, with three repair packets");
  for (const sent of socket) {
    clock.runFor(10);
    assert.equal(sender.sentBytes, 0);
    sent(true);
  }
  clock.runFor(0);
  assert.equal(sender.sentBytes, 4096);
});

test("a write is sent only when the line could have carried its last repair packet", () => {
  // Six packets of 1,421 bytes take 2.84 ms.
  const { sender, flush } = loneSender(3e6);
  sender.append(write);
  flush(2.8);
  assert.equal(sender.sentBytes, 0);
  flush(0.1);
  assert.equal(sender.sentBytes, 4096);
});

test("behind a packet that the kernel refused, nothing is sent until it is acknowledged", () => {
  const { sender, clock, socket, flush, tell } = loneSender(1e9);
  sender.append(write);
  clock.runFor(0);
  socket.pop()!(false);
  sender.append(write);
  flush(500);
  assert.equal(sender.sentBytes, 0);
  tell("acknowledge", [4096]);
  assert.equal(sender.sentBytes, 8192);
});

test("behind a retransmitted block, nothing is sent until it is acknowledged", () => {
  const { sender, flush, tell } = loneSender(1e9);
  sender.append(write);
  flush(1);
  tell("resend", [0, 4096]);
  sender.append(write);
  flush(500);
  assert.equal(sender.sentBytes, 4096);
  tell("acknowledge", [4096]);
  assert.equal(sender.sentBytes, 8192);
});

test("while many packets are lost, only what is acknowledged counts as sent", () => {
  const { sender, flush, tell, counts } = loneSender(1e9);
  sender.append(Buffer.alloc(60_000));
  flush(200);
  tell("loss", [60, 12]);
  tell("acknowledge", [60_000]);
  flush(1000);
  assert.equal(counts.lossShare, 0.2);
  sender.append(write);
  flush(500);
  assert.equal(sender.sentBytes, 60_000);
});

test("one loss among a few packets does not count as a lossy line", () => {
  const { sender, flush, tell, counts } = loneSender(1e9);
  sender.append(write);
  flush(200);
  tell("loss", [6, 1]);
  flush(2000);
  assert.deepEqual([counts.packets, counts.packetsLost, counts.lossShare], [6, 1, 0]);
});

test("over TCP, the appends of a turn share a message, and are sent once acknowledged", () => {
  const { sender, clock, messages, tell } = loneSender(0, null);
  clock.runFor(7);
  for (const text of ["ab", "c", "de"]) sender.append(Buffer.from(text));
  clock.runFor(3);
  sender.append(Buffer.from("f"));
  clock.runFor(1);
  assert.deepEqual(
    messages.map(({ bytes }) => `${bytes}`),
    ["abcde", "f"],
  );
  const state = () => [sender.sentBytes, sender.oldestUnacknowledgedMs];
  assert.deepEqual(state(), [0, 7]);
  tell("acknowledge", [4]);
  assert.deepEqual(state(), [4, 7]);
  tell("acknowledge", [5]);
  assert.deepEqual(state(), [5, 10]);
  tell("acknowledge", [6]);
  assert.deepEqual(state(), [6, null]);
});

test("TCP is paced by the rate", () => {
  const { sender, clock, messages } = loneSender(1e6, null);
  sender.append(Buffer.alloc(5e6));
  clock.runFor(2000);
  const bytes = messages.reduce((sum, { bytes }) => sum + bytes.length, 0);
  assert.ok(bytes >= 2e6 && bytes < 2.1e6, `${bytes}`);
});

test("a socket that takes nothing is given a limited number of packets", () => {
  const { sender, clock, socket, flush } = loneSender(0);
  sender.append(Buffer.alloc(1e6));
  clock.runFor(1000);
  assert.equal(socket.length, 256);
  for (let round = 0; round < 5; round += 1) flush(1);
  assert.equal(sender.sentBytes, 1e6);
});

test("endless requests get each block once", () => {
  const { sender, flush, tell, said, failures } = loneSender(1e9);
  for (let count = 0; count < 3; count += 1) {
    sender.append(write);
    flush(1);
  }
  for (let round = 0; round < 1000; round += 1) tell("resend", [4096, 3 * 4096]);
  assert.deepEqual([said("data"), failures], [[[4096], [8192]], []]);
});

test("an impossible message ends the stream with a reason, and changes nothing", () => {
  const cases = [
    ["acknowledge", [4097], /acknowledged 4097 bytes, but only 100 to 4096/],
    ["acknowledge", [99], /acknowledged 99 bytes/],
    ["acknowledge", [2 ** 60], /type 102 and 8 bytes/],
    ["acknowledge", [], /type 102 and 0 bytes/],
    ["resend", [0, 4097], /asked for bytes 0 to 4097/],
    ["resend", [9, 9], /asked for bytes 9 to 9/],
    ["loss", [7, 0], /0 of 7 packets, but 6 were sent/],
    ["loss", [2, 3], /3 of 2 packets/],
    ["heartbeat", [1, 1], /type 101/],
  ] as const;
  for (const [kind, numbers, reason] of cases) {
    const { sender, clock, flush, tell, failures, counts } = loneSender(1e9);
    sender.append(write);
    flush(1);
    tell("acknowledge", [100]);
    tell(kind, numbers);
    tell(kind, numbers);
    assert.equal(failures.length, 1, `${kind} ${numbers}`);
    assert.match(failures[0]!, reason);
    assert.deepEqual([sender.acknowledgedBytes, counts.packets, clock.isIdle], [100, 0, true]);
  }
});
