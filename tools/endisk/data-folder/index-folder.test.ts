import assert from "node:assert/strict";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { holdIndex } from "./index-folder-io.ts";

/** A brick's store whose index is one file, and a start that returns what that file holds. */
function brickIn(t: TestContext) {
  const root = fs.mkdtempSync(join(tmpdir(), "end-index-"));
  t.after(() => fs.rmSync(root, { recursive: true }));
  const storeFolder = join(root, "store");
  const flash = join(root, "flash");
  fs.mkdirSync(join(storeFolder, "index"), { recursive: true });
  fs.writeFileSync(join(storeFolder, "index", "CURRENT"), "kept");
  const start = (wanted: string | null) => {
    const brick = { uuid: "ab".repeat(16), begun: true };
    const held = holdIndex({ storeFolder, wanted, brick, log: () => {} });
    try {
      held?.renewMark();
    } finally {
      held?.release();
    }
    return fs.readFileSync(join(held?.apartFolder ?? storeFolder, "index", "CURRENT"), "utf8");
  };
  return { root, storeFolder, flash, start };
}

test("a move of the index can end at any sync, and both kinds of start work afterwards", (t) => {
  let isCut = true;
  for (let syncs = 0; isCut; syncs += 1) {
    for (const isRepeated of [true, false]) {
      const { flash, start } = brickIn(t);
      let left = syncs;
      const { fsyncSync } = fs;
      fs.fsyncSync = () => assert.ok(left-- > 0, "cut");
      syncBuiltinESMExports();
      try {
        start(flash);
        isCut = false;
      } catch (error) {
        assert.match((error as Error).message, /cut/);
      } finally {
        fs.fsyncSync = fsyncSync;
        syncBuiltinESMExports();
      }
      assert.equal(start(isRepeated ? flash : null), "kept");
      assert.ok(isCut || syncs > 10);
    }
  }
});

test("an index of an earlier start is refused", (t) => {
  const { root, flash, start } = brickIn(t);
  start(flash);
  fs.cpSync(flash, join(root, "older"), { recursive: true });
  start(null);
  assert.throws(() => start(join(root, "older")), /is from another start/);
  assert.equal(start(null), "kept");
  fs.rmSync(flash, { recursive: true });
  assert.throws(() => start(join(root, "older")), /of different starts/);
});

test("a move back to a folder that has the old index says what is in the way", (t) => {
  const { storeFolder, flash, start } = brickIn(t);
  start(flash);
  start(storeFolder);
  assert.throws(() => start(flash), /move \S+flash\/index away/);
  fs.rmSync(join(flash, "index"), { recursive: true });
  assert.equal(start(flash), "kept");
});

test("an index that RocksDB would begin anew is refused", (t) => {
  const { flash, start } = brickIn(t);
  start(flash);
  fs.rmSync(join(flash, "index", "CURRENT"));
  assert.throws(() => start(null), /lacks its file CURRENT/);
});

test("the index moves back into the store's folder", (t) => {
  const { storeFolder, flash, start } = brickIn(t);
  start(flash);
  assert.equal(start(storeFolder), "kept");
  fs.rmSync(flash, { recursive: true });
  assert.equal(start(null), "kept");
});

test("a copy of a brick that gets an index of its own leaves the original's alone", (t) => {
  const [original, copy] = [brickIn(t), brickIn(t)];
  original.start(original.flash);
  fs.rmSync(copy.storeFolder, { recursive: true });
  fs.cpSync(original.storeFolder, copy.storeFolder, { recursive: true });
  assert.equal(copy.start(copy.flash), "kept");
  assert.equal(original.start(null), "kept");
});

test("the index does not move into itself", (t) => {
  const { flash, start } = brickIn(t);
  start(flash);
  assert.throws(() => start(join(flash, "index", "deeper")), /inside the present index/);
  assert.equal(start(null), "kept");
});

test("the renewal of the mark can be repeated after any write found the disk full", (t) => {
  for (const failing of [1, 2]) {
    const { storeFolder, flash, start } = brickIn(t);
    start(flash);
    const brick = { uuid: "ab".repeat(16), begun: true };
    const held = holdIndex({ storeFolder, wanted: null, brick, log: () => {} })!;
    const write = t.mock.method(fs, "writeFileSync");
    write.mock.mockImplementationOnce(() => assert.fail("full"), failing - 1);
    assert.throws(held.renewMark, /full/);
    write.mock.restore();
    held.renewMark();
    held.release();
    assert.equal(start(null), "kept");
  }
});

test("the index does not move from a disk into memory", (t) => {
  const { root, flash, start } = brickIn(t);
  const [tmpfs, ext4] = [0x01021994, 0xef53];
  t.mock.method(fs, "statfsSync", (path: string) => ({ type: path === root ? tmpfs : ext4 }));
  assert.throws(() => start(flash), /in memory/);
  assert.equal(fs.existsSync(flash), false);
  assert.equal(start(null), "kept");
});
