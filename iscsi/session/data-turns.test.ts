import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import { checkIdle } from "../connection.ts";
import { attach, settled, write10 } from "../testing/initiator.ts";
import { solicitStallMs } from "../wire/limits.ts";
import { dataOut, noTag, readyToTransfer, taskManagementRequest } from "../wire/pdu.ts";

/** Five writes of 1 MiB, whose data have not been sent. */
async function fiveWrites() {
  const keys = Object.entries({ MaxBurstLength: `${MiB}`, InitialR2T: "No" });
  const { initiator, portalGroup } = await attach(keys, 8 * MiB);
  const tags = [0, 1, 2, 3, 4].map((at) =>
    initiator.command(write10(at * 2048, 2048), { write: true, expectedLength: MiB }),
  );
  const transferTags: number[] = [];
  /** The writes that have been asked for their data since the last call. */
  const asked = () => {
    const r2ts = initiator.takeAnswers().filter(({ opcode }) => opcode === readyToTransfer.opcode);
    return r2ts.map(({ values }) => {
      const at = tags.indexOf(values.initiatorTaskTag);
      transferTags[at] = values.targetTransferTag;
      return at;
    });
  };
  /** Sends these eighths of a write's data. */
  const send = (at: number, eighths = [0, 1, 2, 3, 4, 5, 6, 7]) => {
    const task = { initiatorTaskTag: tags[at]!, targetTransferTag: transferTags[at]! };
    for (const dataSn of eighths) {
      const place = { dataSn, bufferOffset: (dataSn * MiB) / 8, final: dataSn === 7 };
      initiator.send(dataOut, { ...task, ...place }, Buffer.alloc(MiB / 8, at + 1));
    }
  };
  const idleFor = (ms: number) => {
    portalGroup.clock.advance(ms);
    checkIdle(initiator.connection, portalGroup.clock.nowMs());
  };
  const abort = (at: number) => {
    const abortTask = { function: 1, referencedTaskTag: tags[at]!, immediate: true };
    const numbers = { initiatorTaskTag: 900, cmdSn: initiator.cmdSn };
    initiator.send(taskManagementRequest, { ...abortTask, ...numbers });
    return settled();
  };
  return { initiator, asked, send, idleFor, abort };
}

test("the oldest writes are asked for their data first, and the next as those arrive", async () => {
  const { asked, send } = await fiveWrites();
  assert.deepEqual(asked(), [0, 1]);
  send(0, [0]);
  assert.deepEqual(asked(), [2]);
  send(0, [1, 2, 3, 4, 5, 6, 7]);
  assert.deepEqual(asked(), []);
  send(2);
  assert.deepEqual(asked(), [3]);
});

test("a write that brings its data along does not wait for a turn", async () => {
  const { initiator, asked } = await fiveWrites();
  asked();
  assert.equal((await initiator.write(write10(12_000, 1), Buffer.alloc(512, 1))).status, 0);
});

test("an aborted write passes its turn on", async () => {
  const { asked, abort } = await fiveWrites();
  asked();
  await abort(0);
  assert.deepEqual(asked(), [2]);
});

test("a write that is aborted before its turn is not kept until then", async () => {
  const { initiator, abort } = await fiveWrites();
  await abort(4);
  assert.equal(initiator.connection.session!.soliciting.size, 4);
});

test("a write that fails passes its turn on", async () => {
  const { asked, send } = await fiveWrites();
  asked();
  send(1, [3]);
  assert.deepEqual(asked(), [2]);
});

test("writes whose data do not come hold up the others only for a while", async () => {
  const { initiator, asked, send, idleFor } = await fiveWrites();
  asked();
  idleFor(solicitStallMs - 1);
  assert.deepEqual(asked(), []);
  idleFor(1);
  assert.deepEqual(asked(), [2, 3, 4]);
  for (const at of [4, 0]) {
    send(at);
    assert.equal((await initiator.outcome()).status, 0);
  }
});

test("the unsolicited data of other writes do not hide such a stall", async () => {
  const { initiator, asked, idleFor } = await fiveWrites();
  asked();
  idleFor(solicitStallMs - 1);
  const small = { write: true, expectedLength: 512, final: false };
  const initiatorTaskTag = initiator.command(write10(12_000, 1), small);
  const fields = { initiatorTaskTag, targetTransferTag: noTag, final: true };
  initiator.send(dataOut, fields, Buffer.alloc(512, 1));
  assert.equal((await initiator.outcome()).status, 0);
  idleFor(1);
  assert.deepEqual(asked(), [2, 3, 4]);
});
