import assert from "node:assert/strict";
import fs from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { type TestContext, test } from "node:test";
import { GiB, KiB } from "../../sizes.ts";
import { Prng } from "../prng.ts";
import { openRealDisk } from "./platform-io.ts";
import { ReadRing, ringReadsMax } from "./read-ring-io.ts";

const ring = ReadRing.open();
const withRing = { skip: ring === null && "this system does not allow io_uring" };
const content = new Prng(5).fill(Buffer.alloc(64 * KiB));

/** A sparse file with `content` at the offset. */
function fileWithContent(t: TestContext, offsetBytes: number): { folder: string; fd: number } {
  const folder = fs.mkdtempSync(path.join(tmpdir(), "endisk-ring-"));
  const fd = fs.openSync(path.join(folder, "file"), "w+");
  t.after(() => {
    fs.closeSync(fd);
    fs.rmSync(folder, { recursive: true });
  });
  fs.writeSync(fd, content, 0, content.length, offsetBytes);
  return { folder, fd };
}

function read(fd: number, offsetBytes: number, lengthBytes: number): Promise<Buffer> {
  const into = Buffer.alloc(lengthBytes);
  return new Promise((resolve, reject) => {
    const isStarted = ring!.read(fd, into, offsetBytes, (error, count) =>
      error === null ? resolve(into.subarray(0, count)) : reject(error),
    );
    assert.ok(isStarted);
  });
}

test("each read gets its own bytes, also after the queues wrap around", withRing, async (t) => {
  const startBytes = 7 * GiB;
  const { fd } = fileWithContent(t, startBytes);
  for (let round = 0; round < 5; round += 1) {
    const reads = Array.from({ length: ringReadsMax - round }, async (_, nth) => {
      const from = 200 * nth + round;
      const bytes = await read(fd, startBytes + from, 1 + nth);
      assert.ok(bytes.equals(content.subarray(from, from + 1 + nth)));
    });
    await Promise.all(reads);
  }
});

test("a read stops at the end of the file, and a failed one has its code", withRing, async (t) => {
  const { folder, fd } = fileWithContent(t, 0);
  assert.equal((await read(fd, content.length - 10, 100)).length, 10);
  assert.equal((await read(fd, content.length, 100)).length, 0);
  const folderFd = fs.openSync(folder, "r");
  t.after(() => fs.closeSync(folderFd));
  await assert.rejects(read(folderFd, 0, 100), { code: "EISDIR" });
});

test("reads beyond what the ring holds go to threads", async (t) => {
  const file = await (await openRealDisk(fileWithContent(t, 0).folder)).open("file");
  const offsets = Array.from({ length: 3 * ringReadsMax }, (_, nth) => 64 * nth);
  const found = await Promise.all(offsets.map((offset) => file.read(offset, 64)));
  await file.close();
  assert.ok(Buffer.concat(found).equals(content.subarray(0, 64 * offsets.length)));
});

test("ENDISK_IO_URING=off keeps a process from using io_uring", withRing, (t) => {
  process.env.ENDISK_IO_URING = "off";
  t.after(() => delete process.env.ENDISK_IO_URING);
  assert.equal(ReadRing.open(), null);
});

test("what waits for a read goes on without another event", withRing, async (t) => {
  const { fd } = fileWithContent(t, 0);
  let wasWoken = false;
  const timer = setInterval(() => (wasWoken = true), 10_000);
  t.after(() => clearInterval(timer));
  for (let count = 0; count < 100 && !wasWoken; count += 1) await read(fd, 0, 100);
  assert.equal(wasWoken, false);
});
