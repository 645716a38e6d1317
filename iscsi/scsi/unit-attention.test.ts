import assert from "node:assert/strict";
import { test } from "node:test";
import {
  settled,
  TestInitiator,
  type TestPortalGroup,
  target,
  write10,
} from "../testing/initiator.ts";
import { taskManagementRequest, taskManagementResponse } from "../wire/pdu.ts";
import {
  attachTwo,
  expectGood,
  expectSense,
  hex,
  initiatorPorts,
  ready,
  sizeBytes,
} from "./testing/commands.ts";

/** Unit attentions go to hosts that query a unit's state, not to clients that only do I/O. */

const elsewhere = [
  { targetPort: 1, state: "nonOptimized" },
  { targetPort: 2, state: "optimized" },
] as const;

/** Logs in and sends what fio with libiscsi sends: TEST UNIT READY and READ CAPACITY. */
async function enterSimple(portalGroup: TestPortalGroup): Promise<TestInitiator> {
  const simple = new TestInitiator(portalGroup);
  simple.login({ target, isid: 3 });
  await simple.clearAttention();
  expectGood(await simple.read(hex("9e 10 0000000000000000 00000020 00 00"), 32));
  return simple;
}

async function clearTaskSet(initiator: TestInitiator): Promise<void> {
  const request = { immediate: true, function: 4, cmdSn: initiator.cmdSn };
  initiator.send(taskManagementRequest, request);
  await settled();
  assert.equal(initiator.takeAnswer(taskManagementResponse).values.response, 0);
}

test("a client that only reads and writes gets no unit attentions for changed settings", async () => {
  const { portalGroup, volume, first } = await attachTwo();
  const simple = await enterSimple(portalGroup);
  const nexus = { initiatorPort: initiatorPorts[1]!, targetPort: 7 };
  const mode = { descriptorSense: false, writeProtected: false, taskAborted: true };
  const changes: readonly (readonly [string, () => unknown])[] = [
    ["6/2a/06", () => (volume.portsNow = [...elsewhere])],
    ["6/2a/09", () => volume.grow(2 * sizeBytes)],
    ["6/38/07", () => (volume.spaceNow = { ...volume.spaceNow, freeBytes: 0 })],
    ["6/2a/01", () => volume.changeUnit({ type: "setMode", nexus, mode })],
  ];
  for (const [condition, change] of changes) {
    await change();
    expectSense(await first.read(ready, 0), condition);
    expectGood(await simple.read(ready, 0));
    expectGood(await simple.write(write10(0, 1), Buffer.alloc(512)));
  }
});

test("COMMANDS CLEARED is reported only to initiators that had commands in flight", async () => {
  const { volume, first, second } = await attachTwo();
  await clearTaskSet(first);
  expectGood(await second.read(ready, 0));
  volume.write = (_offset, _data, task) =>
    new Promise((resolve) => {
      const cancel = () => resolve({ ok: false, fault: { code: "cancelled" } });
      task!.inFlight = { cancel };
    });
  second.command(write10(0, 1), { write: true, expectedLength: 512 }, Buffer.alloc(512));
  await clearTaskSet(first);
  expectSense(await second.read(ready, 0), "6/2f/00");
});

test("changed access states are reported only to sessions that queried port groups", async () => {
  const { portalGroup, volume } = await attachTwo();
  const client = await enterSimple(portalGroup);
  // A host without multipathing queries the disk, but not its port groups.
  expectGood(await client.read(hex("1a 08 0a 00 ff 00"), 255));
  volume.portsNow = [...elsewhere];
  expectGood(await client.read(ready, 0));
  await client.askPortGroups();
  expectGood(await client.read(ready, 0));
  volume.portsNow = elsewhere.slice(1);
  expectSense(await client.read(ready, 0), "6/2a/06");
});
