import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { commandTable } from "../../control/state/cluster-machine.ts";
import { decodeEnvelope, encodeEnvelope } from "../../control/state/commands.ts";
import { decodeSnapshot, encodeSnapshot } from "../../control/state/replicated-machine.ts";

/** The golden files hold a Raft entry for each type of command, and a Raft snapshot. */

const linesOf = (name: string) =>
  readFileSync(new URL(`golden/${name}`, import.meta.url), "utf8")
    .trimEnd()
    .split("\n");

test("every stored command of version 1 is decoded, and is encoded as before", () => {
  const lines = linesOf("commands-1.jsonl");
  const types = new Set(lines.map((line) => JSON.parse(line).command.type));
  assert.deepEqual([...types].sort(), Object.keys(commandTable).sort());
  for (const line of lines) {
    const decoded = decodeEnvelope(Buffer.from(line));
    assert.ok(decoded.ok, line);
    assert.deepEqual(JSON.parse(String(encodeEnvelope(decoded.envelope))), JSON.parse(line));
  }
});

test("a stored cluster state of version 1 is decoded, and is encoded to the same bytes", () => {
  const stored = Buffer.from(linesOf("cluster-1.json")[0]!);
  const decoded = decodeSnapshot(stored);
  assert.ok(decoded.ok);
  assert.deepEqual(encodeSnapshot(decoded.machine), stored);
  const { volumes, accounts, journals, repositories, backupRuns } = decoded.machine.cluster;
  assert.deepEqual(Object.keys(volumes).sort(), ["home", "pin", "volumes"]);
  for (const volume of Object.values(volumes)) assert.equal(volume.pin, 2);
  assert.equal(accounts.users.score?.role, "admin");
  assert.equal(repositories.archive?.address, "servers:friends");
  assert.equal(typeof Object.values(journals)[0]?.lines[0]?.recoveryPoints, "string");
  assert.equal(Object.keys(backupRuns).length, 1);
});
