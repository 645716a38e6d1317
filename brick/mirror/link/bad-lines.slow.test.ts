import assert from "node:assert/strict";
import { test } from "node:test";
import { SimulatedLink } from "../../../test/bench/smoke-and-mirrors/simulated-link.ts";
import { Prng } from "../../platform/prng.ts";

/** Both ends on lines that FEC cannot mend. The link itself checks every byte that arrives. */

const rateBytes = 2e6;
const newLink = (seed = 1) =>
  new SimulatedLink({ seed, oneWayMs: 20, code: [8, 3], tcp: "BBR", rateBytes });

/** Keeps the sender busy, and returns the share of the rate that arrived. */
function load(link: SimulatedLink, seconds: number): number {
  const before = link.receivedBytes;
  for (let step = 0; step < 100 * seconds; step += 1) {
    while (link.sender.lengthBytes - link.receivedBytes < 2e6) link.write(50_000);
    link.clock.runFor(10);
  }
  return (link.receivedBytes - before) / seconds / rateBytes;
}

function assertBetween(value: number, min: number, max: number): void {
  assert.ok(value >= min && value <= max, `${value} is not between ${min} and ${max}`);
}

for (const [name, packetBytesMax] of [
  ["blocked UDP", 0],
  ["a smaller MTU", 1200],
] as const) {
  test(`${name} shows as loss, TCP carries the stream, and UDP returns afterwards`, () => {
    const link = newLink();
    const { deliverPacket, sender, senderCounts, receiverCounts } = link;
    link.deliverPacket = (packet) => {
      if (packet.length <= packetBytesMax) deliverPacket(packet);
    };
    load(link, 3);
    link.onChange = () => assert.equal(sender.sentBytes, sender.acknowledgedBytes);
    assertBetween(load(link, 8), 0.9, 1);
    assert.deepEqual([senderCounts.lossShare, receiverCounts.lossShare], [1, 1]);
    let isAnsweredEarly = false;
    link.onChange = () => {
      isAnsweredEarly ||= sender.sentBytes > sender.acknowledgedBytes;
    };
    link.deliverPacket = deliverPacket;
    load(link, 12);
    const { blocksUnrepaired } = senderCounts;
    assertBetween(load(link, 3), 0.68, 0.72);
    assert.deepEqual(
      [senderCounts.lossShare, senderCounts.blocksUnrepaired],
      [0, blocksUnrepaired],
    );
    assert.ok(isAnsweredEarly);
  });
}

test("over 5 % loss halves the rate, down to an eighth, and a clean line regains it", () => {
  const link = newLink();
  link.line.loss = 0.08;
  load(link, 1.5);
  assertBetween(load(link, 1.5) / 0.7, 0.35, 0.65);
  load(link, 10);
  assertBetween(load(link, 6) / 0.7, 0.1, 0.25);
  link.line.loss = 0;
  load(link, 4);
  assertBetween(load(link, 1) / 0.7, 0.3, 0.7);
  load(link, 6);
  assertBetween(load(link, 2) / 0.7, 0.95, 1.05);
});

test("the stream arrives whole under any mix of loss, delay and doubling, and then all is quiet", () => {
  for (let seed = 1; seed <= 12; seed += 1) {
    const [link, prng] = [newLink(seed), new Prng(seed)];
    const { deliverPacket, clock, sender, senderCounts, receiverCounts } = link;
    for (let phase = 0; phase < 6; phase += 1) {
      const [loss, delayMsMax] = [prng.pick([0, 0.02, 0.3, 0.7, 1]), prng.pick([0, 30, 400])];
      link.deliverPacket = (packet) => {
        if (prng.chance(loss)) return;
        for (let copies = prng.pick([1, 1, 2]); copies > 0; copies -= 1) {
          clock.after(prng.unit() * delayMsMax, () => deliverPacket(packet));
        }
      };
      for (let write = 0; write < 40; write += 1) {
        link.write(prng.pick([1, 40, 4096, 100_000]));
        clock.runFor(prng.pick([0, 1, 100]));
      }
    }
    assert.ok(senderCounts.bytesPerSecond > 0);
    clock.runFor(60_000);
    assert.equal(sender.acknowledgedBytes, sender.lengthBytes, `seed ${seed}`);
    assert.deepEqual(
      [senderCounts.streamBytes, senderCounts.bytesPerSecond],
      [sender.lengthBytes, 0],
    );
    // Each end divides time into seconds of its own.
    assert.deepEqual({ ...receiverCounts, lossShare: 0 }, { ...senderCounts, lossShare: 0 });
    assert.ok(clock.isIdle, "an idle link has no timers");
  }
});
