import assert from "node:assert/strict";
import { test } from "node:test";
import { giveBack, LentMemory, lend } from "../../brick/memory/lent-memory.ts";
import type { VolumeTask } from "../../brick/volume/volume.ts";
import { scsiStatus } from "../scsi/sense.ts";
import { hex } from "../scsi/testing/commands.ts";
import {
  attach,
  pattern,
  read10,
  settled,
  TestInitiator,
  target,
  write10,
} from "../testing/initiator.ts";
import { deferPauseMs } from "../wire/limits.ts";
import {
  nopIn,
  nopOut,
  noTag,
  taskManagementRequest,
  taskManagementResponse,
} from "../wire/pdu.ts";

const unavailable = { code: "unavailable", reason: "a brick is down" } as const;
const data = pattern(1024);

/** A session whose write has found the volume unavailable, and has not been answered. */
async function deferWrite() {
  const { volume, portalGroup, initiator } = await attach();
  volume.fault = unavailable;
  const tag = initiator.command(write10(0, 2), { write: true, expectedLength: 1024 }, data);
  const nextPing = async (): Promise<number> => {
    await settled();
    portalGroup.clock.advance(deferPauseMs);
    return initiator.takeAnswer(nopIn).values.targetTransferTag;
  };
  const answerPing = (targetTransferTag: number) => {
    const { cmdSn } = initiator;
    initiator.send(nopOut, { immediate: true, initiatorTaskTag: noTag, targetTransferTag, cmdSn });
  };
  const isWritten = async () => {
    await settled();
    const read = await volume.read(0, 1024);
    return read.ok && Buffer.concat(read.buffers).equals(data);
  };
  const ping = await nextPing();
  return { volume, portalGroup, initiator, tag, ping, nextPing, answerPing, isWritten };
}

test("a host without multipath waits for an unavailable volume, and never gets BUSY", async () => {
  const { volume, initiator, ping, nextPing, answerPing, isWritten } = await deferWrite();
  answerPing(ping);
  for (let retries = 0; retries < 100; retries += 1) answerPing(await nextPing());
  const last = await nextPing();
  volume.fault = null;
  answerPing(last);
  assert.equal((await initiator.outcome()).status, scsiStatus.good);
  assert.ok(await isWritten());
});

test("a deferred write waits for proof that its host has not gone elsewhere", async () => {
  const { volume, portalGroup, initiator, ping, nextPing, answerPing, isWritten } =
    await deferWrite();
  answerPing(ping);
  await nextPing();
  volume.fault = null;
  // The host may have sent all of these before the last attempt failed.
  answerPing(ping);
  answerPing(noTag);
  initiator.ping(Buffer.alloc(0));
  portalGroup.clock.advance(10 * deferPauseMs);
  assert.equal(await isWritten(), false);
});

test("a deferred write that is aborted, reset or disconnected ends at once, for good", async () => {
  for (const end of ["abort", "reset", "disconnect"]) {
    const { volume, portalGroup, initiator, tag, ping, answerPing, isWritten } = await deferWrite();
    volume.fault = null;
    if (end === "disconnect") initiator.lose();
    else {
      const asking = end === "abort" ? initiator : new TestInitiator(portalGroup);
      if (end === "reset") asking.login({ target, isid: 2 });
      const request = { immediate: true, initiatorTaskTag: 77, cmdSn: asking.cmdSn };
      const wanted = { function: end === "abort" ? 1 : 5, referencedTaskTag: tag };
      asking.send(taskManagementRequest, { ...request, ...wanted });
      await settled();
      assert.equal(asking.takeAnswer(taskManagementResponse).values.response, 0);
    }
    answerPing(ping);
    assert.equal(await isWritten(), false, end);
    assert.equal(portalGroup.freeDataBytes, Number.MAX_SAFE_INTEGER, end);
  }
});

test("a deferred write is checked again before it runs", async () => {
  const { volume, initiator, ping, answerPing, isWritten } = await deferWrite();
  volume.fault = null;
  volume.info = { ...volume.info, readOnly: true };
  answerPing(ping);
  assert.notEqual((await initiator.outcome()).status, scsiStatus.good);
  assert.equal(await isWritten(), false);
});

test("a deferred write keeps its data when the volume gives their memory back", async (t) => {
  const { volume, initiator, tag, ping, nextPing, answerPing } = await deferWrite();
  const task = initiator.connection.session!.tasks.get(tag)!;
  const pooled = lend(data.length).fill(data);
  task.dataOut = [pooled];
  task.dataOutMemory = new LentMemory();
  task.dataOutMemory.add(() => giveBack(pooled));
  const failing = t.mock.method(volume, "write", async (_: number, __: unknown, at: VolumeTask) => {
    at.memory!.release();
    return { ok: false, fault: unavailable };
  });
  answerPing(ping);
  const last = await nextPing();
  assert.equal(pooled.length, 0, "the memory is back in the pool");
  failing.mock.restore();
  volume.fault = null;
  answerPing(last);
  assert.equal((await initiator.outcome()).status, scsiStatus.good);
  assert.deepEqual((await initiator.read(read10(0, 2), 1024)).data, data);
});

test("a command whose outcome depends on an earlier attempt gets BUSY, and no retry", async () => {
  const keys = hex(`${"00".repeat(8)} ${"11".repeat(8)} ${"00".repeat(8)}`);
  const commands = {
    "COMPARE AND WRITE": ["89 00 0000000000000000 000000 01 00 00", data],
    ORWRITE: ["8b 00 0000000000000000 00000002 00 00", data],
    REGISTER: ["5f 00 00 0000 00000018 00", keys],
    "PREEMPT AND ABORT": ["5f 05 01 0000 00000018 00", keys],
    "BLOCK ERASE": ["48 02 0000000000 0000 00", Buffer.alloc(0)],
    "EXIT FAILURE MODE": ["48 1f 0000000000 0000 00", Buffer.alloc(0)],
  } as const;
  for (const [name, [cdb, bytes]] of Object.entries(commands)) {
    const { volume, initiator } = await attach();
    volume.fault = unavailable;
    initiator.command(hex(cdb), { write: bytes.length > 0, expectedLength: bytes.length }, bytes);
    await settled();
    const statuses = initiator.takeAnswers().map(({ values }) => values.status);
    assert.deepEqual(statuses, [scsiStatus.busy], name);
  }
});
