import assert from "node:assert/strict";
import { test } from "node:test";
import {
  attach,
  pattern,
  read10,
  senseText,
  settled,
  TestInitiator,
  target,
  testPortalGroup,
  testUnitReady,
  write10,
} from "../testing/initiator.ts";
import { MemoryVolume, memoryDirectory } from "../testing/memory-volume.ts";
import {
  commandWindow,
  heldDataBytesMax,
  immediateTasksMax,
  outstandingR2tMax,
  receiveDataBytesMax,
  sessionDataBytesMax,
} from "../wire/limits.ts";
import {
  common,
  dataOut,
  logoutRequest,
  logoutResponse,
  nopIn,
  nopOut,
  noTag,
  readyToTransfer,
  reject,
  scsiCommand,
  scsiResponse,
  snackRequest,
  taskManagementRequest,
  taskManagementResponse,
} from "../wire/pdu.ts";

/** How the target answers protocol errors at error recovery level 0. */

test("a wrong header digest ends the connection without an answer", async () => {
  const { initiator } = await attach([["HeaderDigest", "CRC32C"]]);
  const ping = { immediate: true, initiatorTaskTag: 7, targetTransferTag: noTag };
  const bytes = initiator.encode(nopOut, { ...ping, cmdSn: initiator.cmdSn });
  bytes[20]! ^= 1;
  initiator.sendBytes(bytes);
  assert.deepEqual(initiator.takeAnswers(), []);
  assert.equal(initiator.connection.closing, "afterFlush");
});

test("damaged Data-Out is rejected, and its command fails once all data have arrived", async () => {
  const { initiator } = await attach([
    ["DataDigest", "CRC32C"],
    ["MaxBurstLength", "1024"],
    ["MaxOutstandingR2T", "2"],
  ]);
  const data = pattern(2048);
  const tag = initiator.command(write10(0, 4), { write: true, expectedLength: 2048 });
  const asked = initiator.takeAnswers();
  assert.equal(asked.length, 2);
  const part = (index: number) =>
    initiator.encode(
      dataOut,
      {
        initiatorTaskTag: tag,
        targetTransferTag: asked[index]!.values.targetTransferTag,
        bufferOffset: index * 1024,
        final: true,
      },
      data.subarray(index * 1024, (index + 1) * 1024),
    );
  const damaged = part(0);
  damaged[60]! ^= 1;
  initiator.sendBytes(damaged);
  const rejected = initiator.takeAnswer(reject);
  assert.equal(rejected.values.reason, 0x02);
  assert.equal(common.opcode.get(rejected.data), dataOut.opcode);
  initiator.sendBytes(part(1));
  const { status, sense } = await initiator.outcome();
  assert.equal(status, 2);
  assert.equal(senseText(sense), "b/47/05");
  assert.equal(initiator.connection.closing, null, "the session goes on");
  assert.deepEqual((await initiator.read(read10(0, 1), 512)).data, Buffer.alloc(512));
});

test("a task with damaged Data-Out can be aborted before the remaining data arrive", async () => {
  const { initiator } = await attach([["DataDigest", "CRC32C"]]);
  const tag = initiator.command(write10(0, 2), { write: true, expectedLength: 1024 });
  const { targetTransferTag } = initiator.takeAnswer(readyToTransfer).values;
  const bytes = initiator.encode(
    dataOut,
    { initiatorTaskTag: tag, targetTransferTag },
    pattern(512),
  );
  bytes[60]! ^= 1;
  initiator.sendBytes(bytes);
  initiator.takeAnswer(reject);
  const abort = { immediate: true, function: 1, referencedTaskTag: tag, cmdSn: initiator.cmdSn };
  initiator.send(taskManagementRequest, abort);
  assert.equal(initiator.takeAnswer(taskManagementResponse).values.response, 0);
});

test("a data digest error in a non-immediate request closes the connection", async () => {
  const { initiator } = await attach([["DataDigest", "CRC32C"]]);
  const ping = { initiatorTaskTag: 7, targetTransferTag: noTag, cmdSn: initiator.cmdSn };
  const damaged = (bytes: Buffer) => {
    bytes[50]! ^= 1;
    return bytes;
  };
  const data = Buffer.from("data");
  initiator.sendBytes(damaged(initiator.encode(nopOut, { ...ping, immediate: true }, data)));
  assert.equal(initiator.takeAnswer(reject).values.reason, 0x02);
  assert.equal(initiator.connection.closing, null);
  initiator.ping(data);
  initiator.takeAnswer(nopIn);
  const options = { initiatorTaskTag: 8, write: true, final: true, expectedLength: 512 };
  const command = { ...options, cmdSn: initiator.cmdSn, cdb: Buffer.alloc(16) };
  initiator.sendBytes(damaged(initiator.encode(scsiCommand, command, pattern(512))));
  assert.equal(initiator.takeAnswer(reject).values.reason, 0x02);
  assert.equal(initiator.connection.closing, "afterFlush");
});

test("a PDU that announces more data than allowed is rejected as soon as its header arrives", async () => {
  const { initiator } = await attach();
  const bhs = Buffer.alloc(48);
  bhs[0] = dataOut.opcode;
  common.dataLength.set(bhs, 0xff_ffff);
  initiator.sendBytes(bhs);
  assert.equal(initiator.takeAnswer(reject).values.reason, 0x04);
  assert.equal(initiator.connection.closing, "afterFlush");
});

test("a PDU may carry 8192 bytes of data until the target declares a higher limit", () => {
  const portalGroup = testPortalGroup(memoryDirectory([new MemoryVolume("disk", 1 << 20)]));
  const initiator = new TestInitiator(portalGroup);
  // Skips the operational stage, so no operational key is negotiated.
  initiator.sendLogin(
    [
      ["InitiatorName", "iqn.2026-11.test:initiator"],
      ["TargetName", target],
    ],
    { transit: true, currentStage: 0, nextStage: 3, isid: Buffer.from("800000000001", "hex") },
  );
  initiator.takeAnswers();
  assert.equal(initiator.connection.phase, "full");
  initiator.ping(Buffer.alloc(8192));
  initiator.takeAnswer(nopIn);
  const other = new TestInitiator(portalGroup);
  other.login({ target, isid: 2 });
  const most = other.connection.session!.parameters.targetDataBytesMax;
  assert.equal(most, receiveDataBytesMax);
  initiator.ping(Buffer.alloc(8196));
  assert.equal(initiator.takeAnswer(reject).values.reason, 0x04);
});

for (const [what, fields, reason] of [
  ["an opcode of the target", { opcode: nopIn.opcode }, 0x05],
  ["an unknown opcode, immediate", { opcode: 0x07 | 0x40 }, 0x05],
  ["a SNACK", { opcode: snackRequest.opcode }, 0x03],
  ["a numbered NOP-Out without a tag", { opcode: nopOut.opcode, tag: noTag }, 0x04],
  ["a command without a tag", { opcode: scsiCommand.opcode, tag: noTag }, 0x04],
  ["a command with ACA", { opcode: scsiCommand.opcode, flags: 0x84 }, 0x09],
  ["a logout with an unknown reason", { opcode: logoutRequest.opcode, flags: 0x85 }, 0x09],
] as const) {
  test(`${what} is rejected with ${reason}, and the session continues`, async () => {
    const { initiator } = await attach();
    const bhs = Buffer.alloc(48);
    bhs[0] = fields.opcode;
    bhs[1] = "flags" in fields ? fields.flags : 0x80;
    bhs.writeUInt32BE("tag" in fields ? fields.tag : 9, 16);
    bhs.writeUInt32BE(noTag, 20);
    bhs.writeUInt32BE(initiator.cmdSn, 24);
    initiator.sendBytes(bhs);
    const answer = initiator.takeAnswer(reject);
    assert.equal(answer.values.reason, reason);
    assert.deepEqual(answer.data, bhs);
    initiator.cmdSn = initiator.connection.session!.expCmdSn;
    assert.equal((await initiator.read(testUnitReady, 0)).status, 0);
  });
}

test("Data-Out without a task is dropped", async () => {
  const { initiator } = await attach();
  initiator.send(dataOut, { initiatorTaskTag: 99, targetTransferTag: 5 }, pattern(512));
  assert.deepEqual(initiator.takeAnswers(), []);
  assert.equal((await initiator.read(testUnitReady, 0)).status, 0);
});

test("too many immediate commands are rejected", async () => {
  const { initiator, volume } = await attach();
  volume.read = () => new Promise(() => {});
  const options = { immediate: true, read: true, expectedLength: 512 };
  for (let at = 0; at < immediateTasksMax; at += 1) initiator.command(read10(0, 1), options);
  assert.deepEqual(initiator.takeAnswers(), []);
  initiator.command(read10(0, 1), options);
  assert.equal(initiator.takeAnswer(reject).values.reason, 0x06);
});

test("too many task management requests are rejected, even when queued after a reset", async () => {
  const { initiator, volume } = await attach();
  volume.changeUnit = () => new Promise(() => {});
  const request = { immediate: true, initiatorTaskTag: 5, function: 5, cmdSn: initiator.cmdSn };
  for (let at = 0; at < immediateTasksMax; at += 1) {
    initiator.send(taskManagementRequest, request);
  }
  assert.deepEqual(initiator.takeAnswers(), []);
  initiator.send(taskManagementRequest, request);
  assert.equal(initiator.takeAnswer(reject).values.reason, 0x06);
});

test("an out-of-order request is rejected if it carries too much data to keep in memory", async () => {
  const { initiator } = await attach();
  const first = initiator.cmdSn;
  const ping = { initiatorTaskTag: 7, targetTransferTag: noTag };
  initiator.send(nopOut, { ...ping, cmdSn: first + 1 }, Buffer.alloc(heldDataBytesMax));
  assert.deepEqual(initiator.takeAnswers(), []);
  initiator.send(nopOut, { ...ping, cmdSn: first + 2 }, Buffer.alloc(heldDataBytesMax + 4));
  assert.equal(initiator.takeAnswer(reject).values.reason, 0x04);
  initiator.command(testUnitReady, { cmdSn: first });
  await settled();
  const [status, echo] = initiator.takeAnswers();
  assert.equal(status?.opcode, scsiResponse.opcode);
  assert.equal(echo?.data.length, heldDataBytesMax);
  const { expCmdSn, maxCmdSn } = initiator.connection.session!;
  assert.deepEqual([expCmdSn, maxCmdSn], [first + 3, first + 3 + commandWindow - 1]);
});

test("a flood of writes never solicits more data than the session's memory limit", async () => {
  const { initiator } = await attach(
    [
      ["MaxBurstLength", "65536"],
      ["MaxOutstandingR2T", "65535"],
    ],
    128 << 20,
  );
  const blocks = 0xffff;
  const tags = new Set<number>();
  for (let at = 0; at < commandWindow; at += 1) {
    tags.add(initiator.command(write10(0, blocks), { write: true, expectedLength: blocks * 512 }));
  }
  const asked = initiator.takeAnswers();
  const byTask = new Map<number, number>();
  let bytes = 0;
  for (const { opcode, values } of asked) {
    assert.equal(opcode, readyToTransfer.opcode);
    byTask.set(values.initiatorTaskTag, (byTask.get(values.initiatorTaskTag) ?? 0) + 1);
    bytes += values.desiredLength;
  }
  assert.equal(Math.max(...byTask.values()), outstandingR2tMax);
  assert(byTask.size * blocks * 512 <= sessionDataBytesMax, `${byTask.size} commands`);
  assert(bytes <= byTask.size * outstandingR2tMax * 65_536);
  // Further commands are outside the command window, and are ignored.
  for (let at = 0; at < commandWindow; at += 1) {
    initiator.command(write10(0, blocks), { write: true, expectedLength: blocks * 512 });
  }
  assert.deepEqual(initiator.takeAnswers(), []);
  assert.equal(initiator.connection.session!.tasks.size, commandWindow);
});

test("aborting a command that has not arrived fills its gap in CmdSN", async () => {
  const { initiator } = await attach();
  const first = initiator.cmdSn;
  const late = initiator.command(testUnitReady, { cmdSn: first + 1 });
  const abort = { immediate: true, initiatorTaskTag: 5, function: 1, referencedTaskTag: 77 };
  initiator.send(taskManagementRequest, { ...abort, refCmdSn: first, cmdSn: first + 2 });
  await settled();
  const [status, response] = initiator.takeAnswers();
  assert.equal(status?.values.initiatorTaskTag, late, "nothing is missing before it any more");
  assert.equal(response?.values.response, 0);
  assert.equal(response?.values.maxCmdSn, first + 2 + commandWindow - 1);
  initiator.command(testUnitReady, { cmdSn: first });
  await settled();
  assert.deepEqual(initiator.takeAnswers(), [], "the aborted one is not carried out");
  // A CmdSN that has passed or is outside the window gets "task does not exist".
  for (const refCmdSn of [first, first + 2, first + commandWindow + 5]) {
    initiator.send(taskManagementRequest, { ...abort, refCmdSn, cmdSn: first + 2 });
    assert.equal(initiator.takeAnswer(taskManagementResponse).values.response, 1);
  }
});

test("CmdSN, the command window and StatSN wrap at 2^32", async () => {
  const portalGroup = testPortalGroup(memoryDirectory([new MemoryVolume("disk", 1 << 20)]));
  const initiator = new TestInitiator(portalGroup);
  initiator.cmdSn = 0xffff_fff0;
  initiator.connection.statSn = 0xffff_fff8;
  initiator.login({ target });
  await initiator.clearAttention();
  let statSn = initiator.connection.statSn;
  for (let at = 0; at < 40; at += 1) {
    initiator.command(testUnitReady, { cmdSn: initiator.cmdSn });
    initiator.cmdSn = (initiator.cmdSn + 1) >>> 0;
    await settled();
    const { values } = initiator.takeAnswer(scsiResponse);
    assert.equal(values.expCmdSn, initiator.cmdSn);
    assert.equal(values.maxCmdSn, (initiator.cmdSn + commandWindow - 1) >>> 0);
    assert.equal(values.statSn, statSn);
    statSn = (statSn + 1) >>> 0;
  }
  assert.equal(initiator.cmdSn, 25);
  assert.equal(initiator.connection.statSn, statSn);
});

test("a discovery session rejects commands and task management", () => {
  const portalGroup = testPortalGroup(memoryDirectory([new MemoryVolume("disk", 1 << 20)]));
  const initiator = new TestInitiator(portalGroup);
  initiator.login({ target: "" });
  initiator.command(testUnitReady);
  assert.equal(initiator.takeAnswer(reject).values.reason, 0x04);
  initiator.send(taskManagementRequest, { immediate: true, function: 6, cmdSn: initiator.cmdSn });
  assert.equal(initiator.takeAnswer(reject).values.reason, 0x04);
  initiator.ping(Buffer.from("still here"));
  initiator.takeAnswer(nopIn);
});

test("PDUs after a Logout Request are ignored, and the session ends", async () => {
  const { initiator, volume } = await attach();
  let end = () => {};
  volume.write = () =>
    new Promise((resolve) => {
      end = () => resolve({ ok: true });
    });
  initiator.command(write10(0, 1), { write: true, expectedLength: 512 }, pattern(512));
  initiator.send(logoutRequest, { immediate: true, initiatorTaskTag: 6, cmdSn: initiator.cmdSn });
  initiator.command(testUnitReady);
  initiator.ping(Buffer.from("late"));
  await settled();
  assert.deepEqual(initiator.takeAnswers(), []);
  end();
  await settled();
  assert.equal(initiator.takeAnswer(logoutResponse).values.response, 0);
});

test("logout of an unknown connection and logout for recovery are refused", async () => {
  const { initiator } = await attach();
  const ask = (fields: object) => {
    const request = { immediate: true, initiatorTaskTag: 6, cmdSn: initiator.cmdSn };
    initiator.send(logoutRequest, { ...request, ...fields });
    return initiator.takeAnswer(logoutResponse).values.response;
  };
  assert.equal(ask({ reason: 1, connectionId: 9 }), 1);
  assert.equal(ask({ reason: 2, connectionId: 3 }), 2);
  assert.equal(ask({ reason: 1, connectionId: 3 }), 0);
  assert.equal(initiator.connection.closing, "afterFlush");
});

test("small Data-Out PDUs do not pin their large receive buffers", async () => {
  const { initiator, volume } = await attach([["InitialR2T", "No"]], 1 << 20);
  const written: Buffer[] = [];
  const write = volume.write.bind(volume);
  volume.write = (offset, data, task) => {
    written.push(...data);
    return write(offset, data, task);
  };
  const data = pattern(64 << 10);
  const options = { write: true, final: false, expectedLength: data.length };
  const tag = initiator.command(write10(0, 128), options);
  const pieceBytes = 64;
  for (let at = 0; at < data.length; at += pieceBytes) {
    const fields = { initiatorTaskTag: tag, targetTransferTag: noTag, bufferOffset: at };
    const final = at + pieceBytes === data.length;
    const piece = data.subarray(at, at + pieceBytes);
    const bytes = initiator.encode(dataOut, { ...fields, dataSn: at / pieceBytes, final }, piece);
    // Like a socket read, the PDU sits at the start of a large buffer.
    const chunk = Buffer.allocUnsafeSlow(64 << 10);
    bytes.copy(chunk);
    initiator.sendBytes(chunk.subarray(0, bytes.length));
  }
  assert.equal((await initiator.outcome()).status, 0);
  assert(written.length <= 2, `${written.length} buffers`);
  const kept = new Set(written.map((buffer) => buffer.buffer));
  const bytesKept = [...kept].reduce((sum, { byteLength }) => sum + byteLength, 0);
  assert(bytesKept <= 2 * data.length, `${bytesKept} B`);
  assert.deepEqual((await initiator.read(read10(0, 128), data.length)).data, data);
});
