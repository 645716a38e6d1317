import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { cachedDisk, joinedDisk } from "./cached-disk.ts";
import { logicalVolumesIn, mountArguments, partitionsIn, tagsIn } from "./contents.ts";

const bytes = new Prng(1).fill(Buffer.alloc(3 * MiB + 64 * KiB));
const memoryDisk = (damagedAt = -1) => ({
  sizeBytes: bytes.length,
  read: async (offset: number, length: number) => {
    assert.ok(offset + length <= bytes.length);
    if (offset <= damagedAt && damagedAt < offset + length) throw new Error("damaged");
    return bytes.subarray(offset, offset + length);
  },
});

test("extents behind the cache read as their bytes in turn, at any offset and length", async () => {
  const prng = new Prng(2);
  const halves = [
    { offsetBytes: 2 * MiB, lengthBytes: MiB + 64 * KiB },
    { offsetBytes: 512, lengthBytes: MiB },
  ];
  const disk = joinedDisk(cachedDisk(memoryDisk()), halves);
  const expected = Buffer.concat([bytes.subarray(2 * MiB), bytes.subarray(512, MiB + 512)]);
  for (let round = 0; round < 100; round += 1) {
    const from = prng.between(0, disk.sizeBytes - 1);
    const to = prng.between(from + 1, disk.sizeBytes);
    assert.ok((await disk.read(from, to - from)).equals(expected.subarray(from, to)));
  }
});

test("damage fails only the reads that touch it", async () => {
  const disk = cachedDisk(memoryDisk(100 * KiB));
  assert.deepEqual(await disk.read(0, 512), bytes.subarray(0, 512));
  await assert.rejects(disk.read(96 * KiB, 8 * KiB), /damaged/);
});

test("the kernel gets only known file systems, and none whose journal is elsewhere", () => {
  const tried = (text: string) => String(mountArguments(tagsIn(text)));
  assert.equal(tried("TYPE=xfs\n"), "-t,xfs,-o,ro,nosuid,nodev,nouuid");
  assert.match(tried("EXT_JOURNAL=1f\nTYPE=ext4\n"), /journal is on another disk/);
  assert.match(tried("TYPE=hfs\n"), /does not open hfs/);
  assert.match(tried("PTTYPE=gpt\n"), /partitions of its own/);
});

test("an extended partition is left out, and one beyond the end is named", () => {
  assert.deepEqual(partitionsIn("1 2 100 0x5\n5 4 2 0x83\n6 8 900 0x83\n", 64 * KiB), [
    { name: "part5", extents: [{ offsetBytes: 2048, lengthBytes: 1024 }] },
    { name: "part6", fault: "it reaches beyond the end of the disk" },
  ]);
});

test("a logical volume that is thin, a snapshot, or partly elsewhere is named with the reason", () => {
  const volume = (lv_name: string, lv_layout: string, lv_role = "public") => {
    return { lv_uuid: lv_name, vg_name: "vg", lv_name, lv_size: "8", lv_layout, lv_role };
  };
  const volumes = [
    volume("thin", "thin,sparse"),
    volume("pool", "thin,pool", "private"),
    volume("old", "linear", "public,snapshot,thicksnapshot"),
    volume("../far", "linear"),
  ];
  const segments = [{ lv_uuid: "../far", pv_name: "[unknown]", seg_size: "8" }];
  assert.deepEqual(
    logicalVolumesIn(volumes, segments, () => undefined),
    [
      { name: "vg-thin", fault: "it is thin, not a linear volume" },
      { name: "vg-old", fault: "it is a snapshot, not a linear volume" },
      { name: "vg-.._far", fault: "some or all of it lies on another disk" },
    ],
  );
});
