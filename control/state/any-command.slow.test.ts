import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { askedCount } from "../../test/tiers/run-size.ts";
import { type Command, decodeEnvelope, encodeEnvelope } from "./commands.ts";
import { applyEntry, type EntryApplied } from "./committed-entry.ts";
import {
  decodeSnapshot,
  emptyMachine,
  encodeSnapshot,
  type ReplicatedMachine,
} from "./replicated-machine.ts";
import { anyCommand, exampleCommands, exampleVolume, variantsOf } from "./testing/any-command.ts";
import { checkState } from "./testing/check-state.ts";
import { exampleRepository, TestCluster } from "./testing/test-cluster.ts";

/** The number of random command sequences to test. Set ENDISK_TEST_SIZE=100000 for more. */
const runs = askedCount ?? 100;

function begin(): ReplicatedMachine {
  const cluster = new TestCluster(3);
  const { name, uuid } = exampleVolume;
  const size = { sizeBytes: 2 ** 30, copies: 2, degradedWrites: true };
  cluster.ok({ type: "createVolume", name, uuid, ...size });
  cluster.ok({ type: "reserveKeyDomain", uuid: exampleRepository.id, check: exampleRepository.id });
  cluster.ok({ type: "createRepository", ...exampleRepository });
  return frozen({ ...emptyMachine, cluster: cluster.state });
}

/** Encodes the command as a Raft log entry, bypassing the leader's validation. */
function entryOf(command: Command, sequence: number): Buffer {
  const id = { brick: 1, boot: 1, sequence, settled: sequence };
  return encodeEnvelope({ id, timeMs: 10 * sequence, wallMs: 5, leader: 1, command });
}

function applied(machine: ReplicatedMachine, entry: Buffer): EntryApplied & { ok: true } {
  const outcome = applyEntry(machine, entry);
  assert(outcome.ok, "no entry of this build is one of a newer build");
  checkState(outcome.machine.cluster);
  frozen(outcome.machine);
  return outcome;
}

/** Freezes deeply, so that a command that mutates the state in place throws. */
function frozen<Value>(value: Value): Value {
  if (typeof value !== "object" || value === null || Object.isFrozen(value)) return value;
  Object.freeze(value);
  for (const inner of Object.values(value)) frozen(inner);
  return value;
}

/** Applies the command, and checks that it is skipped exactly if validation refuses it. */
function after(machine: ReplicatedMachine, command: Command, sequence: number): ReplicatedMachine {
  const entry = entryOf(command, sequence);
  const isProposed = decodeEnvelope(entry).ok;
  const { machine: next, skipped } = applied(machine, entry);
  assert.equal(skipped === null, isProposed, `${skipped}: ${JSON.stringify(command)}`);
  if (skipped !== null) assert.equal(next.cluster, machine.cluster);
  return next;
}

test("a command with any edge value either fails validation or applies without error", () => {
  let machine = begin();
  for (const [at, example] of exampleCommands.entries()) {
    for (const variant of variantsOf(example)) after(machine, variant, at + 1);
    assert.ok(decodeEnvelope(entryOf(example, at + 1)).ok, example.type);
    machine = after(machine, example, at + 1);
  }
});

test("random command sequences apply without error, and survive a Raft snapshot", async () => {
  const first = begin();
  const asUsual = fc.subarray([...exampleCommands]);
  const anyhow = fc.array(anyCommand, { minLength: 1, maxLength: 20 });
  const property = fc.property(asUsual, anyhow, (before, commands) => {
    let machine = first;
    for (const [at, command] of [...before, ...commands].entries()) {
      machine = after(machine, command, at + 1);
    }
    assert.deepEqual(decodeSnapshot(encodeSnapshot(machine)), { ok: true, machine });
  });
  await fc.assert(property, { numRuns: runs });
});
