import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { sized } from "../tiers/run-size.ts";
import { bitRot } from "./bit-rot.ts";
import { indexRot, manifestRot } from "./index-rot.ts";
import { raftRot } from "./raft-rot.ts";
import { rescueRot } from "./rescue-rot.ts";

/** A short run of `npm run dev -- bit-rot`. */
test("damaged pages are repaired, and their data is never served", async () => {
  const report = await bitRot(3, 300);
  assert.ok(report.healedChunks > 20, `only ${report.healedChunks} chunks were healed`);
});

test("a store with a damaged index file has all its data or refuses to open", async () => {
  const folder = mkdtempSync(path.join(tmpdir(), "endisk-rot-"));
  try {
    const report = await indexRot({
      seed: 1,
      damagesMin: sized({ gate: 30, release: 60 }),
      folder,
    });
    assert.ok(report.refused > 0 && report.whole > 0, JSON.stringify(report));
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test("a store whose RocksDB manifest was truncated refuses to open", async () => {
  const folder = mkdtempSync(path.join(tmpdir(), "endisk-rot-"));
  try {
    const { damages, whole, refused } = await manifestRot({ seed: 2, folder });
    assert.deepEqual([whole, refused], [1, damages], "only the whole manifest opens the store");
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test("damage to Raft's files is always detected and never yields wrong entries", async () => {
  const { damages, whole, holes, lost } = await raftRot(7, sized({ gate: 400, release: 1500 }));
  assert.equal(whole + holes + lost, damages, "one damage takes no vote");
  assert.ok(whole > 0 && holes > 0 && lost > 0);
});

test("an offline rescue with one damaged file loses at most one log segment of data", async () => {
  const folder = mkdtempSync(path.join(tmpdir(), "endisk-rot-"));
  try {
    const report = await rescueRot({ seed: 3, damagesMin: 12, folder });
    assert.ok(report.whole > 0, JSON.stringify(report));
  } finally {
    rmSync(folder, { recursive: true });
  }
});
