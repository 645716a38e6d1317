import assert from "node:assert/strict";
import { test } from "node:test";
import type { StoppedRaft } from "./raft/raft-folder.ts";
import type { Entry, Hole } from "./raft/raft-types.ts";
import { type Command, encodeEnvelope } from "./state/commands.ts";
import { encodeSnapshot } from "./state/replicated-machine.ts";
import { facts, uuid } from "./state/testing/test-cluster.ts";
import { lastCommandMs, newestCluster } from "./stopped-cluster.ts";

const begin: Command = {
  type: "initCluster",
  clusterId: uuid(9),
  shardCount: 4,
  shardSpan: 1,
  level: 1,
  ...facts(1, 1),
};

function entry(index: number, command: Command, term = 1): Entry {
  const envelope = { id: null, timeMs: index, command };
  return { index, term, kind: "command", payload: encodeEnvelope(envelope) };
}

/** A log entry that adds a join token. The token shows whether the entry was applied. */
function token(index: number, term = 1): Entry {
  const id = `entry ${index} of term ${term}`;
  return entry(index, { type: "addJoinToken", id, hash: "a".repeat(64), lifeMs: 1e9 }, term);
}

function hole({ index, term }: Entry): Hole {
  return { index, term };
}

function logOf(...log: (Entry | Hole)[]): StoppedRaft {
  return { snapshot: null, log, hasEnd: true };
}

function tokensIn(rafts: readonly StoppedRaft[]): string[] {
  return Object.keys(newestCluster(rafts)!.machine.cluster.joinTokens);
}

const first = entry(1, begin);

test("the log with the newest term wins over the longest log", () => {
  const old = logOf(first, token(2), token(3), token(4));
  const newer = logOf(first, token(2), token(3, 2));
  assert.deepEqual(tokensIn([old, newer]), ["entry 2 of term 1", "entry 3 of term 2"]);
});

test("a damaged entry is read from another brick's log, if index and term match", () => {
  const damaged = logOf(first, hole(token(2)), token(3));
  assert.equal(tokensIn([damaged, logOf(first, token(2))]).length, 2);
  const other = logOf(first, token(2, 0));
  for (const rafts of [[damaged], [damaged, other]]) {
    const { machine, fault } = newestCluster(rafts)!;
    assert.deepEqual(Object.keys(machine.cluster.joinTokens), []);
    assert.match(fault!, /^entry 2 .* is damaged$/);
  }
});

test("one brick's snapshot combines with another brick's log", () => {
  const { machine } = newestCluster([logOf(first, token(2))])!;
  const configuration = { voters: [1], learners: [] };
  const snapshot = { index: 2, term: 1, configuration, data: encodeSnapshot(machine) };
  const short: StoppedRaft = { snapshot, log: [], hasEnd: true };
  const lost = logOf(hole(first), hole(token(2)), token(3));
  assert.equal(tokensIn([short, lost]).length, 2);
  const junk = { ...snapshot, index: 3, data: Buffer.from("junk") };
  assert.equal(tokensIn([short, { snapshot: junk, log: [], hasEnd: true }]).length, 1);
});

test("empty logs yield no cluster state", () => {
  assert.equal(newestCluster([]), null);
  assert.equal(newestCluster([logOf()]), null);
});

test("the time when a brick last ran is taken from its newest readable Raft command", () => {
  const command: Command = { type: "advanceTime", toMs: 2 };
  const at = (index: number, wallMs: number): Entry => {
    const payload = encodeEnvelope({ id: null, timeMs: index, wallMs, command });
    return { index, term: 1, kind: "command", payload };
  };
  const late = at(3, 9_000);
  assert.equal(lastCommandMs(logOf(first, at(2, 5_000), late)), 9_000);
  assert.equal(lastCommandMs(logOf(first, at(2, 5_000), hole(late))), 5_000);
  assert.equal(lastCommandMs(logOf(first)), 0);
  const { machine } = newestCluster([logOf(first, late)])!;
  const configuration = { voters: [1], learners: [] };
  const snapshot = { index: 3, term: 1, configuration, data: encodeSnapshot(machine) };
  assert.equal(lastCommandMs({ snapshot, log: [], hasEnd: true }), 9_000);
});

test("a Raft log that lost its tail still yields a cluster state, and reports the loss", () => {
  const whole = logOf(first, token(2));
  assert.equal(newestCluster([whole])!.fault, null);
  const { machine, fault } = newestCluster([{ ...whole, hasEnd: false }])!;
  assert.equal(Object.keys(machine.cluster.joinTokens).length, 1);
  assert.match(fault!, /end .* is lost/);
});
