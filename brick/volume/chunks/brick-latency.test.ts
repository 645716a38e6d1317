import assert from "node:assert/strict";
import { test } from "node:test";
import { makeCluster } from "../../../test/testing/volume/gateway-bench.ts";
import { StageTimes } from "../../metrics/stage-times.ts";
import { volumeOptionsDefault } from "../options.ts";
import { VolumeStats } from "../stats.ts";
import { BrickLatency } from "./brick-latency.ts";
import { ChunkReader } from "./chunk-reader.ts";

test("reads prefer the local brick until many reads are queued for its disk", () => {
  const cluster = makeCluster(60);
  const { platform, calls } = cluster.brick(1);
  const health = new BrickLatency(volumeOptionsDefault.hedgeMs);
  const reader = new ChunkReader({
    ...{ platform, calls, health, self: 1, options: volumeOptionsDefault },
    stats: new VolumeStats(new StageTimes(platform.clock)),
    hooks: { answered: () => {} },
    state: () => cluster.state,
  });
  const askedFirst = () => {
    const keys = [0, 1, 2, 3].map((first) => Buffer.alloc(32, first));
    return keys.map((key) => reader.preferredHolder(key, [3, 1]));
  };
  assert.deepEqual(askedFirst(), [1, 1, 1, 1]);
  for (let read = 0; read < 16; read += 1) health.readBegun(1);
  assert.deepEqual(askedFirst(), [3, 1, 3, 1]);
  health.readEnded(1);
  assert.deepEqual(askedFirst(), [1, 1, 1, 1]);
  reader.close();
});
