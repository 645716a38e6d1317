import assert from "node:assert/strict";
import { test } from "node:test";
import {
  decodeTail,
  encodeRecords,
  encodeTail,
  recordsOf,
  type Tail,
  tailSlotBytes,
} from "./raft-log-format.ts";
import { replayLog, unknownIndex } from "./raft-log-replay.ts";
import type { Entry, PersistEffect } from "./raft-types.ts";

const nothing = { index: 0, term: 0 };

function entries(first: number, terms: readonly number[]): Entry[] {
  return terms.map((term, at) => {
    const index = first + at;
    return { index, term, kind: "command", payload: Buffer.from(`${index}.${term}`) };
  });
}

/** Encodes a log file with these batches. A null skips that batch number. */
function fileOf(batches: readonly (readonly Entry[] | null)[]): Buffer {
  let bytes = Buffer.alloc(0);
  for (const [at, batch] of batches.entries()) {
    if (batch === null) continue;
    const work: PersistEffect = {
      type: "persist",
      ticket: 1,
      hardState: null,
      snapshot: null,
      resetsLog: false,
      cutAfterIndex: null,
      repairs: [],
      entries: batch,
      compactThroughIndex: 0,
    };
    const records = recordsOf([work], at + 1);
    bytes = Buffer.concat([
      bytes,
      ...encodeRecords(records, { file: 1, offsetBytes: bytes.length }),
    ]);
  }
  return bytes;
}

function replay(bytes: Buffer, latest: Tail, isLast = true) {
  return replayLog([{ number: 1, bytes }], { latest, isLast }, nothing);
}

test("a corrupt last batch that was never flushed is a torn write", () => {
  const good = fileOf([entries(1, [1, 1])]);
  const bytes = fileOf([entries(1, [1, 1]), entries(3, [1])]);
  bytes[bytes.length - 6]! ^= 1;
  const { torn, log, mustRestart, nextBatch } = replay(bytes, {
    batch: 1,
    lastIndex: 2,
    lastTerm: 1,
  });
  assert.deepEqual(torn, { file: 1, atBytes: good.length });
  assert.deepEqual(log, entries(1, [1, 1]));
  assert.equal(mustRestart, false);
  assert.equal(nextBatch, 2);
});

test("a corrupt last batch that was flushed is damage: its entries await repair", () => {
  const bytes = fileOf([entries(1, [1, 1]), entries(3, [1])]);
  bytes[bytes.length - 6]! ^= 1;
  const { torn, log } = replay(bytes, { batch: 2, lastIndex: 3, lastTerm: 1 });
  assert.equal(torn, null);
  assert.deepEqual(log, [...entries(1, [1, 1]), { index: 3, term: 1 }]);
});

test("a corrupt batch followed by intact ones is damage: its entries await repair", () => {
  const bytes = fileOf([entries(1, [1, 1]), entries(3, [1]), entries(4, [1])]);
  const at = bytes.indexOf("3.1");
  bytes[at]! ^= 1;
  const tail = { batch: 3, lastIndex: 4, lastTerm: 1 };
  const { torn, log, lostThroughIndex, damage } = replay(bytes, tail);
  assert(damage.some(({ fromBytes, toBytes }) => fromBytes <= at && at < toBytes));
  assert.equal(torn, null);
  assert.equal(lostThroughIndex, null);
  assert.deepEqual(log, [...entries(1, [1, 1]), { index: 3, term: 1 }, ...entries(4, [1])]);
});

test("entries missing between two entries of one term are inferred to have that term", () => {
  const bytes = fileOf([entries(1, [1, 1]), null, entries(5, [1])]);
  const { log, lostThroughIndex } = replay(bytes, { batch: 3, lastIndex: 5, lastTerm: 1 });
  assert.equal(lostThroughIndex, null);
  const holes = [3, 4].map((index) => ({ index, term: 1 }));
  assert.deepEqual(log, [...entries(1, [1, 1]), ...holes, ...entries(5, [1])]);
});

test("entries after a missing batch are dropped if the term changed across the gap", () => {
  // The missing batch had entry 3 of term 2.
  const bytes = fileOf([entries(1, [1, 1, 1]), null, entries(4, [2])]);
  const { log, lostThroughIndex } = replay(bytes, { batch: 3, lastIndex: 4, lastTerm: 2 });
  assert.equal(lostThroughIndex, 4);
  assert.deepEqual(log, entries(1, [1, 1, 1]));
});

test("a missing batch that the snapshot covers costs no later entry, whatever its term", () => {
  const bytes = fileOf([entries(1, [1]), null, entries(3, [1, 2, 2])]);
  const tail = { latest: { batch: 3, lastIndex: 5, lastTerm: 2 }, isLast: true };
  const after = (index: number, term: number) => {
    const { log, lostThroughIndex } = replayLog([{ number: 1, bytes }], tail, { index, term });
    return [log, lostThroughIndex];
  };
  assert.deepEqual(after(4, 2), [entries(5, [2]), null]);
  // These snapshots are a later leader's, and contradict the log.
  assert.deepEqual(after(3, 3), [[], null]);
  assert.deepEqual(after(2, 3), [[], 5]);
});

test("a flushed batch that vanished from the log is detected by the file `tail`", () => {
  const bytes = fileOf([entries(1, [1, 1])]);
  const same = replay(bytes, { batch: 2, lastIndex: 4, lastTerm: 1 });
  assert.deepEqual(same.log, [...entries(1, [1, 1]), { index: 3, term: 1 }, { index: 4, term: 1 }]);
  const later = replay(bytes, { batch: 2, lastIndex: 4, lastTerm: 2 });
  assert.equal(later.lostThroughIndex, 4);
});

test("the extent of a loss is unknown if the log's end and the file `tail` are damaged", () => {
  const bytes = fileOf([entries(1, [1, 1]), entries(3, [1])]);
  bytes.fill(0x55, fileOf([entries(1, [1, 1])]).length);
  const before = { batch: 1, lastIndex: 2, lastTerm: 1 };
  // Without `tail` this cannot be dismissed as a torn write: it may hold acknowledged entries.
  const { torn, log, lostThroughIndex } = replay(bytes, before, false);
  assert.deepEqual([torn, lostThroughIndex], [null, unknownIndex]);
  assert.deepEqual(log, entries(1, [1, 1]));
  assert.notEqual(replay(bytes, before).torn, null);
});

test("a tail file that lags the log by more than one batch counts as damaged", () => {
  const bytes = fileOf([entries(1, [1]), entries(2, [1]), entries(3, [1])]);
  bytes.fill(0x55, fileOf([entries(1, [1]), entries(2, [1])]).length);
  const blank = { batch: 0, lastIndex: 0, lastTerm: 0 };
  assert.equal(replay(bytes, blank).lostThroughIndex, unknownIndex);
});

test("the newer slot of the file `tail` is trusted only if the other is one batch older", () => {
  const tailOf = (batch: number): Tail => ({ batch, lastIndex: 10 * batch, lastTerm: 1 });
  const fileOfSlots = (...batches: readonly (number | "damaged" | null)[]) => {
    const bytes = Buffer.alloc(2 * tailSlotBytes);
    for (const [at, batch] of batches.entries()) {
      const from = at * tailSlotBytes;
      if (batch !== null) encodeTail(tailOf(batch === "damaged" ? 1 : batch)).copy(bytes, from);
      if (batch === "damaged") bytes[from + 9]! ^= 1;
    }
    return bytes;
  };
  const found = (...batches: readonly (number | "damaged" | null)[]) => {
    const { latest, isLast } = decodeTail(fileOfSlots(...batches));
    return [latest.batch, isLast];
  };
  assert.deepEqual(decodeTail(Buffer.alloc(0)).isLast, true);
  assert.deepEqual(found(null, null), [0, true]);
  assert.deepEqual(found(null, 1), [1, true]);
  assert.deepEqual(found(2, 1), [2, true]);
  assert.deepEqual(found(2, 3), [3, true]);
  assert.deepEqual(found(2, null), [2, false]);
  assert.deepEqual(found(null, 3), [3, false]);
  assert.deepEqual(found("damaged", 1), [1, false]);
  assert.deepEqual(found(4, "damaged"), [4, false]);
  assert.deepEqual(found(6, 3), [6, false]);
});
