import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { addressText } from "../../../brick/rpc/address.ts";
import { classSetting, volumeName } from "../../../control/state/values.ts";
import { encryptsTraffic } from "./brick-options.ts";
import {
  deviceClassSchema,
  endpointSchema,
  parseOption,
  rateSchema,
  reachedAddressSchema,
  shareSchema,
  sizeSchema,
  subnetSchema,
  switchSchema,
  UsageError,
  volumeSizeOption,
  volumeSizeSchema,
  volumeSpecOption,
} from "./options.ts";

function sizeOf(text: string): number {
  return parseOption("--size", text, sizeSchema);
}

test("sizes are read with their unit", () => {
  assert.equal(sizeOf("1TiB"), 2 ** 40);
  assert.equal(sizeOf("512 MiB"), 512 * 2 ** 20);
  assert.equal(sizeOf("1.5GiB"), 1.5 * 2 ** 30);
  assert.equal(sizeOf("64t"), 64 * 2 ** 40);
  assert.equal(sizeOf("10GB"), 10e9);
  assert.equal(sizeOf("4096"), 4096);
});

test("an invalid size is refused with the option, the value and what would be valid", () => {
  for (const text of ["", "TiB", "1XB", "-1MiB", "1e3", "1 2MiB", "0", "1/2GiB"]) {
    assert.throws(
      () => sizeOf(text),
      (error) => {
        assert.ok(error instanceof UsageError);
        assert.ok(error.message.startsWith(`--size ${JSON.stringify(text)} is not a size`));
        assert.match(error.message, /512MiB/);
        return true;
      },
      text,
    );
  }
  assert.throws(() => parseOption("--size", undefined, sizeSchema), /--size is missing/);
});

test("any byte count is unchanged by formatting and parsing it", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 2 ** 52 }), (bytes) => {
      assert.equal(sizeOf(`${bytes}B`), bytes);
    }),
  );
});

test("a printed size is rounded down by at most 1 %", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 2 ** 50 }), (bytes) => {
      const shown = sizeOf(sizeText(bytes));
      assert.ok(shown <= bytes && shown >= bytes * 0.99);
    }),
  );
});

test("a volume size must be a whole number of MiB, up to 4PiB", () => {
  const size = (text: string) => parseOption("--size", text, volumeSizeSchema);
  assert.equal(size("64TiB"), 64 * 2 ** 40);
  assert.equal(size("1500KiB"), 2 * 2 ** 20);
  assert.throws(() => size("100"), /--size "100" is below the smallest volume, 1MiB/);
  assert.equal(size("4096TiB"), 2 ** 52);
  assert.throws(() => size("8192TiB"), /--size "8192TiB" is above the largest size, 4PiB/);
});

test("a volume size is rounded up to whole MiB, with a note to the user", () => {
  const notes: string[] = [];
  const size = (text: string) => volumeSizeOption("--size", text, (note) => notes.push(note));
  assert.equal(size("10GB"), 9537 * 2 ** 20);
  assert.deepEqual(notes, ["10GB is rounded up to 9537MiB: volumes are whole MiB"]);
  assert.equal(size("10GiB"), 10 * 2 ** 30);
  assert.equal(notes.length, 1);
});

test("addresses are parsed as HOST:PORT, with IPv6 in brackets", () => {
  const endpoint = (text: string) => parseOption("--api", text, endpointSchema);
  assert.deepEqual(endpoint("127.0.0.1:3260"), { host: "127.0.0.1", port: 3260 });
  assert.deepEqual(endpoint("[::1]:3260"), { host: "::1", port: 3260 });
  assert.equal(addressText(endpoint("[::1]:3260")), "[::1]:3260");
  assert.deepEqual(endpoint("[fe80::1%eth0]:3260"), { host: "fe80::1%eth0", port: 3260 });
  assert.deepEqual(endpoint("brick_1:3260"), { host: "brick_1", port: 3260 });
  for (const text of [
    "127.0.0.1",
    "127.0.0.1:0",
    "127.0.0.1:65536",
    ":3260",
    "::1:3260",
    "a b:1",
  ]) {
    assert.throws(() => endpoint(text), /--api .* is not an address: write HOST:PORT/, text);
  }
});

test("an address that other machines use must not be a wildcard", () => {
  const told = (text: string) => parseOption("--listen", text, reachedAddressSchema);
  assert.equal(told("[fd00::1]:3320"), "[fd00::1]:3320");
  for (const text of ["0.0.0.0:3320", "[::]:3320", "0:3320"]) {
    assert.throws(() => told(text), /--listen .* stands for every address .* as in .*:3320$/, text);
  }
});

test("traffic between bricks is encrypted by default, except on loopback", () => {
  for (const listen of ["10.0.0.1:3320", "brick1.example:3320", "[fd00::1]:3320"]) {
    assert.equal(encryptsTraffic({ encrypt: null }, listen), true, listen);
    assert.equal(encryptsTraffic({ encrypt: false }, listen), false, listen);
  }
  assert.equal(encryptsTraffic({ encrypt: null }, "127.0.0.1:3320"), false);
  assert.equal(encryptsTraffic({ encrypt: true }, "127.0.0.1:3320"), true);
  assert.throws(() => parseOption("--peer-encryption", "yes", switchSchema), {
    message: '--peer-encryption "yes" must be on or off',
  });
});

test("a volume name is accepted only if it fits into an IQN", () => {
  for (const name of ["disk0", "a", "db-1.prod", "0", "x".repeat(63)]) {
    assert.equal(parseOption("NAME", name, volumeName), name);
  }
  for (const name of ["", "Disk", "a_b", "-a", "a-", ".", "x".repeat(64), "a b", "ü"]) {
    assert.throws(() => parseOption("NAME", name, volumeName), /is not a volume name/, name);
  }
});

test("--volume is parsed as NAME:SIZE, and malformed values are refused", () => {
  const spec = (text: string) => volumeSpecOption("--volume", text, () => {});
  assert.deepEqual(spec("disk0:1TiB"), { name: "disk0", sizeBytes: 2 ** 40 });
  for (const text of ["disk0", ":1TiB", "disk0:", "disk0:1.5", "Disk:1TiB"]) {
    assert.throws(() => spec(text), /--volume/, text);
  }
});

test("bricks and volumes take a device class in any case, and refuse an empty one", () => {
  for (const schema of [deviceClassSchema, classSetting]) {
    const classOf = (text: string) => parseOption<string>("--device-class", text, schema);
    assert.equal(classOf("SSD"), "ssd");
    assert.throws(() => classOf(""), { message: /must be ssd \(any flash\), hdd or \w+$/ });
  }
});

test("a rate may end in /s, and a share must be a percentage", () => {
  assert.equal(parseOption("--rate", "20MiB/s", rateSchema), 20 * 2 ** 20);
  assert.equal(parseOption("--rate", "20MiB", rateSchema), 20 * 2 ** 20);
  assert.throws(() => parseOption("--rate", "fast", rateSchema), /--rate "fast" is not a rate/);
  assert.equal(parseOption("--read", "5%", shareSchema), 0.05);
  assert.equal(parseOption("--read", "100%", shareSchema), 1);
  for (const text of ["0%", "101%"]) {
    assert.throws(() => parseOption("--read", text, shareSchema), /above 0% and at most 100%/);
  }
  assert.throws(() => parseOption("--read", "0.05", shareSchema), /as in 5%/);
});

test("a subnet stands for this machine's address in it", () => {
  assert.equal(subnetSchema.parse("127.0.0.0/8:3320"), "127.0.0.1:3320");
  assert.equal(subnetSchema.parse("[127.0.0.0/8]:3320"), "127.0.0.1:3320");
  assert.equal(subnetSchema.parse("10.0.0.1:3320"), "10.0.0.1:3320");
  assert.throws(() => subnetSchema.parse("127.9.0.0/16:3320"), /has no address of this machine/);
});
