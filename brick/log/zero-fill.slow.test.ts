import assert from "node:assert/strict";
import { test } from "node:test";
import type { DiskFile } from "../platform/platform.ts";
import { Prng } from "../platform/prng.ts";
import { KiB, MiB } from "../sizes.ts";
import { TracePlatform } from "../store/testing/trace-disk.ts";
import { SegmentFiles, segmentPath } from "./segment-files.ts";
import { Segments } from "./segments.ts";

const segmentBytes = 8 * MiB;
const pageBytes = 4 * KiB;

/** A file with slow writes, which fails if two of them overlap. */
class SlowFile {
  readonly inFlight = new Set<{ from: number; to: number }>();
  zeroedBytes = 0;
  readonly #prng: Prng;

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  on(file: DiskFile): DiskFile {
    return {
      ...file,
      write: async (offsetBytes, buffers) => {
        const lengthBytes = buffers.reduce((sum, { length }) => sum + length, 0);
        const write = { from: offsetBytes, to: offsetBytes + lengthBytes };
        for (const { from, to } of this.inFlight) {
          assert.ok(write.to <= from || write.from >= to, `${write.from} meets ${from} to ${to}`);
        }
        if (buffers.every((buffer) => buffer[0] === 0)) this.zeroedBytes += lengthBytes;
        this.inFlight.add(write);
        await turns(this.#prng.between(0, 6));
        await file.write(offsetBytes, buffers);
        this.inFlight.delete(write);
      },
    };
  }
}

async function turns(count: number): Promise<void> {
  for (let turn = 0; turn < count; turn += 1) await new Promise((resolve) => setImmediate(resolve));
}

interface Scene {
  readonly platform: TracePlatform;
  readonly slow: Map<string, SlowFile>;
  readonly segments: Segments;
  /** Writes a batch as soon as there is space. */
  commit(bytes: number): Promise<void>;
  zeroedBytes(): number;
}

function scene(prng: Prng): Scene {
  const platform = new TracePlatform();
  const slow = new Map<string, SlowFile>();
  const { open } = platform.disk;
  platform.disk.open = async (path, options) => {
    const known = slow.get(path) ?? new SlowFile(prng);
    slow.set(path, known);
    return known.on(await open(path, options));
  };
  const files = new SegmentFiles(platform.disk);
  const limits = { segmentBytes, capacityBytes: 64 * segmentBytes, diskFloorBytes: 0 };
  const segments = new Segments(platform, files, limits);
  let position = 0;
  const commit = async (bytes: number) => {
    while (segments.findSpace(bytes, "ordinary") === "later") await turns(1);
    const { number, writtenBytes } = segments.table.current;
    position += 1;
    segments.noteCommit(bytes, position);
    const batch = Buffer.alloc(bytes, 1 + (position % 255));
    await files.with(number, (file) => file.write(writtenBytes, [batch]));
  };
  const zeroedBytes = () => [...slow.values()].reduce((sum, file) => sum + file.zeroedBytes, 0);
  return { platform, slow, segments, commit, zeroedBytes };
}

test("zeroing never overlaps the log's writes", async () => {
  let zeroed = 0;
  for (let seed = 1; seed <= 12; seed += 1) {
    const prng = new Prng(seed);
    const { platform, segments, commit, zeroedBytes } = scene(prng);
    segments.pace.flushMs = seed % 3 === 0 ? 2 : 0;
    segments.start(null);
    const sizes = prng.chance(0.5) ? [1, 2, 5] : [1, 40, 100];
    const model: { segment: number; at: number; bytes: number; value: number }[] = [];
    for (let batch = 1; batch <= 150; batch += 1) {
      const bytes = pageBytes * prng.pick(sizes);
      await commit(bytes);
      const { number: segment, writtenBytes } = segments.table.current;
      model.push({ segment, at: writtenBytes - bytes, bytes, value: 1 + (batch % 255) });
      if (prng.chance(0.3)) await turns(prng.between(0, 8));
      if (prng.chance(0.5)) platform.fireTimers();
    }
    await segments.stop();
    zeroed += zeroedBytes();
    for (const { segment, at, bytes, value } of model) {
      const found = platform.files.get(segmentPath(segment))!.subarray(at, at + bytes);
      assert.ok(
        found.equals(Buffer.alloc(bytes, value)),
        `seed ${seed}: segment ${segment}, ${at}`,
      );
    }
  }
  assert.ok(zeroed > 12 * MiB, `only ${zeroed} bytes of zeros`);
});

test("while the log is busy, space is zeroed ahead of small commits but not of large ones", async () => {
  for (const { bytes, share } of [
    { bytes: 2 * pageBytes, share: 1 },
    { bytes: MiB, share: 0 },
  ]) {
    const { platform, segments, commit, zeroedBytes } = scene(new Prng(3));
    segments.start(null);
    const written = 5 * MiB;
    for (let at = 0; at < written; at += 2 * bytes) {
      await commit(bytes);
      await commit(bytes);
      platform.fireTimers();
    }
    assert.ok(zeroedBytes() >= share * written, `${zeroedBytes()} for commits of ${bytes}`);
    if (share === 0) assert.equal(zeroedBytes(), 0);
    await segments.stop();
  }
});

test("where flushes are slow, commits of 64 KiB find zeros, written in few slices", async () => {
  const { platform, segments, commit, zeroedBytes } = scene(new Prng(3));
  segments.pace.flushMs = 2;
  segments.start(null);
  for (let at = 0; at < 6 * MiB; at += 64 * KiB) {
    await commit(64 * KiB);
    assert.ok(zeroedBytes() >= at, `only ${zeroedBytes()} bytes of zeros at ${at}`);
  }
  await segments.stop();
  const slices = platform.events.filter((event) => event.type === "write" && event.bytes[0] === 0);
  assert.ok(slices.length <= 4, `${slices.length} slices`);
});

test("an idle log zeroes as much space ahead as it has written", async () => {
  for (const bytes of [2 * pageBytes, MiB]) {
    const { platform, segments, commit, zeroedBytes } = scene(new Prng(4));
    segments.start(null);
    const rest = async () => {
      for (let round = 0; round < 100; round += 1) {
        await turns(10);
        platform.fireTimers();
      }
    };
    await rest();
    // 4 MiB, rounded up to steps of 320 KiB.
    assert.equal(zeroedBytes(), 13 * 320 * KiB);
    for (let at = 0; at < 12 * MiB; at += bytes) await commit(bytes);
    const before = zeroedBytes();
    await rest();
    const made = zeroedBytes() - before;
    assert.ok(made > 10 * MiB && made < 14 * MiB, `${made} bytes of zeros for commits of ${bytes}`);
    await segments.stop();
  }
});
