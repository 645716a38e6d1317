import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 } from "../crc32.ts";
import { Store } from "./store.ts";
import { readSuperblock, StoreOpenError } from "./store-open.ts";
import { decodeSuperblock, encodeSuperblock, superblockVersion } from "./superblock.ts";
import { TracePlatform } from "./testing/trace-disk.ts";

const superblock = {
  clusterId: "00112233445566778899aabbccddeeff",
  brick: 0x0102,
  uuid: "f0e0d0c0b0a090807060504030201000",
  boot: 0x0a0b0c0d,
  segmentBytes: 0x04000000,
  tornTail: true,
  hasUnhealedDamage: false,
  damaged: false,
  recycled: 0x01_0203_0405,
  slotGeneration: 0x11121314,
  logSalt: 0x21222324,
  lineage: {
    progress: 9,
    termFloor: 0x03e9,
    rolledBackBoot: 2,
    starts: [{ id: "a1a2a3a4a5a6a7a8", progress: 7 }],
  },
};

test("the superblock encodes to its golden bytes and decodes from them", () => {
  const bytes = encodeSuperblock(superblock, 0x11_2233_4455);
  assert.equal(bytes.length, 4096);
  assert.equal(
    bytes.toString("hex", 0, 56),
    "454e447304010102040000000a0b0c0d0000001122334455" +
      "00112233445566778899aabbccddeefff0e0d0c0b0a090807060504030201000",
  );
  assert.equal(bytes.toString("hex", 56, 64), "0000000102030405");
  assert.equal(
    bytes.toString("hex", 64, 104),
    "000000000000000900000000000003e90000000200000001a1a2a3a4a5a6a7a80000000000000007",
  );
  assert.equal(
    bytes.toString("hex", 104, 508),
    `${"00".repeat(368)}1112131421222324${"00".repeat(28)}`,
  );
  assert.ok(bytes.subarray(512).equals(Buffer.alloc(4096 - 512)));
  assert.equal(bytes.toString("hex", 508, 512), "76c43c54");
  assert.deepEqual(decodeSuperblock(bytes), { superblock, writeCount: 0x11_2233_4455 });
});

test("each flag of the superblock has its own bit", () => {
  for (const [flag, bit] of Object.entries({ tornTail: 1, damaged: 2, hasUnhealedDamage: 4 })) {
    const flagged = { ...superblock, tornTail: false, [flag]: true };
    const bytes = encodeSuperblock(flagged, 1);
    assert.equal(bytes[5], bit);
    assert.deepEqual(decodeSuperblock(bytes)?.superblock, flagged);
  }
});

test("any flipped bit of a superblock is detected", () => {
  const bytes = encodeSuperblock(superblock, 3);
  for (let bit = 0; bit < 512 * 8; bit += 1) {
    bytes[bit >> 3]! ^= 1 << (bit & 7);
    assert.equal(decodeSuperblock(bytes), null);
    bytes[bit >> 3]! ^= 1 << (bit & 7);
  }
});

const options = {
  capacityBytes: 2 ** 20,
  segmentBytes: 65_536,
  diskFloorBytes: 0,
  participants: [],
};
const identity = { clusterId: superblock.clusterId, brick: 7, uuid: superblock.uuid };

test("a damaged copy is restored from the other, and the boot number only grows", async () => {
  const platform = new TracePlatform();
  await (await Store.open(platform, { ...options, identity })).close();
  for (const [boot, path] of [
    [2, "superblock-a"],
    [3, "superblock-b"],
  ] as const) {
    platform.files.get(path)!.fill(0xff);
    const store = await Store.open(platform, options);
    assert.equal(store.superblock.boot, boot);
    await store.close();
    const copies = ["superblock-a", "superblock-b"].map((name) => platform.files.get(name)!);
    assert.deepEqual(decodeSuperblock(copies[0]!)!.superblock.boot, boot);
    assert.deepEqual(decodeSuperblock(copies[1]!)!.superblock.boot, boot);
  }
  assert.equal((await readSuperblock(platform.disk))!.boot, 3);
});

test("a store written by an older or a newer build is neither opened nor changed", async () => {
  for (const [version, names] of [
    [superblockVersion - 1, ["superblock-a", "superblock-b"]],
    // One copy is enough: the newer build may have stopped before it wrote the other.
    [superblockVersion + 1, ["superblock-b"]],
  ] as const) {
    const platform = new TracePlatform();
    await (await Store.open(platform, { ...options, identity })).close();
    for (const copy of names.map((name) => platform.files.get(name)!)) {
      copy[4] = version;
      copy.writeUInt32BE(crc32(copy.subarray(0, 508)), 508);
    }
    const before = [...platform.files].map(([name, bytes]) => [name, bytes.toString("hex")]);
    const text = `the store cannot be opened: it has format version ${version}, but this build knows only version ${superblockVersion}; run the build that wrote it`;
    await assert.rejects(
      Store.open(platform, { ...options, identity }),
      (error: unknown) => error instanceof StoreOpenError && error.message === text,
    );
    const after = [...platform.files].map(([name, bytes]) => [name, bytes.toString("hex")]);
    assert.deepEqual(after, before);
  }
});

test("a new store is created only on request, and never over a log", async () => {
  const fault = (code: string) => (error: unknown) =>
    error instanceof StoreOpenError && error.fault.code === code;
  await assert.rejects(Store.open(new TracePlatform(), options), fault("not_formatted"));
  const platform = new TracePlatform();
  await (await Store.open(platform, { ...options, identity })).close();
  platform.files.get("superblock-a")!.fill(0);
  platform.files.get("superblock-b")!.fill(0);
  await assert.rejects(Store.open(platform, { ...options, identity }), fault("superblock_damaged"));
});
