import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Prng } from "../host/prng.ts";
import { MiB } from "../sizes.ts";
import { AlignedMemory } from "./aligned-memory-io.ts";

test("aligned memory shrinks below 6 MiB once all blocks are returned, in any order", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "endisk-aligned-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const memory = AlignedMemory.open(join(folder, "probe"));
  assert.ok(memory !== null, `the file system of ${folder} must offer O_DIRECT: see TMPDIR`);
  const prng = new Prng(3);
  const lent: Buffer[][] = [];
  for (let round = 0; round < 2000; round += 1) {
    if (lent.length < 40 && prng.chance(0.55)) lent.push(memory.lend(prng.between(1, MiB))!);
    else if (lent.length > 0) memory.giveBack(lent.splice(prng.between(0, lent.length - 1), 1)[0]!);
    const blocks = new Set(lent.flat());
    assert.equal(blocks.size, lent.flat().length, "a block is lent once at a time");
    for (const block of blocks) assert.ok(block.length > 0, "what is lent is there");
  }
  while (lent.length > 0) memory.giveBack(lent.splice(prng.between(0, lent.length - 1), 1)[0]!);
  assert.ok(memory.memoryBytes < 6 * MiB, `${memory.memoryBytes / MiB} MiB`);
});
