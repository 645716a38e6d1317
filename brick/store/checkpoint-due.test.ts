import assert from "node:assert/strict";
import { test } from "node:test";
import { memoryParts } from "../memory/memory-budget.ts";
import { MiB } from "../sizes.ts";
import { isCheckpointDue, type SinceCheckpoint } from "./checkpoint-due.ts";

const calm: SinceCheckpoint = { indexEntries: 1000, participantBytes: MiB, logBytes: MiB };

test("a checkpoint is due when pending changes exceed their memory or the log grows long", () => {
  const memory = memoryParts(320 * MiB);
  assert.equal(isCheckpointDue(calm, memory), false);
  assert.equal(isCheckpointDue({ ...calm, indexEntries: 29_000 }, memory), false);
  assert.equal(isCheckpointDue({ ...calm, indexEntries: 31_000 }, memory), true);
  assert.equal(isCheckpointDue({ ...calm, participantBytes: 7 * MiB }, memory), false);
  assert.equal(isCheckpointDue({ ...calm, participantBytes: 9 * MiB }, memory), true);
  assert.equal(isCheckpointDue({ ...calm, logBytes: 257 * MiB }, memory), true);
});
