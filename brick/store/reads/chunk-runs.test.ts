import assert from "node:assert/strict";
import { test } from "node:test";
import { noOwner } from "../../chunk/owner.ts";
import { Prng } from "../../platform/prng.ts";
import { KiB } from "../../sizes.ts";
import type { ChunkEntry } from "../index/store-keys.ts";
import { runBytesMax, runsOf } from "./chunk-runs.ts";

function entryAt(segment: number, offsetBytes: number, lengthBytes: number): ChunkEntry {
  return {
    segment,
    epoch: 1,
    offsetBytes,
    lengthBytes,
    damaged: false,
    owner: noOwner,
    gcEpoch: 0,
  };
}

test("chunks that were written together are merged into one disk read", () => {
  const entries = [0, 1, 2].map((at) => entryAt(3, 200 + at * (64 * KiB + 112), 64 * KiB));
  const [first, second, third] = entries;
  assert.deepEqual(runsOf([third!, first!, null, second!]), [
    { segment: 3, offsetBytes: 200, lengthBytes: 3 * 64 * KiB + 2 * 112, members: [1, 3, 0] },
  ]);
});

test("each chunk is covered by exactly one merged disk read of limited length", () => {
  const prng = new Prng(8);
  for (let round = 0; round < 300; round += 1) {
    const entries = Array.from({ length: prng.between(0, 16) }, () => {
      const lengthBytes = prng.pick([100, 4 * KiB, 64 * KiB]);
      return entryAt(prng.between(1, 2), 8 * prng.between(0, 64 * KiB), lengthBytes);
    });
    const seen: number[] = [];
    for (const { segment, offsetBytes, lengthBytes, members } of runsOf(entries)) {
      assert.ok(lengthBytes <= runBytesMax);
      for (const at of members) {
        const entry = entries[at]!;
        assert.equal(entry.segment, segment);
        assert.ok(entry.offsetBytes >= offsetBytes);
        assert.ok(entry.offsetBytes + entry.lengthBytes <= offsetBytes + lengthBytes);
        seen.push(at);
      }
    }
    assert.deepEqual(
      seen.sort((a, b) => a - b),
      [...entries.keys()],
    );
  }
});
