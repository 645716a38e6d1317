import assert from "node:assert/strict";
import { test } from "node:test";
import type { RunProgram } from "../../linux/run-program-io.ts";
import { ensureFileSystem } from "./format-disk-io.ts";

/** The decisions of formatting. test/kubernetes/node-*.test.ts have the real programs and disks. */

const sectorsEach = 1024;

/** A disk of 1 MiB, as its programs report it. The program named `failing` fails after its work. */
function diskWith(content: { hasFileSystem?: boolean; writtenLba?: number }) {
  const disk = { ...content, marker: "", mkfsCount: 0, failing: "", isBlkidBlind: false };
  const run: RunProgram = async (program, args, options) => {
    let stdout = "";
    if (program === "blkid") {
      const isFound = disk.hasFileSystem && !disk.isBlkidBlind;
      return { exit: isFound ? 0 : 2, stdout: "TYPE=ext4", stderr: "" };
    }
    if (program === "od") stdout = (disk.hasFileSystem ? "53ef" : "0000").repeat(1024);
    if (program === "dd") stdout = disk.marker = options?.input ?? disk.marker;
    if (program === "mkfs.ext4") {
      disk.mkfsCount += 1;
      Object.assign(disk, { writtenLba: 8, hasFileSystem: disk.failing !== program });
    }
    if (program === "sg_get_lba_status") {
      const lba = Number(/--lba=(\d+)/.exec(args.join())![1]);
      const isMapped = Math.floor((disk.writtenLba ?? -1) / sectorsEach) === lba / sectorsEach;
      stdout = `0x${lba.toString(16)}  0x${sectorsEach.toString(16)}  ${isMapped ? 0 : 1}  0`;
    }
    return { exit: program === disk.failing ? 1 : 0, stdout, stderr: "" };
  };
  const fixed = { device: "", sizeBytes: 2 ** 20, format: "ext4", isReadOnly: false } as const;
  const ensure = (wwn = "a") =>
    ensureFileSystem(run, { ...fixed, wwn, requireIdle: async () => {} });
  return Object.assign(disk, { ensure });
}

test("a disk is not formatted if its last sector was written, or if nobody can tell", async () => {
  const written = diskWith({ writtenLba: 2047 });
  await assert.rejects(written.ensure(), /holds data/);
  const silent = Object.assign(diskWith({}), { failing: "sg_get_lba_status" });
  await assert.rejects(silent.ensure(), /cannot tell/);
  assert.equal(written.mkfsCount + silent.mkfsCount, 0);
});

test("an interrupted mkfs is finished, but not in a clone", async () => {
  const disk = Object.assign(diskWith({}), { failing: "mkfs.ext4" });
  await assert.rejects(disk.ensure());
  disk.failing = "";
  await assert.rejects(disk.ensure("clone"), /holds data/);
  await disk.ensure();
  assert.deepEqual([disk.hasFileSystem, disk.marker], [true, "\0".repeat(512)]);
});

test("a marker never costs a finished file system, even if blkid finds none", async () => {
  const disk = Object.assign(diskWith({}), { failing: "mkfs.ext4" });
  await assert.rejects(disk.ensure());
  Object.assign(disk, { failing: "", hasFileSystem: true, isBlkidBlind: true });
  await assert.rejects(disk.ensure(), /holds data/);
  disk.isBlkidBlind = false;
  await disk.ensure();
  assert.equal(disk.mkfsCount, 1);
});
