import assert from "node:assert/strict";
import { test } from "node:test";
import type { VolumeTask } from "../../brick/volume/volume.ts";
import { scsiStatus } from "../scsi/sense.ts";
import {
  pattern,
  read10,
  senseText,
  settled,
  TestInitiator,
  testPortalGroup,
  testUnitReady,
  write10,
} from "../testing/initiator.ts";
import { MemoryVolume, memoryDirectory } from "../testing/memory-volume.ts";
import { memoryWaitMsMax, nexusLossRetryMs } from "../wire/limits.ts";
import { decodeLun } from "../wire/lun.ts";
import { taskManagementRequest, taskManagementResponse } from "../wire/pdu.ts";

const shared = "iqn.2026-11.endisk:shared";

/** Two volumes, each with its own target, and a shared target with both at LUNs 3 and 300. */
function twoDisks() {
  const volumes = [1, 2].map((at) => new MemoryVolume(`disk${at}`, 1 << 20, `${at}`.repeat(32)));
  const portalGroup = testPortalGroup(memoryDirectory(volumes));
  const show = (luns: [number, string][]) => {
    portalGroup.authority.extraTargets.set(shared, { name: shared, luns: new Map(luns) });
    portalGroup.authority.changed();
  };
  show([
    [300, "disk2"],
    [3, "disk1"],
  ]);
  return { volumes, portalGroup, show };
}

function login(
  portalGroup: ReturnType<typeof testPortalGroup>,
  wanted = shared,
  isid = 1,
): TestInitiator {
  const initiator = new TestInitiator(portalGroup);
  const answer = initiator.login({ target: wanted, isid, keys: [["iSCSIProtocolLevel", "2"]] });
  assert.equal(answer.values.statusClass, 0);
  return initiator;
}

const flat300 = { lunHigh: 0x412c_0000 };
const lun3 = { lunHigh: 0x0003_0000 };
const reportLuns = Buffer.from("a00000000000000001000000", "hex");
const inquiry = Buffer.from("120000006000", "hex");

async function senseOf(initiator: TestInitiator, lun: object): Promise<string> {
  initiator.command(testUnitReady, lun);
  return senseText((await initiator.outcome()).sense);
}

/** Clears the unit attention of a new nexus. */
async function clear(initiator: TestInitiator, ...luns: object[]): Promise<void> {
  for (const lun of luns) assert.equal(await senseOf(initiator, lun), "6/29/00");
}

for (const [high, low, number] of [
  [0, 0, 0],
  [0x0003_0000, 0, 3],
  [0x00ff_0000, 0, 255],
  [0x4000_0000, 0, 0],
  [0x412c_0000, 0, 300],
  [0x7fff_0000, 0, 0x3fff],
  [0x0103_0000, 0, undefined],
  [0x0003_0001, 0, undefined],
  [0x0003_0000, 1, undefined],
  [0x8003_0000, 0, undefined],
  [0xc101_0000, 0, undefined],
] as const) {
  test(`LUN field ${high.toString(16).padStart(8, "0")} ${low} decodes to ${number}`, () => {
    assert.equal(decodeLun(high, low), number);
  });
}

test("each unit of a target answers at its LUN, and an empty LUN 0 reports no device", async () => {
  const { portalGroup } = twoDisks();
  const initiator = login(portalGroup);
  await clear(initiator, lun3, flat300);
  initiator.command(inquiry, { read: true, expectedLength: 96 });
  assert.equal((await initiator.outcome()).data[0], 0x7f);
  initiator.command(reportLuns, { read: true, expectedLength: 256 });
  const { data } = await initiator.outcome();
  assert.equal(
    data.toString("hex", 0, 24),
    "0000001000000000" + "0003000000000000" + "412c000000000000",
  );
  assert.equal(await senseOf(initiator, { lunHigh: 0 }), "5/25/00");
  assert.equal(await senseOf(initiator, { lunHigh: 0x0004_0000 }), "5/25/00");
  const options = { write: true, expectedLength: 512, ...flat300 };
  initiator.command(write10(0, 1), options, pattern(512));
  assert.equal((await initiator.outcome()).status, 0);
  initiator.command(Buffer.from("28000000000000000100", "hex"), {
    read: true,
    expectedLength: 512,
    ...lun3,
  });
  assert.deepEqual(
    (await initiator.outcome()).data,
    Buffer.alloc(512),
    "the other unit is its own",
  );
});

test("a reset through one target is reported through another target of the same unit", async () => {
  const { portalGroup } = twoDisks();
  const own = login(portalGroup, "iqn.2026-11.endisk:disk1");
  const common = login(portalGroup, shared, 2);
  await clear(own, {});
  await clear(common, lun3, flat300);
  own.send(taskManagementRequest, { immediate: true, function: 5, cmdSn: own.cmdSn });
  await settled();
  assert.equal(own.takeAnswer(taskManagementResponse).values.response, 0);
  assert.equal(await senseOf(common, lun3), "6/29/03");
  assert.equal(await senseOf(common, flat300), "none");
});

test("units are added to and removed from a live session", async () => {
  const { portalGroup, show, volumes } = twoDisks();
  const initiator = login(portalGroup);
  await clear(initiator, lun3, flat300);
  // A client that never sent REPORT LUNS gets no unit attention.
  const simple = login(portalGroup, shared, 2);
  await clear(simple, lun3);
  // Hosts send REPORT LUNS to LUN 0, which has no unit here.
  initiator.command(reportLuns, { read: true, expectedLength: 256 });
  assert.equal((await initiator.outcome()).status, 0);
  show([[3, "disk1"]]);
  await settled();
  assert.equal(await senseOf(simple, lun3), "none");
  assert.equal(await senseOf(initiator, lun3), "6/3f/0e");
  assert.equal(await senseOf(initiator, flat300), "5/25/00");
  assert.deepEqual([...portalGroup.units.keys()], [volumes[0]!.info.uuid]);
  show([
    [3, "disk1"],
    [300, "disk2"],
  ]);
  await settled();
  assert.equal(await senseOf(initiator, lun3), "6/3f/0e");
  assert.equal(await senseOf(initiator, flat300), "6/29/00");
  // A host that has mounted disk2 at LUN 300 must not write to another volume there.
  show([
    [3, "disk1"],
    [300, "disk1"],
  ]);
  await settled();
  assert.equal(await senseOf(initiator, flat300), "5/25/00");
  const anew = login(portalGroup, shared, 2);
  assert.equal(await senseOf(anew, flat300), "6/29/00");
});

test("a write in flight to a LUN that is removed is cancelled and gets TASK ABORTED", async () => {
  const { portalGroup, show, volumes } = twoDisks();
  const initiator = login(portalGroup);
  await clear(initiator, lun3, flat300);
  const running: { task: VolumeTask; end(): void }[] = [];
  volumes[0]!.write = (_offset, _data, task) =>
    new Promise((resolve) => {
      const end = () => resolve({ ok: false, fault: { code: "cancelled" } });
      running.push({ task: task!, end });
    });
  initiator.command(write10(0, 1), { write: true, expectedLength: 512, ...lun3 }, pattern(512));
  show([[300, "disk2"]]);
  await settled();
  assert.equal(running[0]?.task.cancelled, true);
  assert.equal(portalGroup.units.size, 2, "the unit stays until the write has settled");
  running[0]!.end();
  assert.equal((await initiator.outcome()).status, 0x40, "TASK ABORTED");
  assert.equal(portalGroup.units.size, 1);
});

test("a session ends when its initiator may not use the target any more", async () => {
  const { portalGroup } = twoDisks();
  const initiator = login(portalGroup);
  const other = login(portalGroup, "iqn.2026-11.endisk:disk2");
  portalGroup.authority.forbidden.add(shared);
  portalGroup.authority.changed();
  await settled();
  assert.equal(initiator.connection.closing, "now");
  assert.equal(other.connection.closing, null);
  portalGroup.authority.forbidden.add("iqn.2026-11.endisk:disk2");
  portalGroup.authority.changed();
  await settled();
  assert.equal(other.connection.closing, "now");
  assert.equal(portalGroup.sessions.size + portalGroup.units.size, 0);
});

test("RESERVE(6) of a lost nexus is released, even if the cluster is unavailable at first", async () => {
  const { portalGroup, volumes } = twoDisks();
  const volume = volumes[0]!;
  const initiator = login(portalGroup, "iqn.2026-11.endisk:disk1");
  const [at] = initiator.connection.session!.luns.values();
  await volume.changeUnit({ type: "reserve6", nexus: at!.nexus.id });
  assert.notEqual(volume.unit().reservations.reserve6, null);
  volume.fault = { code: "unavailable", reason: "test" };
  initiator.lose();
  await settled();
  assert.notEqual(volume.unit().reservations.reserve6, null);
  volume.fault = null;
  portalGroup.clock.advance(10_000);
  await settled();
  assert.equal(volume.unit().reservations.reserve6, null);
});

test("a late release for a lost nexus spares the RESERVE(6) of its next session", async () => {
  const { portalGroup, volumes } = twoDisks();
  const volume = volumes[0]!;
  const initiator = login(portalGroup);
  const nexus = initiator.connection.session!.luns.get(3)!.nexus.id;
  await volume.changeUnit({ type: "reserve6", nexus });
  volume.fault = { code: "unavailable", reason: "test" };
  initiator.lose();
  await settled();
  login(portalGroup);
  await settled();
  volume.fault = null;
  await volume.changeUnit({ type: "reserve6", nexus });
  portalGroup.clock.advance(nexusLossRetryMs);
  await settled();
  assert.deepEqual(volume.unit().reservations.reserve6, nexus);
});

test("commands sent after a reset wait until it completes, and are not aborted by it", async () => {
  const { portalGroup, volumes } = twoDisks();
  const initiator = login(portalGroup, "iqn.2026-11.endisk:disk1");
  await clear(initiator, {});
  const change = volumes[0]!.changeUnit.bind(volumes[0]);
  let decide = () => {};
  volumes[0]!.changeUnit = async (wanted) => {
    await new Promise<void>((resolve) => {
      decide = resolve;
    });
    return change(wanted);
  };
  const reset = { immediate: true, initiatorTaskTag: 77, function: 5, cmdSn: initiator.cmdSn };
  initiator.send(taskManagementRequest, reset);
  const afterReset = initiator.command(testUnitReady);
  initiator.send(taskManagementRequest, { ...reset, initiatorTaskTag: 78 });
  const last = initiator.command(testUnitReady);
  await settled();
  assert.deepEqual(initiator.takeAnswers(), []);
  decide();
  await settled();
  const [first, status] = initiator.takeAnswers();
  assert.equal(first?.opcode, taskManagementResponse.opcode);
  assert.equal(status?.values.initiatorTaskTag, afterReset);
  assert.equal(senseText(status!.data.subarray(2)), "6/29/03");
  decide();
  await settled();
  const [second, lastStatus] = initiator.takeAnswers();
  assert.equal(second?.values.initiatorTaskTag, 78);
  assert.equal(lastStatus?.values.initiatorTaskTag, last);
});

test("a reset is rejected while the cluster is unavailable", async () => {
  const { portalGroup, volumes } = twoDisks();
  const initiator = login(portalGroup);
  await clear(initiator, lun3, flat300);
  volumes[1]!.fault = { code: "unavailable", reason: "test" };
  const request = { immediate: true, initiatorTaskTag: 77, cmdSn: initiator.cmdSn };
  for (const wanted of [
    { function: 5, ...flat300 },
    { function: 4, ...flat300 },
    { function: 6 },
  ]) {
    initiator.send(taskManagementRequest, { ...request, ...wanted });
    await settled();
    assert.equal(initiator.takeAnswer(taskManagementResponse).values.response, 255);
  }
});

test("a reset waits for writes of a session that has just ended", async () => {
  const { portalGroup, volumes } = twoDisks();
  const lost = login(portalGroup, "iqn.2026-11.endisk:disk1", 1);
  await clear(lost, {});
  let end = () => {};
  volumes[0]!.write = () =>
    new Promise((resolve) => {
      end = () => resolve({ ok: true });
    });
  lost.command(write10(0, 1), { write: true, expectedLength: 512 }, pattern(512));
  lost.lose();
  const initiator = login(portalGroup, "iqn.2026-11.endisk:disk1", 2);
  initiator.send(taskManagementRequest, { immediate: true, function: 5, cmdSn: initiator.cmdSn });
  await settled();
  assert.deepEqual(initiator.takeAnswers(), []);
  end();
  await settled();
  assert.equal(initiator.takeAnswer(taskManagementResponse).values.response, 0);
});

test("the RFC 7144 queries and I_T NEXUS RESET affect only the requesting nexus", async () => {
  const { portalGroup, volumes } = twoDisks();
  const initiator = login(portalGroup);
  const other = login(portalGroup, shared, 2);
  await clear(other, lun3);
  const ask = async (fields: object) => {
    const request = { immediate: true, initiatorTaskTag: 0x500, cmdSn: initiator.cmdSn };
    initiator.send(taskManagementRequest, { ...request, ...fields });
    await settled();
    const { response, information } = initiator.takeAnswer(taskManagementResponse).values;
    return [response, information];
  };
  assert.deepEqual(await ask({ function: 12, ...lun3 }), [7, 0x16_29_00]);
  await clear(initiator, lun3, flat300);
  assert.deepEqual(await ask({ function: 12, ...lun3 }), [0, 0]);
  const ends: (() => void)[] = [];
  volumes[0]!.write = (_offset, _data, task) =>
    new Promise((resolve) => {
      ends.push(() => resolve({ ok: true }));
      task!.inFlight = { cancel: ends.at(-1)! };
    });
  const options = { write: true, expectedLength: 512, ...lun3 };
  const tag = initiator.command(write10(0, 1), options, pattern(512));
  other.command(write10(0, 1), options, pattern(512));
  assert.deepEqual(await ask({ function: 9, referencedTaskTag: tag, ...lun3 }), [7, 0]);
  assert.deepEqual(await ask({ function: 9, referencedTaskTag: tag, ...flat300 }), [0, 0]);
  assert.deepEqual(await ask({ function: 10, ...lun3 }), [7, 0]);
  assert.deepEqual(await ask({ function: 10, ...flat300 }), [0, 0]);
  assert.deepEqual(await ask({ function: 11 }), [0, 0]);
  assert.deepEqual(await ask({ function: 10, ...lun3 }), [0, 0]);
  assert.equal(await senseOf(initiator, flat300), "6/29/07");
  assert.deepEqual(other.takeAnswers(), [], "another nexus is not concerned");
  ends[1]!();
  assert.equal((await other.outcome()).status, 0);
});

test("a cold reset of a shared target spares the hosts that share no volume with it", async () => {
  const { portalGroup } = twoDisks();
  const diskOf = (host: string) => (host.endsWith("stranger") ? "disk2" : "disk1");
  portalGroup.authority.target = ({ initiatorName: host }) => ({
    name: shared,
    luns: new Map([[0, diskOf(host)]]),
  });
  const hosts = ["asker", "partner", "stranger"].map((name) => {
    const initiator = new TestInitiator(portalGroup);
    initiator.login({ target: shared, name: `iqn.2026-11.test:${name}` });
    return initiator;
  });
  const reset = { immediate: true, initiatorTaskTag: 1, function: 7, cmdSn: hosts[0]!.cmdSn };
  hosts[0]!.send(taskManagementRequest, reset);
  await settled();
  assert.deepEqual(
    hosts.map(({ connection }) => connection.closing),
    ["afterFlush", "now", null],
  );
});

test("commands that wait for memory delay no other LUN, and only multipath gets BUSY", async (t) => {
  const { portalGroup, volumes } = twoDisks();
  portalGroup.freeDataBytes = 0;
  const initiator = login(portalGroup);
  await clear(initiator, lun3, flat300);
  const stuck = t.mock.method(volumes[0]!, "read", () => new Promise(() => {}));
  const read = (lun: object, expectedLength: number) =>
    initiator.command(read10(0, expectedLength / 512), { ...lun, read: true, expectedLength });
  for (const kib of [1024, 512, 1024, 4]) read(lun3, kib * 1024);
  read(flat300, 1 << 20);
  assert.equal((await initiator.outcome()).status, scsiStatus.good);
  assert.equal(stuck.mock.callCount(), 2, "the short read does not pass the long one");
  const laterMs = portalGroup.clock.nowMs() + memoryWaitMsMax + 1;
  t.mock.method(portalGroup.clock, "nowMs", () => laterMs);
  initiator.connection.lastReceivedMs = laterMs;
  read(lun3, 512);
  assert.deepEqual(initiator.takeAnswers(), []);
  initiator.command(Buffer.from("a30a00000000000000000000", "hex"), flat300);
  await settled();
  const statuses = initiator.takeAnswers().map(({ values }) => values.status);
  assert.deepEqual(statuses, [scsiStatus.good, scsiStatus.busy]);
  assert.deepEqual(
    stuck.mock.calls.slice(2).map((call) => call.arguments[1]),
    [4096, 512],
  );
});
