import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeBatch, encodeBatch } from "./kv-batch.ts";
import type { KvChange } from "./platform.ts";
import { Prng } from "./prng.ts";

test("a batch survives encoding and decoding, including empty values and deletions", () => {
  const prng = new Prng(5);
  const bytes = (length: number) => Buffer.alloc(length, prng.between(0, 255));
  for (let round = 0; round < 50; round += 1) {
    const changes: KvChange[] = [];
    for (let left = prng.between(0, 40); left > 0; left -= 1) {
      const value = prng.chance(0.3) ? null : bytes(prng.pick([0, 1, 28, 300, 200_000]));
      changes.push({ key: bytes(prng.between(1, 40)), value });
    }
    assert.deepEqual([...decodeBatch(encodeBatch(changes))], changes);
  }
});

test("decoding a truncated batch throws", () => {
  const [whole] = encodeBatch([{ key: Buffer.from("key"), value: Buffer.from("value") }]);
  assert.throws(() => [...decodeBatch([whole!.subarray(0, whole!.length - 1)])]);
});
