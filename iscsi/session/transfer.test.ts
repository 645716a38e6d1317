import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import {
  type Answer,
  attach,
  blockCommand,
  pattern,
  read10,
  senseText,
  settled,
  TestInitiator,
  target,
  testUnitReady,
  write10,
} from "../testing/initiator.ts";
import {
  dataInTurnBytesMax,
  dataInTurnPdusMax,
  sessionDataBytesMax,
  transferBytesMax,
  unsentBytesMax,
} from "../wire/limits.ts";
import {
  dataIn,
  dataOut,
  nopIn,
  noTag,
  readyToTransfer,
  scsiResponse,
  taskManagementRequest,
  taskManagementResponse,
} from "../wire/pdu.ts";
import { endSession } from "./portal-group.ts";
import { admitTasks, noteUnsent } from "./scsi-task.ts";
import type { Session } from "./session-state.ts";

test("a write takes immediate, unsolicited and solicited data, in that order", async () => {
  const { initiator } = await attach([
    ["InitialR2T", "No"],
    ["FirstBurstLength", "2048"],
    ["MaxBurstLength", "4096"],
    ["MaxOutstandingR2T", "2"],
  ]);
  const data = pattern(16 * 512 * 2);
  const expectedLength = data.length;
  const tag = initiator.command(
    write10(5, 32),
    { write: true, final: false, expectedLength },
    data.subarray(0, 512),
  );
  const sendData = (
    from: number,
    to: number,
    transferTag: number,
    dataSn: number,
    final: boolean,
  ) =>
    initiator.send(
      dataOut,
      { initiatorTaskTag: tag, targetTransferTag: transferTag, bufferOffset: from, dataSn, final },
      data.subarray(from, to),
    );
  assert.deepEqual(
    initiator.takeAnswers(),
    [],
    "nothing is asked for before the unsolicited data end",
  );
  sendData(512, 1024, noTag, 0, false);
  sendData(1024, 2048, noTag, 1, true);
  const asked: Answer[] = initiator.takeAnswers();
  assert.deepEqual(
    asked.map(({ values }) => [values.r2tSn, values.bufferOffset, values.desiredLength]),
    [
      [0, 2048, 4096],
      [1, 6144, 4096],
    ],
  );
  assert.equal(asked[0]?.opcode, readyToTransfer.opcode);
  sendData(2048, 4096, asked[0]!.values.targetTransferTag, 0, false);
  sendData(4096, 6144, asked[0]!.values.targetTransferTag, 1, true);
  const third = initiator.takeAnswer(readyToTransfer);
  assert.deepEqual([third.values.bufferOffset, third.values.desiredLength], [10_240, 4096]);
  sendData(6144, 10_240, asked[1]!.values.targetTransferTag, 0, true);
  const fourth = initiator.takeAnswer(readyToTransfer);
  sendData(10_240, 14_336, third.values.targetTransferTag, 0, true);
  sendData(14_336, 16_384, fourth.values.targetTransferTag, 0, true);
  assert.equal((await initiator.outcome()).status, 0);
  const back = await initiator.read(read10(5, 32), expectedLength);
  assert.deepEqual(back.data, data);
});

test("Data-In is split at the initiator's limits, with the status in the last PDU", async () => {
  const { initiator } = await attach([
    ["MaxRecvDataSegmentLength", "1024"],
    ["MaxBurstLength", "2560"],
  ]);
  initiator.command(read10(0, 8), { read: true, expectedLength: 4096 });
  await settled();
  const answers = initiator.takeAnswers();
  assert.deepEqual(
    answers.map(({ values, data }) => [
      values.dataSn,
      values.bufferOffset,
      data.length,
      values.final,
      values.hasStatus,
    ]),
    [
      [0, 0, 1024, false, false],
      [1, 1024, 1024, false, false],
      [2, 2048, 512, true, false],
      [3, 2560, 1024, false, false],
      [4, 3584, 512, true, true],
    ],
  );
});

test("a READ takes no more memory than its initiator has announced", async (t) => {
  const { initiator, volume } = await attach();
  const read = t.mock.method(volume, "read");
  assert.equal((await initiator.read(read10(0, 2048), 600)).data.length, 600);
  assert.equal(read.mock.calls[0]!.arguments[1], 1024);
});

test("responses report a residual if the data are longer or shorter than expected", async () => {
  const { initiator } = await attach();
  const under = await initiator.read(read10(0, 1), 2000);
  assert.equal(under.data.length, 512);
  assert.equal(under.answer.values.underflow, true);
  assert.equal(under.answer.values.residualCount, 2000 - 512);
  const over = await initiator.read(read10(0, 4), 512);
  assert.equal(over.data.length, 512);
  assert.equal(over.answer.values.overflow, true);
  assert.equal(over.answer.values.residualCount, 1536);
  const none = await initiator.read(read10(0, 1), 0);
  assert.equal(none.answer.opcode, scsiResponse.opcode);
  assert.equal(none.answer.values.residualCount, 512);
  const short = await initiator.write(write10(0, 2), pattern(512));
  assert.equal(short.status, 0);
  assert.equal(short.answer.values.overflow, true);
  assert.equal((await initiator.read(read10(1, 1), 512)).data.equals(Buffer.alloc(512)), true);
  const long = await initiator.write(write10(0, 1), pattern(1024));
  assert.equal(long.answer.values.underflow, true);
  assert.equal((await initiator.read(read10(1, 1), 512)).data.equals(Buffer.alloc(512)), true);
  const partial = await initiator.write(write10(0, 1), pattern(200));
  assert.equal(senseText(partial.sense), "5/0e/03");
});

test("data that break the negotiated rules fail only their own command", async () => {
  const { initiator } = await attach([
    ["InitialR2T", "Yes"],
    ["ImmediateData", "No"],
  ]);
  const immediate = await initiator.write(write10(0, 1), pattern(512));
  assert.equal(senseText(immediate.sense), "b/0c/0c");
  const offsets = { write: true, expectedLength: 1024 };
  const tag = initiator.command(write10(0, 2), offsets);
  const { targetTransferTag } = initiator.takeAnswer(readyToTransfer).values;
  const part = { initiatorTaskTag: tag, targetTransferTag };
  initiator.send(dataOut, { ...part, bufferOffset: 512, final: true }, pattern(512));
  assert.equal(senseText((await initiator.outcome()).sense), "b/0c/0d");
  // Data in flight for the ended command are dropped.
  initiator.send(dataOut, { ...part, bufferOffset: 0, final: true }, pattern(1024));
  assert.deepEqual(initiator.takeAnswers(), []);
  assert.equal((await initiator.read(testUnitReady, 0)).status, 0);
});

test("a write flagged as a read is refused without an R2T", async () => {
  const { initiator } = await attach();
  const outcome = await initiator.read(write10(0, 1), 512);
  assert.equal(senseText(outcome.sense), "5/0e/03");
});

test("Data-Out beyond the negotiated or requested length is refused", async () => {
  const { initiator } = await attach([
    ["InitialR2T", "No"],
    ["FirstBurstLength", "1024"],
  ]);
  const expected = (expectedLength: number) => ({ write: true, expectedLength });
  initiator.command(write10(0, 1), expected(512), pattern(1024));
  assert.equal(senseText((await initiator.outcome()).sense), "b/0c/0d");
  initiator.command(write10(0, 8), expected(4096), pattern(1536));
  assert.equal(senseText((await initiator.outcome()).sense), "b/0c/0d");
  const sent = initiator.command(write10(0, 8), { ...expected(4096), final: false }, pattern(512));
  const unsolicited = { initiatorTaskTag: sent, targetTransferTag: noTag, bufferOffset: 512 };
  initiator.send(dataOut, { ...unsolicited, final: true }, pattern(1024));
  assert.equal(senseText((await initiator.outcome()).sense), "b/0c/0d");
  for (const [length, final, tagOffset] of [
    [1024, true, 0],
    [512, false, 0],
    [256, true, 0],
    [512, true, 1],
  ] as const) {
    const initiatorTaskTag = initiator.command(write10(0, 1), expected(512));
    const r2t = initiator.takeAnswer(readyToTransfer).values;
    const targetTransferTag = r2t.targetTransferTag + tagOffset;
    initiator.send(dataOut, { initiatorTaskTag, targetTransferTag, final }, pattern(length));
    assert.equal(senseText((await initiator.outcome()).sense), "b/0c/0d");
  }
});

test("a command is answered BUSY if the volume grew while its data were in flight", async () => {
  const { initiator, volume } = await attach(undefined, 1 << 20);
  await initiator.askPortGroups();
  for (const cdb of [write10(2048, 1), blockCommand(0x41, 2048, 1)]) {
    const end = volume.info.sizeBytes / 512;
    cdb.writeUInt32BE(end, 2);
    const values = { write: true, final: false, expectedLength: 512 };
    const initiatorTaskTag = initiator.command(cdb, values);
    volume.grow(volume.info.sizeBytes + (1 << 20));
    // TEST UNIT READY clears the unit attention about the new capacity.
    assert.equal(senseText((await initiator.read(testUnitReady, 0)).sense), "6/2a/09");
    const unsolicited = { initiatorTaskTag, targetTransferTag: noTag, final: true };
    initiator.send(dataOut, unsolicited, pattern(512));
    assert.equal((await initiator.outcome()).status, 0x08);
  }
});

test("commands wait when a session's data would exceed its memory", async () => {
  const { initiator, volume } = await attach(undefined, 2 * sessionDataBytesMax);
  const blocks = transferBytesMax / 512;
  const finish: (() => void)[] = [];
  volume.read = (_offset, lengthBytes) =>
    new Promise((resolve) => {
      finish.push(() => resolve({ ok: true, buffers: [Buffer.alloc(lengthBytes)] }));
    });
  for (let at = 0; at < 4; at += 1) {
    const options = { read: true, expectedLength: transferBytesMax };
    initiator.command(read10(0, blocks - 1), options);
  }
  assert.equal(finish.length, sessionDataBytesMax / transferBytesMax);
  finish[0]!();
  // The command's memory is freed once its data are sent, which takes several event-loop turns.
  for (let turn = 0; turn <= transferBytesMax / dataInTurnBytesMax; turn += 1) await settled();
  assert.equal(finish.length, sessionDataBytesMax / transferBytesMax + 1);
});

test("sessions share the portal's memory, and stuck ones leave each other session some", async () => {
  const { portalGroup, volume } = await attach();
  portalGroup.freeDataBytes = 30 * MiB;
  const finish: (() => void)[] = [];
  const buffers = [Buffer.alloc(MiB)];
  volume.read = () => new Promise((resolve) => finish.push(() => resolve({ ok: true, buffers })));
  const sessions: Session[] = [];
  for (let host = 0; host < 5; host += 1) {
    const initiator = new TestInitiator(portalGroup);
    initiator.login({ target, name: `iqn.2026-11.test:host${host}` });
    await initiator.clearAttention();
    for (let at = 0; at < 100; at += 1) {
      initiator.command(read10(0, MiB / 512), { read: true, expectedLength: MiB });
    }
    sessions.push(initiator.connection.session!);
  }
  const running = () => sessions.map(({ admittedTasks }) => admittedTasks);
  assert.deepEqual(running(), [20, 6, 2, 2, 2]);
  for (let count = 0; count < 150; count += 1) {
    finish.shift()!();
    await settled();
  }
  assert.ok(
    running().every((count) => count >= 4 && count <= 6),
    running().join(),
  );
  for (const session of sessions) endSession(session, "the test is over");
  for (const answer of finish) answer();
  await settled();
  assert.equal(portalGroup.freeDataBytes, 30 * MiB);
});

test("no command starts while the socket queues too much for a session, or for the portal", async () => {
  for (const [budgetBytes, unsentBytes] of [
    [1024 * MiB, unsentBytesMax + 1],
    [6 * MiB, 4 * MiB],
  ] as const) {
    const { initiator } = await attach();
    const { connection } = initiator;
    connection.portalGroup.freeDataBytes = budgetBytes;
    noteUnsent(connection, unsentBytes);
    initiator.command(read10(0, 1), { read: true, expectedLength: 512 });
    await settled();
    assert.deepEqual(initiator.takeAnswers(), []);
    noteUnsent(connection, 0);
    admitTasks(connection.session!);
    await settled();
    initiator.takeAnswer(dataIn);
    assert.equal(connection.portalGroup.freeDataBytes, budgetBytes);
  }
});

test("a large read is sent over several event-loop turns, and can be aborted in between", async () => {
  const bytes = 4 * dataInTurnPdusMax * 512;
  const { initiator } = await attach([["MaxRecvDataSegmentLength", "512"]], bytes);
  const ask = () =>
    initiator.command(read10(0, bytes / 512), { read: true, expectedLength: bytes });
  ask();
  const counts: number[] = [];
  let data: Answer[] = [];
  while (data.at(-1)?.values.hasStatus !== true) {
    // Other requests are served while the read's data are still being sent.
    initiator.ping(Buffer.alloc(0));
    const answers = initiator.takeAnswers();
    assert.equal(answers.at(-1)!.opcode, nopIn.opcode);
    data = answers.slice(0, -1);
    counts.push(data.length);
    await settled();
  }
  assert.deepEqual(
    counts.filter((count) => count > 0),
    new Array(4).fill(dataInTurnPdusMax),
  );
  const tag = ask();
  await settled();
  assert(initiator.takeAnswers().length < 4 * dataInTurnPdusMax);
  const abort = { immediate: true, function: 1, initiatorTaskTag: 9_999, referencedTaskTag: tag };
  initiator.send(taskManagementRequest, { ...abort, cmdSn: initiator.cmdSn });
  await settled();
  await settled();
  assert.equal(initiator.takeAnswers().at(-1)!.opcode, taskManagementResponse.opcode);
  assert.equal(initiator.connection.session!.tasks.size, 0);
});
