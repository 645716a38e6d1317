import assert from "node:assert/strict";
import { test } from "node:test";
import { commandTable } from "../../control/state/cluster-machine.ts";
import { decodeEnvelope, encodeEnvelope } from "../../control/state/commands.ts";
import { decodeSnapshot } from "../../control/state/replicated-machine.ts";
import { goldenLines, goldenText, versionsWith } from "./golden-folders.ts";
import { fullestMachine, type HistoryStep, replay } from "./history.ts";

const goldenVersions = versionsWith("history.jsonl");
const stepsOf = (version: string) => goldenLines<HistoryStep>(version, "history.jsonl");

test("every command of the cluster state succeeds in a golden history", () => {
  const succeeded = goldenVersions.flatMap(stepsOf).filter(({ outcome }) => outcome === "ok");
  const types = new Set(succeeded.map(({ entry }) => entry.command.type));
  assert.deepEqual([...types].sort(), Object.keys(commandTable).sort());
});

test("each golden command leads to the state that it led to then", () => {
  for (const version of goldenVersions) {
    const steps = stepsOf(version);
    for (const [at, { step }] of replay(steps).entries()) {
      assert.deepEqual(step, steps[at], `${version}, line ${at + 1}: ${step.entry.command.type}`);
    }
  }
});

test("each golden command is encoded as it was then", () => {
  for (const version of goldenVersions) {
    const steps = stepsOf(version);
    for (const { entry } of steps) {
      const decoded = decodeEnvelope(Buffer.from(JSON.stringify(entry)));
      assert.ok(decoded.ok, entry.command.type);
      assert.deepEqual(JSON.parse(String(encodeEnvelope(decoded.envelope))), entry);
    }
  }
});

test("a golden Raft snapshot gives the machine that its log gives", () => {
  for (const version of goldenVersions) {
    const steps = stepsOf(version);
    const decoded = decodeSnapshot(Buffer.from(goldenText(version, "raft-snapshot.json")));
    assert.ok(decoded.ok);
    // The texts of events may change.
    const { events: _stored, ...stored } = decoded.machine;
    const { events: _replayed, ...replayed } = fullestMachine(replay(steps));
    assert.deepEqual(stored, JSON.parse(JSON.stringify(replayed)));
  }
});
