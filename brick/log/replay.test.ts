import assert from "node:assert/strict";
import { test } from "node:test";
import { DiskError, type DiskFile } from "../platform/platform.ts";
import { Prng } from "../platform/prng.ts";
import { TracePlatform } from "../store/testing/trace-disk.ts";
import { encodeBatch } from "./batch.ts";
import { recordType } from "./batch-format.ts";
import { LogReplay } from "./replay.ts";
import { SegmentReader } from "./segment-reader.ts";

const salt = 0x79802302;
const segmentBytes = 8 * 4096;

/** A log for tests, built batch by batch in in-memory segment files. */
class Segments {
  readonly files = new Map<number, { epoch: number; bytes: Buffer; unreadableAt: number }>();

  segment(number: number, epoch = 1) {
    let file = this.files.get(number);
    if (file === undefined) {
      file = { epoch, bytes: Buffer.alloc(segmentBytes), unreadableAt: -1 };
      this.files.set(number, file);
    }
    return file;
  }

  /** Writes a batch with one record; returns the checksum of its header. */
  batch(
    number: number,
    offsetBytes: number,
    text: string,
    more: {
      position: number;
      previousChecksum: number;
      boot?: number;
      epoch?: number;
      salt?: number;
    },
  ): number {
    const { bytes, epoch } = this.segment(number);
    const parts = [Buffer.from(text)];
    const record = { type: recordType.map, parts, bodyBytes: text.length, chunk: null };
    const location = { brick: 7, segment: number, epoch, offsetBytes, boot: 1, ...more };
    const batch = encodeBatch(location, [record], more.salt ?? salt);
    Buffer.concat(batch.buffers).copy(bytes, offsetBytes);
    return batch.checksum;
  }

  /** `fullBytes`: the size of a full segment. */
  async replay(boot = 9, fullBytes = segmentBytes) {
    const records: string[] = [];
    const segments = [...this.files].map(([number, file]) => {
      const read: DiskFile["read"] = async (offsetBytes, lengthBytes) => {
        const at = file.unreadableAt;
        if (at >= 0 && offsetBytes <= at && at < offsetBytes + lengthBytes) {
          throw new DiskError("EIO", "a bad sector");
        }
        return file.bytes.subarray(offsetBytes, offsetBytes + lengthBytes);
      };
      const reader = new SegmentReader({ read } as DiskFile, file.bytes.length);
      return { number, epoch: file.epoch, reader, fullBytes };
    });
    const start = { position: 1, segment: 0, offsetBytes: 0, previousChecksum: 0 };
    const identity = { brick: 7, boot, salt };
    const result = await new LogReplay(new TracePlatform(), identity, segments, start, {
      record: (_header, body) => void records.push(body.toString()),
      damagedRecord: () => {},
    }).run();
    return { records, ...result };
  }
}

function twoBatches(): { segments: Segments; first: number; second: number } {
  const segments = new Segments();
  const first = segments.batch(1, 0, "one", { position: 1, previousChecksum: 0 });
  const second = segments.batch(1, 4096, "two", { position: 2, previousChecksum: first });
  return { segments, first, second };
}

test("batches are replayed in order, across segments, to a clean end in zeros", async () => {
  const { segments, second } = twoBatches();
  const third = segments.batch(2, 0, "three", { position: 3, previousChecksum: second });
  const { records, clean, damage, end } = await segments.replay();
  assert.deepEqual(records, ["one", "two", "three"]);
  assert.equal(clean, true);
  assert.deepEqual(damage, []);
  assert.deepEqual(end, { position: 4, segment: 2, offsetBytes: 4096, previousChecksum: third });
});

test("a batch is ignored if a later boot wrote another one at the same log position", async () => {
  const { segments, first } = twoBatches();
  const second = segments.batch(2, 0, "TWO", { position: 2, previousChecksum: first, boot: 2 });
  segments.batch(2, 4096, "THREE", { position: 3, previousChecksum: second, boot: 2 });
  const { records, damage } = await segments.replay();
  assert.deepEqual(records, ["one", "TWO", "THREE"]);
  assert.deepEqual(damage, []);
});

test("no records are salvaged from a torn batch whose log position was later reused", async () => {
  const { segments, first } = twoBatches();
  const second = segments.batch(2, 0, "TWO", { position: 2, previousChecksum: first, boot: 2 });
  segments.batch(2, 4096, "THREE", { position: 3, previousChecksum: second, boot: 2 });
  segments.segment(1).bytes[4096 + 176]! ^= 1;
  segments.segment(2).bytes[10]! ^= 1;
  const { records, damage } = await segments.replay();
  assert.deepEqual(records, ["one", "TWO", "THREE"]);
  assert.deepEqual(damage.length, 2);
});

test("a batch is not replayed if its checksum of the previous batch does not match", async () => {
  const { segments, second } = twoBatches();
  segments.batch(2, 0, "three?", { position: 3, previousChecksum: (second ^ 1) >>> 0 });
  const { records, clean } = await segments.replay();
  assert.deepEqual(records, ["one", "two"]);
  assert.equal(clean, false);
});

test("stale batches, copied batches and other bricks' batches are ignored", async () => {
  const { segments, second } = twoBatches();
  const next = { position: 3, previousChecksum: second };
  segments.segment(2, 2);
  segments.batch(2, 0, "stale", { ...next, epoch: 1 });
  segments.batch(3, 0, "stranger", { ...next, salt: salt ^ 1 });
  segments.segment(4).bytes.set(segments.segment(1).bytes.subarray(0, 4096), 8192);
  segments.batch(4, 4096, "three", next);
  segments.segment(4).bytes.copyWithin(0, 4096, 8192);
  segments.segment(4).bytes.fill(0, 4096, 8192);
  const { records, clean } = await segments.replay();
  assert.deepEqual(records, ["one", "two"]);
  assert.equal(clean, false);
});

test("a stale batch with an old log position is not taken as a sign of missing batches", async () => {
  const { segments, second } = twoBatches();
  segments.batch(1, 8192, "old", { position: 2, previousChecksum: 77 });
  const { records, damage, clean } = await segments.replay();
  assert.deepEqual(records, ["one", "two"]);
  assert.deepEqual(damage, []);
  assert.equal(clean, false);
  assert.notEqual(second, 77);
});

test("the replay continues after an unreadable page", async () => {
  const { segments, second } = twoBatches();
  segments.batch(1, 8192, "three", { position: 3, previousChecksum: second });
  segments.segment(1).unreadableAt = 5000;
  const { records, damage } = await segments.replay();
  assert.deepEqual(records, ["one", "three"]);
  assert.deepEqual(damage, [
    { segment: 1, fromBytes: 4096, toBytes: 8192, firstPosition: 2, lastPosition: 2 },
  ]);
});

test("a shutdown record from the last boot proves the log complete, despite garbage after it", async () => {
  const { segments, second } = twoBatches();
  const file = segments.segment(1);
  file.bytes.fill(0xee, 12288);
  const record = { type: recordType.seal, parts: [], bodyBytes: 0, chunk: null };
  const location = { brick: 7, segment: 1, epoch: 1, offsetBytes: 8192, boot: 8, position: 3 };
  const seal = encodeBatch({ ...location, previousChecksum: second }, [record], salt);
  Buffer.concat(seal.buffers).copy(file.bytes, 8192);
  assert.equal((await segments.replay(9)).clean, true);
  // Here a boot lies in between, whose records could be missing, so the log is not clean.
  assert.equal((await segments.replay(10)).clean, false);
});

test("a file that ends right after a batch counts as truncated, unless the segment is full", async () => {
  const { segments } = twoBatches();
  const file = segments.segment(1);
  file.bytes = file.bytes.subarray(0, 4096);
  const truncated = await segments.replay();
  assert.deepEqual([truncated.records, truncated.clean], [["one"], false]);
  const full = await segments.replay(9, 4096);
  assert.deepEqual([full.records, full.clean], [["one"], true]);
});

const lastAt = 4096;
const lastBytes = 2 * 4096;

/** A log whose last batch has three records in two pages. `before` is the file without it. */
function withLastBatch(epoch: number) {
  const prng = new Prng(epoch);
  const segments = new Segments();
  const file = segments.segment(1, epoch);
  if (epoch > 1) prng.fill(file.bytes.subarray(lastAt + 4096));
  const previousChecksum = segments.batch(1, 0, "one", { position: 1, previousChecksum: 0 });
  const before = Buffer.from(file.bytes);
  const bodies = [prng.fill(Buffer.alloc(900)), Buffer.alloc(2000), prng.fill(Buffer.alloc(3000))];
  const records = bodies.map((body) => {
    return { type: recordType.map, parts: [body], bodyBytes: body.length, chunk: null };
  });
  const location = { brick: 7, segment: 1, epoch, offsetBytes: lastAt, boot: 1, position: 2 };
  const { buffers } = encodeBatch({ ...location, previousChecksum }, records, salt);
  Buffer.concat([...buffers, Buffer.alloc(4096)]).copy(file.bytes, lastAt);
  return { segments, file, before, prng };
}

test("any mixture of old and new sectors in the last write is torn, not damaged", async () => {
  for (const epoch of [1, 2]) {
    for (let round = 0; round < 100; round += 1) {
      const { segments, file, before } = withLastBatch(epoch);
      const prng = new Prng(round);
      for (let sector = 0; sector < lastBytes / 512 + 8; sector += 1) {
        const at = lastAt + sector * 512;
        const isOld = round < 24 ? sector === round : prng.chance(0.3);
        if (isOld) before.copy(file.bytes, at, at, at + 512);
      }
      const { isTailDamaged, damage } = await segments.replay();
      assert.deepEqual([isTailDamaged, damage], [false, []], `epoch ${epoch}, round ${round}`);
    }
  }
});

test("one flipped bit in the last batch is never taken for a torn write", async () => {
  for (const epoch of [1, 2]) {
    const { segments, file } = withLastBatch(epoch);
    for (let at = 0; at < lastBytes; at += at < 200 ? 1 : 13) {
      file.bytes[lastAt + at]! ^= 1 << (at % 8);
      const { isTailDamaged, records } = await segments.replay();
      assert.ok(isTailDamaged || records.length === 4, `epoch ${epoch}, byte ${at}`);
      file.bytes[lastAt + at]! ^= 1 << (at % 8);
    }
  }
});

test("junk in place of zeros, an unreadable page and a short file are damage", async () => {
  for (const epoch of [1, 2]) {
    const harms: ((log: ReturnType<typeof withLastBatch>) => unknown)[] = [
      ({ file, prng }) => prng.fill(file.bytes.subarray(lastAt, lastAt + 32)),
      ({ file, prng }) => prng.fill(file.bytes.subarray(lastAt + 512, lastAt + 1024)),
      ({ file }) => Object.assign(file, { unreadableAt: lastAt }),
      ({ file }) => Object.assign(file, { unreadableAt: lastAt + 4096 }),
      ({ file }) => Object.assign(file, { bytes: file.bytes.subarray(0, lastAt) }),
      ({ file }) => Object.assign(file, { bytes: file.bytes.subarray(0, lastAt + 4096) }),
    ];
    for (const harm of harms) {
      const log = withLastBatch(epoch);
      harm(log);
      assert.ok((await log.segments.replay()).isTailDamaged, `epoch ${epoch}: ${harm}`);
    }
  }
});
