import assert from "node:assert/strict";
import { mkdtemp, open, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { type TestContext, test } from "node:test";
import { GiB, MiB } from "../../sizes.ts";
import { isNoSpace } from "../platform.ts";
import { reserveFileSpace } from "./c-library-io.ts";

async function fileIn(t: TestContext, parent: string) {
  const folder = await mkdtemp(path.join(parent, "endisk-space-"));
  const file = await open(path.join(folder, "one"), "w+");
  t.after(async () => {
    await file.close();
    await rm(folder, { recursive: true });
  });
  return file;
}

test("reserved space reads as zeros", async (t) => {
  const file = await fileIn(t, tmpdir());
  await file.write("what was there");
  const made = [reserveFileSpace(file.fd, 4096, 3 * MiB), reserveFileSpace(file.fd, 5 * MiB, MiB)];
  assert.deepEqual(await Promise.all(made), [true, true], "TMPDIR's file system has no fallocate");
  const { size, blocks } = await file.stat();
  assert.equal(size, 6 * MiB);
  assert.ok(blocks * 512 >= 4 * MiB, "the file takes no space");
  const { buffer } = await file.read(Buffer.alloc(MiB, 1), 0, MiB, 5 * MiB);
  assert.ok(buffer.every((byte) => byte === 0));
});

test("reserving more space than the file system has rejects with a no-space error", async (t) => {
  // tmpfs refuses a too large request at once; other file systems might fill up first.
  const file = await fileIn(t, "/dev/shm");
  await assert.rejects(reserveFileSpace(file.fd, 0, 1024 * 1024 * GiB), (error) =>
    isNoSpace(error),
  );
  assert.equal(await reserveFileSpace(file.fd, 0, 4096), true);
});

test("reserving space for a device file returns false", async () => {
  const file = await open("/dev/null", "r+");
  assert.equal(await reserveFileSpace(file.fd, 0, MiB), false);
  await file.close();
});
