import assert from "node:assert/strict";
import { test } from "node:test";
import { constants, zstdCompressSync } from "node:zlib";
import { Prng } from "../platform/prng.ts";
import { grainBytes, MiB } from "../sizes.ts";
import { compressChunk, expandChunk } from "./compression.ts";

function stored(frame: Buffer): Buffer {
  return Buffer.concat([Buffer.from([frame.length >> 8, frame.length & 255]), frame]);
}

test("a compressed chunk has whole sectors, and expands to its own length only", () => {
  const plain = Buffer.alloc(grainBytes, new Prng(1).fill(Buffer.alloc(3000)));
  const shrunk = compressChunk(plain)!;
  assert.equal(shrunk.length, 3072);
  assert.ok(expandChunk(shrunk, grainBytes)!.equals(plain));
  assert.ok(expandChunk(shrunk, grainBytes - 512) === null);
  assert.ok(expandChunk(shrunk, grainBytes + 512) === null);
  assert.equal(compressChunk(new Prng(1).fill(Buffer.alloc(grainBytes))), null);
});

test("the golden bytes of a compressed chunk expand", () => {
  const golden = Buffer.alloc(512);
  golden.write("000b" + "28b52ffd60000f" + "038000" + "41", "hex");
  assert.ok(expandChunk(golden, 4096)!.equals(Buffer.alloc(4096, "A")));
});

test("a frame that is too long, wants a large window or is damaged gives nothing", () => {
  const params = { [constants.ZSTD_c_windowLog]: 16 };
  assert.ok(
    expandChunk(stored(zstdCompressSync(Buffer.alloc(8 * MiB), { params })), 4096) === null,
  );
  // The same 4 KiB, in frames that ask for a window of 64 KiB and of 128 MiB.
  const withWindow = (code: string) => stored(Buffer.from(`28b52ffd00${code}03800041`, "hex"));
  assert.equal(expandChunk(withWindow("30"), 4096)?.length, 4096);
  assert.ok(expandChunk(withWindow("88"), 4096) === null);
  const prng = new Prng(2);
  const shrunk = compressChunk(Buffer.alloc(4096, "some text that repeats"))!;
  for (let round = 0; round < 500; round += 1) {
    const damaged = Buffer.from(shrunk.subarray(0, prng.chance(0.2) ? prng.between(0, 40) : 512));
    damaged[prng.between(0, 40)] = prng.between(0, 255);
    assert.equal(expandChunk(damaged, 4096)?.length ?? 4096, 4096);
  }
});
