import assert from "node:assert/strict";
import { test } from "node:test";
import {
  pattern,
  senseText,
  settled,
  TestInitiator,
  target,
  testPortalGroup,
  testUnitReady,
  write10,
} from "../testing/initiator.ts";
import { MemoryVolume, memoryDirectory } from "../testing/memory-volume.ts";
import { drainLogoutSeconds } from "../wire/limits.ts";
import { asyncMessage, nopIn } from "../wire/pdu.ts";

/** A volume is deleted while a host uses it, and a new volume takes its name. */

const serialNumber = Buffer.from("12018000ff00", "hex");

function scene() {
  const old = new MemoryVolume("disk", 1 << 20, "1".repeat(32));
  const volumes = [old];
  const portalGroup = testPortalGroup(memoryDirectory(volumes));
  const replace = async (...by: MemoryVolume[]) => {
    volumes.splice(0, volumes.length, ...by);
    portalGroup.authority.changed();
    await settled();
  };
  return {
    portalGroup,
    old,
    successor: new MemoryVolume("disk", 1 << 20, "2".repeat(32)),
    replace,
  };
}

async function write(initiator: TestInitiator): Promise<string> {
  initiator.command(write10(0, 1), { write: true, expectedLength: 512 }, pattern(512));
  return senseText((await initiator.outcome()).sense);
}

async function ready(initiator: TestInitiator): Promise<TestInitiator> {
  initiator.command(testUnitReady);
  assert.equal(senseText((await initiator.outcome()).sense), "6/29/00");
  return initiator;
}

function loggedIn(portalGroup: ReturnType<typeof testPortalGroup>, isid = 1): TestInitiator {
  const initiator = new TestInitiator(portalGroup);
  assert.equal(initiator.login({ target, isid }).values.statusClass, 0);
  return initiator;
}

test("a session never writes to a new volume that took the name of its deleted one", async () => {
  const { portalGroup, old, successor, replace } = scene();
  const host = await ready(loggedIn(portalGroup));
  assert.equal(await write(host), "none");
  // Deletion and creation arrive as one change: the session never sees the name unused.
  await replace(successor);
  const asked = host.takeAnswer(asyncMessage).values;
  assert.deepEqual([asked.event, asked.parameter3], [1, drainLogoutSeconds], "asked to log out");
  assert.equal(await write(host), "5/25/00", "LOGICAL UNIT NOT SUPPORTED");
  const read = await successor.read(0, 512);
  assert.ok(read.ok && Buffer.concat(read.buffers).equals(Buffer.alloc(512)), "nothing came there");
  await replace(successor, old);
  assert.deepEqual(host.takeAnswers(), [], "it is asked once");
  portalGroup.clock.advance(drainLogoutSeconds * 1000);
  assert.equal(host.takeAnswer(asyncMessage).values.event, 2);
  assert.equal(host.connection.closing, "afterFlush");
});

test("a session continues if its volume is restored before the logout timeout", async () => {
  const { portalGroup, old, replace } = scene();
  const host = await ready(loggedIn(portalGroup));
  await replace();
  host.takeAnswer(asyncMessage);
  assert.equal(await write(host), "5/25/00");
  await replace(old);
  for (let second = 0; second < drainLogoutSeconds; second += 1) {
    portalGroup.clock.advance(1000);
    host.ping(Buffer.alloc(0));
    host.takeAnswer(nopIn);
  }
  assert.equal(host.connection.closing, null);
  await ready(host);
  assert.equal(await write(host), "none");
});

test("an initiator port that used a deleted volume cannot log in to a new one of that name", async () => {
  const { portalGroup, successor, replace } = scene();
  const host = await ready(loggedIn(portalGroup));
  const { initiatorPort } = [...host.connection.session!.luns.values()][0]!.nexus.id;
  const serialOf = async (initiator: TestInitiator) => {
    initiator.command(serialNumber, { read: true, expectedLength: 255 });
    return (await initiator.outcome()).data.toString("latin1", 4);
  };
  const before = await serialOf(host);
  portalGroup.authority.orphans.add(`${initiatorPort} disk`);
  await replace(successor);
  host.lose();
  const { values } = new TestInitiator(portalGroup).login({ target, isid: 1 });
  assert.deepEqual([values.statusClass, values.statusDetail], [2, 4], "target removed");
  assert.notEqual(await serialOf(loggedIn(portalGroup, 2)), before, "another unit");
});
