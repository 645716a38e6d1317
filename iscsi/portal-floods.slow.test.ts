import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { type TestContext, test } from "node:test";
import { parseAddress } from "../brick/rpc/address.ts";
import { startPortal } from "./portal.ts";
import { TestAuthority } from "./testing/authority.ts";
import { initiatorName } from "./testing/chap-initiator.ts";
import { MemoryVolume, memoryDirectory } from "./testing/memory-volume.ts";
import { Outbox } from "./wire/outbox.ts";
import { loginRequest, noTag, textRequest } from "./wire/pdu.ts";
import { encodeText } from "./wire/text-keys.ts";

/** What a stranger can do with a discovery session, which needs no secret. */

async function discover(t: TestContext) {
  const directory = memoryDirectory([new MemoryVolume("disk", 1 << 20)]);
  const authority = new TestAuthority(directory);
  const addresses = { listen: "127.0.0.1:0", announce: "127.0.0.1:3260" };
  const portal = await startPortal({ ...addresses, tag: 1, directory, authority, log: () => {} });
  t.after(() => portal.close());
  const socket = connect(parseAddress(portal.address)).on("error", () => {});
  const outbox = new Outbox();
  const text = encodeText([
    ["InitiatorName", initiatorName],
    ["SessionType", "Discovery"],
  ]);
  const stages = { immediate: true, transit: true, currentStage: 1, nextStage: 3 };
  outbox.queuePdu(loginRequest, stages, [text], text.length);
  socket.write(Buffer.concat(outbox.takeBuffers()));
  const [loginAnswer] = await once(socket, "data");
  const question = encodeText([["SendTargets", "All"]]);
  /** Sends a SendTargets request with each of these numbers, all in one write. */
  const ask = (cmdSns: readonly number[]) => {
    for (const cmdSn of cmdSns) {
      const values = { final: true, initiatorTaskTag: 1, targetTransferTag: noTag, cmdSn };
      outbox.queuePdu(textRequest, values, [question], question.length);
    }
    socket.write(Buffer.concat(outbox.takeBuffers()));
  };
  const { mock: listings } = t.mock.method(authority, "targets");
  return { ask, listings, loginAnswer: String(loginAnswer) };
}

const upTo = (count: number) => [...new Array(count).keys()];

test("pipelined discovery requests are answered one in each turn of the event loop", async (t) => {
  const { ask, listings } = await discover(t);
  ask(upTo(200));
  while (listings.callCount() < 200) {
    const before = listings.callCount();
    await new Promise(setImmediate);
    assert.ok(listings.callCount() - before <= 1);
  }
});

test("a discovery session cannot store requests up behind a gap in their numbers", async (t) => {
  const { ask, listings } = await discover(t);
  ask(upTo(100).reverse());
  while (listings.callCount() === 0) await new Promise(setImmediate);
  assert.equal(listings.callCount(), 1);
});

test("a discovery session may send only small data segments", async (t) => {
  const { loginAnswer } = await discover(t);
  assert.ok(loginAnswer.includes("MaxRecvDataSegmentLength=8192\0"));
});
