import assert from "node:assert/strict";
import fs from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { lend } from "../../memory/lent-memory.ts";
import { KiB, MiB } from "../../sizes.ts";
import { Prng } from "../prng.ts";
import { openRealDisk } from "./platform-io.ts";

test("whole pages bypass the page cache, and are read back unchanged", async (t) => {
  const folder = await mkdtemp(path.join(tmpdir(), "endisk-uncached-"));
  t.after(() => rm(folder, { recursive: true }));
  const disk = await openRealDisk(folder);
  const model = Buffer.alloc(8 * MiB);
  const file = await disk.open("pages", { create: true, uncached: true });
  await file.write(0, [model]);
  const prng = new Prng(11);
  const page = 4 * KiB;
  for (let round = 0; round < 40; round += 1) {
    // Buffers of any length that add up to whole pages, like the batches of the log.
    const bytes = prng.fill(Buffer.alloc(page * prng.between(1, prng.chance(0.2) ? 700 : 20)));
    const cuts = [prng.between(0, bytes.length), prng.between(0, bytes.length)].sort(
      (a, b) => a - b,
    );
    const parts = [
      bytes.subarray(0, cuts[0]),
      bytes.subarray(cuts[0], cuts[1]),
      bytes.subarray(cuts[1]),
    ];
    const at = page * prng.between(0, (model.length - bytes.length) / page);
    const [from, length] = [prng.between(0, model.length), prng.between(0, 3 * MiB)];
    await file.write(at, parts);
    bytes.copy(model, at);
    assert.ok((await file.read(from, length)).equals(model.subarray(from, from + length)));
  }
  await file.close();
  const again = await disk.open("pages");
  const { fsRead } = process.resourceUsage();
  assert.ok((await again.read(0, model.length)).equals(model));
  const deviceBytes = (process.resourceUsage().fsRead - fsRead) * 512;
  const hint = `the file system of ${folder} must offer O_DIRECT: see TMPDIR`;
  assert.ok(deviceBytes >= model.length, `${deviceBytes} bytes came from the device: ${hint}`);
  await again.close();
});

test("concurrent reads and writes do not share memory", async (t) => {
  const folder = await mkdtemp(path.join(tmpdir(), "endisk-uncached-"));
  t.after(() => rm(folder, { recursive: true }));
  const file = await (await openRealDisk(folder)).open("pages", { create: true, uncached: true });
  const stretch = 300 * KiB;
  const contentOf = (nth: number) => Buffer.alloc(stretch, nth + 1);
  const all = Array.from({ length: 12 }, (_, nth) => nth);
  await Promise.all(all.map((nth) => file.write(nth * stretch, [contentOf(nth)])));
  const read = await Promise.all(all.map((nth) => file.read(nth * stretch, stretch)));
  for (const [nth, bytes] of read.entries()) assert.ok(bytes.equals(contentOf(nth)));
  await file.close();
});

test("chunks at the end of a received message are written from where they are", async (t) => {
  const folder = await mkdtemp(path.join(tmpdir(), "endisk-uncached-"));
  t.after(() => rm(folder, { recursive: true }));
  const file = await (await openRealDisk(folder)).open("pages", { create: true, uncached: true });
  const writev = t.mock.method(fs, "writev");
  for (const headerBytes of [0, 1, 1160, 4096, 4097]) {
    const chunks = new Prng(headerBytes).fill(lend(headerBytes + MiB)).subarray(headerBytes);
    writev.mock.resetCalls();
    await file.write(0, [chunks]);
    assert.equal(writev.mock.callCount(), 1);
    assert.ok(writev.mock.calls[0]!.arguments[1][0] === chunks, "the chunks were copied");
    assert.ok((await file.read(0, MiB)).equals(chunks));
  }
  await file.close();
});
