import assert from "node:assert/strict";
import { test } from "node:test";
import type { Platform } from "../../brick/platform/platform.ts";
import { emptyMachine } from "./replicated-machine.ts";
import { divergedBricks, RecentStates, stateHash } from "./state-hash.ts";
import { TestCluster } from "./testing/test-cluster.ts";

const { state } = new TestCluster(3);

test("a state's hash depends neither on the order of its fields nor on a Raft snapshot", () => {
  const reversed = JSON.parse(JSON.stringify(state), (_key, value) =>
    value?.constructor === Object ? Object.fromEntries(Object.entries(value).reverse()) : value,
  );
  assert.equal(stateHash({ ...reversed, absent: undefined }), stateHash(state));
});

test("a change at any depth changes the hash", () => {
  const brick = state.bricks[2]!;
  const health = { ...brick.health, corruptChunks: 1 };
  const changed = [
    { ...state, level: state.level + 1 },
    { ...state, shards: state.shards.slice(1) },
    { ...state, bricks: { ...state.bricks, 2: { ...brick, health } } },
  ];
  assert.equal(new Set([state, ...changed].map(stateHash)).size, 4);
});

test("a large state is hashed in steps, and reported once they are done", () => {
  const steps: (() => void)[] = [];
  const clock = { nowMs: () => 0, after: (_ms: number, step: () => void) => steps.push(step) };
  const recent = new RecentStates({ clock } as unknown as Platform);
  const shards = Array.from({ length: 2500 }, (_, view) => ({ ...state.shards[0]!, view }));
  const cluster = { ...state, shards };
  recent.add({ ...emptyMachine, cluster, entryCount: 7 });
  assert.deepEqual([recent.hashes(), recent.hashes(), steps.length], [[], [], 1]);
  assert.equal(recent.worker.report().state, "working");
  for (const step of steps) step();
  assert.equal(steps.length, 2);
  assert.deepEqual(recent.hashes(), [{ entryCount: 7, hash: stateHash(structuredClone(cluster)) }]);
});

test("the minority counts as diverged, and only states after the same entry are compared", () => {
  /** Each text has a brick's hashes after entries 0, 1 and so on; "-" is not reported. */
  const diverged = (...texts: string[]) => {
    const reports = texts.map((text, at) => {
      const all = [...text].map((hash, entryCount) => ({ entryCount, hash }));
      return [at + 1, { stateHashes: all.filter(({ hash }) => hash !== "-") }] as const;
    });
    return divergedBricks(new Map(reports));
  };
  assert.deepEqual(diverged("ab", "-bc", "---d"), []);
  assert.deepEqual(diverged("abc", "xyz", "ab"), [2]);
  assert.deepEqual(diverged("a", "x"), [1, 2]);
});
