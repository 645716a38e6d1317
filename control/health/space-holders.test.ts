import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../../brick/sizes.ts";
import { spaceHolders } from "./space-holders.ts";
import { hourMs, withState, withStats } from "./testing/healthy-input.ts";
import { furnishedInput, ids } from "./testing/planted-cluster.ts";

/** disk0 was overwritten: a snapshot holds 48 MiB, and its journal alone another 124 MiB. */
function overwritten() {
  const facts = furnishedInput();
  const { branch, sizeBytes } = facts.state.volumes.disk0!;
  const lines = [{ branch, sizeBytes, origins: [], recoveryPoints: "" }];
  const journals = { [ids.disk0]: { windowMs: 24 * hourMs, everyMs: 1000, lines } };
  const counted = { branch, bytes: 172 * MiB, recoveryPointBytes: 124 * MiB, snapshotBytes: [] };
  const past = { shards: [0], branches: [counted] };
  return spaceHolders(withStats(withState(facts, { journals }), 1, { past }), new Map());
}

test("what only recovery points hold is not counted for the snapshots too", () => {
  assert.match(overwritten().what, /disk0 \(noon: 48MiB .*recovery points .* disk0 \(124MiB\)/);
});

test("the advice frees recovery points that no window excludes, after a rollback", () => {
  assert.match(overwritten().advice, /volume rollback disk0 --at.*journal disk0 --off --now/);
});
