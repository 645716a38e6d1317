import assert from "node:assert/strict";
import { test } from "node:test";
import { chunkKey } from "../../chunk/key.ts";
import { isOutboardOf } from "../../chunk/outboard.ts";
import type { Clock } from "../../host/host.ts";
import { Prng } from "../../host/prng.ts";
import { KiB } from "../../sizes.ts";
import { EarlyOutboards } from "./early-outboards.ts";

const location = { segment: 1, epoch: 1, offsetBytes: 4096, lengthBytes: 64 * KiB };

/** Begins writing `chunkCount` chunks. The test runs the event loop one turn at a time. */
function begun(chunkCount: number) {
  let nowMs = 0;
  let soon: (() => void)[] = [];
  const clock = {
    nowMs: () => nowMs,
    soon: (action: () => void) => void soon.push(action),
  } as Clock;
  const kept: Buffer[] = [];
  const outboards = new EarlyOutboards(clock, {
    write: (_place, outboard) => void kept.push(outboard),
  });
  const prng = new Prng(3);
  const chunks = Array.from({ length: chunkCount }, () => {
    // In parts, like a chunk that arrives in several PDUs.
    const parts = [5000, 64 * KiB - 5000].map((size) => prng.fill(Buffer.alloc(size)));
    return { key: chunkKey(parts), ended: outboards.begin(parts, 64 * KiB)! };
  });
  const turn = (othersMs = 0) => {
    nowMs += othersMs;
    const actions = soon;
    soon = [];
    for (const action of actions) action();
    return actions.length;
  };
  return { chunks, kept, turn };
}

test("slice hashes are computed for one chunk per turn, and stored once it is durable", () => {
  const { chunks, kept, turn } = begun(6);
  for (let turns = 0; turns < 4; turns += 1) turn();
  chunks[0]!.ended(null);
  chunks[4]!.ended(location);
  assert.equal(kept.length, 0);
  for (const { ended } of chunks.slice(1, 4)) ended(location);
  assert.equal(kept.length, 3);
  for (const [at, outboard] of kept.entries()) assert(isOutboardOf(outboard, chunks[at + 1]!.key));
  assert.equal(turn(), 1);
  chunks[5]!.ended(location);
  assert.equal(kept.length, 4);
  assert.equal(turn(), 0);
});

test("no slice hashes are computed while the event loop is busy", () => {
  const { chunks, kept, turn } = begun(2);
  for (let turns = 0; turns < 5; turns += 1) assert.equal(turn(0.5), 1);
  chunks[0]!.ended(location);
  assert.equal(kept.length, 0);
  turn();
  chunks[1]!.ended(location);
  assert.equal(kept.length, 1);
});

test("no slice hashes are computed for short chunks", () => {
  const outboards = new EarlyOutboards({} as Clock, { write: () => assert.fail() });
  assert.equal(outboards.begin([Buffer.alloc(8 * KiB)], 8 * KiB), null);
});
