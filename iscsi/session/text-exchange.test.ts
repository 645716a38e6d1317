import assert from "node:assert/strict";
import { test } from "node:test";
import { attach, TestInitiator, testPortalGroup, textOf } from "../testing/initiator.ts";
import { MemoryVolume, memoryDirectory } from "../testing/memory-volume.ts";
import { textBytesMax, textRequestsMax } from "../wire/limits.ts";
import { noTag, reject, textRequest, textResponse } from "../wire/pdu.ts";
import { encodeText } from "../wire/text-keys.ts";

function discovery(volumeCount = 1, bytesMax = "8192"): TestInitiator {
  const volumes = Array.from(
    { length: volumeCount },
    (_, at) => new MemoryVolume(`disk${at}`, 1 << 20),
  );
  const initiator = new TestInitiator(testPortalGroup(memoryDirectory(volumes)));
  initiator.login({ target: "", keys: [["MaxRecvDataSegmentLength", bytesMax]] });
  return initiator;
}

function send(initiator: TestInitiator, text: string, fields: object = {}): void {
  const fixed = { immediate: true, initiatorTaskTag: 9, targetTransferTag: noTag, final: true };
  const values = { ...fixed, cmdSn: initiator.cmdSn, ...fields };
  initiator.send(textRequest, values, Buffer.from(text));
}

test("a text request may be split into parts at any byte", () => {
  const initiator = discovery();
  send(initiator, "SendTar", { continue: true, final: false });
  const more = initiator.takeAnswer(textResponse);
  assert.equal(more.values.final, false);
  assert.equal(more.data.length, 0);
  const { targetTransferTag } = more.values;
  assert.notEqual(targetTransferTag, noTag);
  send(initiator, "gets=All\0", { targetTransferTag });
  const answer = initiator.takeAnswer(textResponse);
  assert.equal(answer.values.final, true);
  assert.equal(answer.values.targetTransferTag, noTag);
  assert.equal(textOf(answer).get("TargetName"), "iqn.2026-11.endisk:disk0");
});

test("a Text Request without the Final bit gets a response without it", () => {
  const initiator = discovery();
  send(initiator, "X-a=1\0", { final: false });
  const first = initiator.takeAnswer(textResponse);
  assert.equal(first.values.final, false);
  assert.equal(textOf(first).get("X-a"), "NotUnderstood");
  const { targetTransferTag } = first.values;
  send(initiator, "X-b=1\0", { targetTransferTag });
  const last = initiator.takeAnswer(textResponse);
  assert.equal(last.values.final, true);
  assert.deepEqual([...textOf(last).keys()], ["X-b"]);
});

test("a request without a transfer tag begins a new exchange", () => {
  const initiator = discovery(60, "512");
  send(initiator, "SendTargets=All\0");
  const { targetTransferTag } = initiator.takeAnswer(textResponse).values;
  send(initiator, "X-a=1\0");
  assert.equal(textOf(initiator.takeAnswer(textResponse)).get("X-a"), "NotUnderstood");
  send(initiator, "", { targetTransferTag });
  assert.equal(initiator.takeAnswer(reject).values.reason, 0x09);
});

for (const [what, text, fields, reason] of [
  ["C and F together", "X-a=1\0", { continue: true }, 0x04],
  ["an unknown transfer tag", "X-a=1\0", { targetTransferTag: 77 }, 0x09],
  ["no task tag", "X-a=1\0", { initiatorTaskTag: noTag }, 0x04],
  ["no pairs", "hello\0", {}, 0x04],
  ["a key twice", "X-a=1\0X-a=2\0", {}, 0x04],
] as const) {
  test(`a text request with ${what} is rejected`, () => {
    const initiator = discovery();
    send(initiator, text, fields);
    assert.equal(initiator.takeAnswer(reject).values.reason, reason);
    send(initiator, "X-a=1\0");
    initiator.takeAnswer(textResponse);
  });
}

test("new text is rejected until the initiator has fetched the whole response", () => {
  const initiator = discovery(60, "512");
  send(initiator, "SendTargets=All\0");
  const { targetTransferTag } = initiator.takeAnswer(textResponse).values;
  send(initiator, "X-a=1\0", { targetTransferTag });
  assert.equal(initiator.takeAnswer(reject).values.reason, 0x04);
});

test("the length of a text exchange is limited, in bytes and in requests", () => {
  for (const [piece, most] of [
    [`X-a=${"y".repeat(8000)}`, Math.floor(textBytesMax / 8004)],
    ["y", textRequestsMax],
  ] as const) {
    const initiator = discovery();
    let targetTransferTag = noTag;
    for (let at = 0; at < most; at += 1) {
      send(initiator, piece, { targetTransferTag, continue: true, final: false });
      targetTransferTag = initiator.takeAnswer(textResponse).values.targetTransferTag;
    }
    send(initiator, piece, { targetTransferTag, continue: true, final: false });
    assert.equal(initiator.takeAnswer(reject).values.reason, 0x04);
    assert.equal(initiator.connection.session?.text, null);
  }
});

test("MaxRecvDataSegmentLength may be declared again after login, other keys may not", async () => {
  const { initiator } = await attach();
  const pairs = encodeText([
    ["MaxRecvDataSegmentLength", "1024"],
    ["MaxBurstLength", "4096"],
    ["X-a", "1"],
  ]);
  send(initiator, pairs.toString());
  assert.deepEqual(Object.fromEntries(textOf(initiator.takeAnswer(textResponse))), {
    MaxBurstLength: "Reject",
    "X-a": "NotUnderstood",
  });
  assert.equal(initiator.connection.session?.parameters.initiatorDataBytesMax, 1024);
  send(initiator, "MaxRecvDataSegmentLength=1\0");
  const answer = textOf(initiator.takeAnswer(textResponse));
  assert.equal(answer.get("MaxRecvDataSegmentLength"), "Reject");
});
