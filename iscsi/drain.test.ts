import assert from "node:assert/strict";
import { test } from "node:test";
import { checkDrain } from "./drain.ts";
import { settled, TestInitiator, target, testPortalGroup } from "./testing/initiator.ts";
import { MemoryVolume, memoryDirectory } from "./testing/memory-volume.ts";
import { drainLogoutSeconds } from "./wire/limits.ts";
import { asyncMessage, logoutRequest, logoutResponse } from "./wire/pdu.ts";

async function draining() {
  const portalGroup = testPortalGroup(memoryDirectory([new MemoryVolume("disk", 1 << 20)]));
  const [stays, leaves, discovers] = [1, 2, 3].map((isid) => {
    const initiator = new TestInitiator(portalGroup);
    initiator.login({ target: isid === 3 ? "" : target, isid });
    return initiator;
  });
  const redirect = async (address: string | null) => {
    portalGroup.authority.redirectTo = address === null ? null : { address };
    portalGroup.authority.changed();
    await settled();
  };
  await redirect("192.0.2.7:3260");
  return { portalGroup, stays: stays!, leaves: leaves!, discovers: discovers!, redirect };
}

test("a draining portal requests logout once, then ends the remaining sessions", async () => {
  const { portalGroup, stays, leaves, discovers } = await draining();
  for (const initiator of [stays, leaves]) {
    const { values } = initiator.takeAnswer(asyncMessage);
    assert.equal(values.event, 1);
    assert.equal(values.parameter3, drainLogoutSeconds);
  }
  assert.deepEqual(discovers.takeAnswers(), []);
  portalGroup.authority.changed();
  await settled();
  assert.deepEqual(stays.takeAnswers(), [], "not asked twice");
  leaves.send(logoutRequest, { immediate: true, cmdSn: leaves.cmdSn });
  assert.equal(leaves.takeAnswer(logoutResponse).values.response, 0);
  checkDrain(portalGroup, portalGroup.clock.ms + drainLogoutSeconds * 1000 - 1);
  assert.equal(stays.connection.closing, null);
  checkDrain(portalGroup, portalGroup.clock.ms + drainLogoutSeconds * 1000);
  const dropped = stays.takeAnswer(asyncMessage).values;
  assert.equal(dropped.event, 2);
  assert.equal(dropped.parameter1, 3, "its connection");
  assert.equal(stays.connection.closing, "afterFlush");
  assert.equal(portalGroup.sessions.size, 1, "the discovery session");
});

test("a portal that stops draining keeps its sessions", async () => {
  const { portalGroup, stays, redirect } = await draining();
  stays.takeAnswers();
  await redirect(null);
  checkDrain(portalGroup, portalGroup.clock.ms + drainLogoutSeconds * 2000);
  assert.deepEqual(stays.takeAnswers(), []);
  assert.equal(stays.connection.closing, null);
});
