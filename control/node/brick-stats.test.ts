import assert from "node:assert/strict";
import { test } from "node:test";
import type { Calls } from "../../brick/rpc/calls.ts";
import { messageBodyBytesMax } from "../../brick/rpc/frame.ts";
import { TiB } from "../../brick/sizes.ts";
import { healthyInput, withBrick } from "../health/testing/healthy-input.ts";
import { askAllStats, type BrickStats, brickStatsMessage, shortenedToFit } from "./brick-stats.ts";

test("a brick that comes up while the others are asked is asked too, and none twice", async () => {
  const well = healthyInput();
  let { state } = withBrick(well, 3, { status: "joining", reachable: false });
  const asked: number[] = [];
  const request: Calls["request"] = async (to) => {
    asked.push(to);
    state = well.state;
    return null;
  };
  await askAllStats({ request } as Calls, () => state);
  assert.deepEqual(asked.toSorted(), Object.keys(state.bricks).map(Number));
});

test("the report on 16,384 volumes with 65,536 snapshots fits into a message", () => {
  const small = healthyInput().stats.get(1)!;
  assert.equal(shortenedToFit(small), small);
  const each = <Item>(item: (branch: number) => Item) =>
    Array.from({ length: 16_384 }, (_, at) => item(1_000_000 + at));
  const snapshotBytes = new Array(4).fill([1_000_000, TiB]);
  const counts = {
    codedBytes: TiB,
    waitingBytes: 0,
    dueBytes: 0,
    dataBytes: TiB,
    storedBytes: TiB,
  };
  const volume = "ab".repeat(16);
  const large: BrickStats = {
    ...small,
    mapped: each((branch) => [branch, TiB]),
    mappedGuesses: each((branch) => branch),
    stalledVolumes: each(() => volume),
    pins: each(() => ({ volume, doneBytes: TiB, leftBytes: 0, counted: [0], complete: [0] })),
    coding: { ...small.coding, shards: [0], branches: each((branch) => ({ branch, ...counts })) },
    past: {
      shards: [0],
      branches: each((branch) => ({ branch, bytes: TiB, recoveryPointBytes: TiB, snapshotBytes })),
    },
  };
  const sent = shortenedToFit(large);
  assert.ok(Buffer.concat(brickStatsMessage.reply.encode(sent)).length <= messageBodyBytesMax);
  assert.deepEqual([sent.past.isShortened, sent.coding.shards], [true, []]);
  assert.deepEqual(sent.past.shards, [0], "quotas still count the shard");
});
