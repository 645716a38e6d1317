import assert from "node:assert/strict";
import { Session } from "node:inspector/promises";
import { test } from "node:test";

/**
 * A listing runs on the brick's only thread, so a quadratic one would stall a large cluster. Cost
 * is measured in function calls, which V8 counts exactly.
 */

const session = new Session();
session.connect();
await session.post("Profiler.enable");
await session.post("Profiler.startPreciseCoverage", { callCount: true });
// Import late: V8 counts calls only in code that is compiled after profiling has started.
const { listings, manyThings } = await import("../testing/many-things.ts");

async function callsSinceLastTime(): Promise<number> {
  const { result } = await session.post("Profiler.takePreciseCoverage");
  return result
    .filter(({ url }) => url.startsWith("file:") && !url.includes("node_modules"))
    .flatMap(({ functions }) => functions)
    .reduce((sum, { ranges }) => sum + ranges[0]!.count, 0);
}

async function callsFor(volumeCount: number): Promise<Map<string, number>> {
  const calls = new Map<string, number>();
  for (const [name, list] of listings(manyThings(volumeCount))) {
    await callsSinceLastTime();
    assert.ok((await list()).ok, name);
    calls.set(name, await callsSinceLastTime());
  }
  return calls;
}

test("the cost of every listing is linear in volumes, snapshots and backups", async () => {
  const [few, many] = [await callsFor(100), await callsFor(400)];
  assert.ok(few.size >= 19 && many.get("GET /v1/snapshots")! > 3 * few.get("GET /v1/snapshots")!);
  const steep = [...few].filter(([name, calls]) => many.get(name)! > 5 * calls);
  const found = steep.map(([name, calls]) => `${name}: ${calls} calls, then ${many.get(name)}`);
  assert.deepEqual(found, []);
});
