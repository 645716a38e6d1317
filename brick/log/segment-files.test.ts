import assert from "node:assert/strict";
import { test } from "node:test";
import { type Disk, DiskError, type DiskFile } from "../platform/platform.ts";
import { KiB } from "../sizes.ts";
import { SegmentFiles } from "./segment-files.ts";

/** Records which files are opened and closed, and how. */
function watchedDisk(): { disk: Disk; seen: string[] } {
  const seen: string[] = [];
  const open = async (name: string, { uncached = false } = {}): Promise<DiskFile> => {
    const handle = `${name.slice(-1)} ${uncached ? "past" : "through"} the cache`;
    seen.push(`open ${handle}`);
    const read = async () => {
      seen.push(`read ${handle}`);
      return Buffer.alloc(0);
    };
    const close = async () => void seen.push(`close ${handle}`);
    // A file opened for direct I/O has no synchronous read, since every read waits for the disk.
    const readNow = uncached ? undefined : () => Buffer.alloc(0);
    return { read, readNow, close, sync: async () => {} } as unknown as DiskFile;
  };
  return { disk: { open, syncFolder: async () => {} } as unknown as Disk, seen };
}

test("a file in use is never open both cached and uncached", async () => {
  const { disk, seen } = watchedDisk();
  const files = new SegmentFiles(disk);
  let release = () => {};
  const held = files.with(1, () => new Promise<void>((resolve) => void (release = resolve)));
  const first = await files.with(1, async (file) => file);
  files.setUncached(1, true);
  assert.equal(await files.with(1, async (file) => file), first);
  release();
  await held;
  assert.deepEqual(seen, ["open 1 through the cache"]);
  assert.notEqual(await files.with(1, async (file) => file), first);
  assert.deepEqual(seen, ["open 1 through the cache", "open 1 past the cache"]);
  files.setUncached(1, false);
  assert.equal(await files.with(1, async (file) => file), first);
});

test("a finished segment is read with direct I/O, except for short reads", async () => {
  const { disk, seen } = watchedDisk();
  const files = new SegmentFiles(disk);
  const long = 64 * KiB;
  const short = 4 * KiB;
  files.setUncached(1, true);
  await files.with(1, async () => {});
  // While it is being written, the segment is open in only one mode.
  await files.readChunk(1, 0, short);
  assert.deepEqual(seen.splice(0), ["open 1 past the cache", "read 1 past the cache"]);
  files.endWriting(1);
  await files.readChunk(1, 0, short);
  await files.readChunk(1, 0, long);
  await files.readChunk(1, 0, long);
  assert.deepEqual(seen.splice(0), [
    "open 1 through the cache",
    "read 1 through the cache",
    "read 1 past the cache",
    "read 1 past the cache",
  ]);
  assert.notEqual(files.readNow(1, 0, short), null);
  assert.equal(files.readNow(1, 0, long), null);
  // This also holds for a segment that was written before the brick started.
  await files.readChunk(2, 0, long);
  assert.deepEqual(seen, ["open 2 past the cache", "read 2 past the cache"]);
});

test("a recycled segment switches to direct I/O only after its cached readers finish", async () => {
  const { disk, seen } = watchedDisk();
  const files = new SegmentFiles(disk);
  files.setUncached(1, true);
  files.endWriting(1);
  const releases: (() => void)[] = [];
  const held = () => new Promise<void>((resolve) => void releases.push(resolve));
  const readers = [files.with(1, held, { passing: true }), files.with(1, held)];
  await files.with(2, async () => {});
  seen.length = 0;
  files.setUncached(1, true);
  // Still cached, because a reader uses the cached file.
  await files.with(1, (file) => file.read(0, 1));
  assert.deepEqual(seen, ["read 1 through the cache"]);
  for (const release of releases) release();
  await Promise.all(readers);
  await files.with(1, (file) => file.read(0, 1));
  assert.equal(seen.at(-1), "read 1 past the cache");
});

test("a segment being written with direct I/O is not read through the page cache", async () => {
  const { disk } = watchedDisk();
  const files = new SegmentFiles(disk);
  await files.with(1, async () => {});
  assert.notEqual(files.readNow(1, 0, 1), null);
  files.setUncached(1, true);
  await files.with(1, async () => {
    files.setUncached(1, false);
    assert.equal(files.readNow(1, 0, 1), null);
  });
  assert.notEqual(files.readNow(1, 0, 1), null);
});

test("a late reader of a deleted file keeps its handle, and shares it with no writer", async () => {
  const { disk, seen } = watchedDisk();
  const files = new SegmentFiles(disk);
  const { open } = disk;
  await files.with(1, async (deleted) => {
    disk.open = (path, options) =>
      options?.create ? open(path, options) : Promise.reject(new DiskError("ENOENT", path));
    assert.ok(await files.createIfLost(1));
    assert.notEqual(await files.with(1, async (file) => file), deleted);
    assert.deepEqual(seen.splice(0), ["open 1 through the cache", "open 1 through the cache"]);
  });
  assert.deepEqual(seen, ["close 1 through the cache"]);
});
