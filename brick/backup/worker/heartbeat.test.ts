import assert from "node:assert/strict";
import { test } from "node:test";
import { KnownBlocks } from "../known-blocks.ts";
import { DeadPlaces } from "../removal-list.ts";
import { memoryKv } from "../testing/memory-kv.ts";
import { withHeartbeat } from "./heartbeat.ts";
import { aliveEveryMs } from "./worker-calls.ts";

test("a worker says that it is alive during a slow scan of its cache, but not during a quick one", (t) => {
  for (const stepMs of [0, aliveEveryMs]) {
    let nowMs = 0;
    const sayAlive = t.mock.fn();
    const cache = withHeartbeat(memoryKv(), { nowMs: () => (nowMs += stepMs) }, sayAlive);
    new KnownBlocks(cache, Buffer.alloc(32)).forgetPlaces(new DeadPlaces([]));
    assert.equal(sayAlive.mock.callCount() > 1, stepMs > 0);
  }
});
