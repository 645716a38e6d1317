import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../platform/prng.ts";
import {
  cutChunk,
  dataFragmentCounts,
  fragmentName,
  fragmentsMax,
  isFragmentLength,
  isIntact,
  joinFragments,
  rebuildFragment,
  siblingNames,
} from "./fragment.ts";
import { chunkKey } from "./key.ts";
import { outboardOf } from "./outboard.ts";

function cut(lengthBytes: number, k: number, seed = 1) {
  const chunk = new Prng(seed).fill(Buffer.alloc(lengthBytes));
  const key = chunkKey(chunk);
  return { chunk, key, fragments: cutChunk(key, chunk, k, fragmentsMax(k)) };
}

test("a fragment and its name encode to their golden bytes", () => {
  const chunk = Buffer.concat([Buffer.alloc(2048, 1), Buffer.alloc(2048, 2)]);
  const key = Buffer.alloc(32, 0xab);
  assert.equal(fragmentName(key, 2, 3).toString("hex"), `${"ab".repeat(30)}5423`);
  // In GF(2^8), 1 * 2/3 + 2 * 3/2 = 0xf5 + 3.
  for (const [index, byte] of ["01", "02", "03", "f6"].entries()) {
    const rest = Buffer.from(
      `${"ab".repeat(32)}01020${index}0000001000${byte.repeat(2048)}`,
      "hex",
    );
    assert.deepEqual(cutChunk(key, chunk, 2, 4)[index], Buffer.concat([chunkKey(rest), rest]));
  }
});

test("any k fragments give the chunk and every other fragment, and fewer give nothing", () => {
  for (const k of dataFragmentCounts) {
    const { chunk, key, fragments } = cut(4608, k);
    for (let mask = 0; mask < 2 ** fragments.length; mask += 1) {
      const some = fragments.filter((_, index) => mask & (1 << index)).reverse();
      const index = mask % fragments.length;
      const isEnough = some.length >= k;
      assert.deepEqual(joinFragments(key, some), isEnough ? chunk : null);
      const rebuilt = rebuildFragment(fragmentName(key, k, index), some);
      assert.deepEqual(rebuilt, isEnough ? fragments[index] : null);
    }
  }
});

test("a fragment is intact under its own name only, and not with any byte changed", () => {
  const { chunk, key, fragments } = cut(16_384, 4);
  assert.ok(isIntact(key, chunk));
  for (const [index, fragment] of fragments.entries()) {
    const name = fragmentName(key, 4, index);
    assert.ok(isIntact(name, [fragment.subarray(0, 9), fragment.subarray(9)]));
    assert.ok(!isIntact(key, fragment) && !isIntact(name, chunk));
    const siblings = siblingNames(name, { dataFragments: 4, index });
    assert.ok(!isIntact(siblings[index ^ 1]!, fragment));
    assert.deepEqual(siblings[0], fragmentName(key, 4, 0));
    for (const at of [0, 32, 63, 64, 65, 66, 67, 70, 72, fragment.length - 1]) {
      const damaged = Buffer.from(fragment);
      damaged[at]! ^= 1;
      assert.ok(!isIntact(name, damaged), `byte ${at}`);
    }
  }
});

test("a fragment's name never equals its chunk's key", () => {
  const key = Buffer.alloc(32, 0x42);
  assert.notDeepEqual(fragmentName(key, 4, 2), key);
});

test("no fragment has the length of a chunk, and data in whole slices carry the outboard", () => {
  for (const k of dataFragmentCounts) {
    for (let sectors = 8; sectors <= 128; sectors += 1) {
      const fragments = cutChunk(Buffer.alloc(32), Buffer.alloc(sectors * 512), k, k + 1);
      assert.ok(fragments.every(({ length }) => isFragmentLength(length) && length > 512));
    }
    const { chunk, fragments } = cut(65_536, k);
    assert.deepEqual(fragments[k - 1]!.subarray(-128), outboardOf(chunk));
  }
});

test("fragments of other bytes do not give a chunk, even if each one is intact", () => {
  const { key, fragments } = cut(8192, 2);
  const [, , wrong] = cutChunk(key, cut(8192, 2, 2).chunk, 2, 3);
  assert.ok(isIntact(fragmentName(key, 2, 2), wrong!));
  assert.equal(joinFragments(key, [fragments[0]!, wrong!]), null);
  assert.equal(rebuildFragment(fragmentName(key, 2, 1), [fragments[0]!, wrong!]), null);
  assert.equal(joinFragments(key, [fragments[0]!, cut(8192, 4).fragments[1]!]), null);
});
