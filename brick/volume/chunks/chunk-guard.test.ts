import assert from "node:assert/strict";
import { test } from "node:test";
import { SimWorld } from "../../../test/sim/platform/sim-platform.ts";
import { encodeChunkHasReply } from "../../chunk/chunk-messages.ts";
import { chunkMarkMessage } from "../../chunk/mark-messages.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { Calls } from "../../rpc/calls.ts";
import type { ChunkContext } from "./chunk-context.ts";
import { guardChunk } from "./chunk-guard.ts";

const key = Buffer.alloc(32, 7);

function stateOf(...reachable: readonly number[]): ClusterState {
  const brick = (number: number) => {
    const isReachable = reachable.includes(number);
    return {
      number,
      status: isReachable ? "up" : "down",
      absences: Number(!isReachable),
      reachable: isReachable,
    };
  };
  return { gcEpoch: 3, bricks: { 1: brick(1), 2: brick(2) } } as unknown as ClusterState;
}

/** Brick 9 asks bricks 1 and 2 to protect a chunk from GC. Both answer after `answerMs`. */
function begin({
  seed,
  answerMs,
  knownState = stateOf(1, 2),
}: {
  seed: number;
  answerMs: number;
  knownState?: ClusterState;
}) {
  const world = new SimWorld(seed);
  const plain = world.platform(9);
  const scene = {
    world,
    reachable: [] as readonly number[],
    timers: 0,
    holders: null as readonly number[] | null,
  };
  const after: typeof plain.clock.after = (delayMs, action) => {
    scene.timers += 1;
    return plain.clock.after(delayMs, action);
  };
  const platform = { ...plain, clock: { ...plain.clock, after } };
  const calls = new Calls(plain);
  for (const brick of [1, 2]) {
    const other = world.platform(brick);
    other.network.setPeers(new Map([[9, "sim:9"]]));
    new Calls(other).serve(chunkMarkMessage, (_from, _body, reply) =>
      other.clock.after(answerMs, () => reply(encodeChunkHasReply([true]))),
    );
  }
  platform.network.setPeers(new Map([1, 2].map((brick) => [brick, `sim:${brick}`])));
  const state = () => stateOf(...scene.reachable);
  const context = { platform, calls, state, options: { chunkTimeoutMs: 500 } };
  guardChunk(
    context as unknown as ChunkContext,
    { key, owner: 7, holders: [1, 2], knownState },
    (guarded) => {
      scene.holders = guarded.holders;
    },
  );
  return scene;
}

test("protecting a chunk from GC retries at a bounded rate while its bricks are down", async () => {
  const scene = begin({ seed: 1, answerMs: 0 });
  await scene.world.runFor(1200);
  assert.equal(scene.holders, null);
  const { timers } = scene;
  assert.ok(timers > 2 && timers <= 16, `${timers} rounds in 1.2 s`);
  scene.reachable = [1, 2];
  await scene.world.runFor(1000);
  assert.deepEqual(scene.holders, [1, 2]);
});

test("a brick that comes back while its chunk is being protected is contacted too", async () => {
  const scene = begin({ seed: 2, answerMs: 50 });
  scene.reachable = [1];
  await scene.world.runFor(20);
  scene.reachable = [1, 2];
  await scene.world.runFor(1000);
  assert.deepEqual(scene.holders, [1, 2]);
});

test("a copy lists a brick that is down only if the source's primary knew of that", async () => {
  for (const [knownState, holders] of [
    [stateOf(1, 2), [1]],
    [stateOf(1), [1, 2]],
  ] as const) {
    const scene = begin({ seed: 3, answerMs: 0, knownState });
    scene.reachable = [1];
    await scene.world.runFor(1000);
    assert.deepEqual(scene.holders, holders);
  }
});
