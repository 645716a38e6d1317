import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { encodeFrameHeader, frameHeaderBytes } from "../../brick/rpc/frame.ts";
import { raftLimits } from "./raft-limits.ts";
import { decodeRecord, encodeRecords, recordsOf } from "./raft-log-format.ts";
import { decodeRaftMessage, encodeRaftMessage } from "./raft-messages.ts";
import {
  decodeHardState,
  decodeSnapshotFile,
  encodeHardState,
  encodeSnapshotFile,
} from "./raft-state-format.ts";
import { configuration, entries, raftSamples } from "./testing/raft-samples.ts";

test("every message type survives encoding and decoding", () => {
  for (const message of raftSamples) {
    const decoded = decodeRaftMessage(Buffer.concat(encodeRaftMessage(message)));
    assert.deepEqual(decoded, { ok: true, message });
  }
});

test("a message that is truncated or has trailing bytes is rejected as malformed", () => {
  for (const message of raftSamples) {
    const bytes = Buffer.concat(encodeRaftMessage(message));
    for (let length = 0; length < bytes.length; length += 1) {
      assert.equal(decodeRaftMessage(bytes.subarray(0, length)).ok, false, message.type);
    }
    assert.equal(decodeRaftMessage(Buffer.concat([bytes, Buffer.alloc(1)])).ok, false);
  }
});

test("decoding random or corrupted bytes never throws", async () => {
  const mutated = fc.tuple(
    fc.constantFrom(...raftSamples),
    fc.array(fc.tuple(fc.nat(200), fc.nat(255)), { minLength: 1, maxLength: 6 }),
  );
  await fc.assert(
    fc.property(mutated, ([message, changes]) => {
      const bytes = Buffer.concat(encodeRaftMessage(message));
      for (const [at, value] of changes) bytes[at % bytes.length] = value;
      decodeRaftMessage(bytes);
    }),
    { numRuns: 3000 },
  );
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 300 }), (bytes) => {
      decodeRaftMessage(Buffer.from(bytes));
    }),
    { numRuns: 2000 },
  );
});

test("an append with inconsistent indexes or terms is rejected as malformed", () => {
  const [message] = raftSamples.filter((sample) => sample.type === "append");
  assert(message?.type === "append");
  for (const wrong of [
    { ...message, entries: [entries[1]!] },
    { ...message, entries: [entries[0]!, { ...entries[1]!, term: 2 }] },
    { ...message, term: 3, entries: [entries[0]!, entries[1]!] },
    { ...message, previousTerm: 9, entries: [] },
  ]) {
    assert.equal(decodeRaftMessage(Buffer.concat(encodeRaftMessage(wrong))).ok, false);
  }
});

test("the on-disk formats match their golden bytes", () => {
  const state = { term: 7, votedFor: 3, healing: { throughIndex: 9, term: 6 } };
  const hardState = encodeHardState({ sequence: 5, state });
  assert.deepEqual(decodeHardState(hardState), { sequence: 5, state });
  assert.equal(hardState.toString("hex"), golden.hardState);
  const snapshot = { index: 10, term: 4, configuration, data: Buffer.from("state") };
  const file = Buffer.concat(encodeSnapshotFile(snapshot));
  assert.deepEqual(decodeSnapshotFile(file), snapshot);
  assert.equal(file.toString("hex"), golden.snapshot);
  const log = Buffer.concat(encodeRecords(logRecords(), { file: 3, offsetBytes: 64 }));
  assert.equal(log.toString("hex"), golden.log);
});

test("a log record is valid only in the file and at the offset where it was written", () => {
  const log = Buffer.concat([
    Buffer.alloc(64),
    ...encodeRecords(logRecords(), { file: 3, offsetBytes: 64 }),
  ]);
  assert.equal(decodeRecord(log, { file: 3, offsetBytes: 64 })?.kind, "begin");
  assert.equal(decodeRecord(log, { file: 4, offsetBytes: 64 }), null);
  assert.equal(decodeRecord(log.subarray(8), { file: 3, offsetBytes: 56 }), null);
});

function logRecords() {
  const work = {
    type: "persist" as const,
    ticket: 1,
    hardState: null,
    snapshot: null,
    resetsLog: false,
    cutAfterIndex: 7,
    repairs: [],
    entries,
    compactThroughIndex: 0,
  };
  return recordsOf([work], 12);
}

const golden = {
  hardState:
    "454e4476010000030000000000000005000000000000000701000000000000000000000000000009000000000000000670088051",
  snapshot:
    "454e446e01000000000000000000000a00000000000000040000000e0000000000000005a393d2fb000000009019aef9010000020002000100030002ffff7374617465",
  log: "454e446c01040000000000000000000c0000000000000004000000000000000000000030f338ba7f00000003de2db194000000000000000800000000000000030000000000000001000000000000000900000000000000040000000000000002454e446c01030000000000000000000c00000000000000070000000000000000000000000000000000000003e9a8fa48454e446c01010300000000000000000c00000000000000080000000000000003000000000000000000000003cca17ff7454e446c01010200000000000000000c000000000000000900000000000000040000000e665bbe0300000003032d94ac010000020002000100030002ffff0000454e446c01010100000000000000000c000000000000000a000000000000000400000007422c6a1500000003c670a6177061796c6f616400",
};

test("the largest allowed proposal fits in one message between bricks", () => {
  const payload = Buffer.alloc(raftLimits.payloadBytesMax);
  const entries = [{ index: 1, term: 1, kind: "command" as const, payload }];
  const head = { previousIndex: 0, previousTerm: 0, commitIndex: 0 };
  const body = encodeRaftMessage({ type: "append", term: 1, ...head, entries });
  const message = { type: 1, request: 0, reply: false, boot: 1, body };
  encodeFrameHeader(message, { from: 1, version: 2 }, Buffer.alloc(frameHeaderBytes), 0);
});
