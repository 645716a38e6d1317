import assert from "node:assert/strict";
import { test } from "node:test";
import { Turns } from "./turns-io.ts";

/** Turns with a CPU clock that only the pieces advance. */
function scene() {
  let cpuMs = 0;
  const turns = new Turns(() => cpuMs);
  const run = <Value>(caller: string, costMs: number, see: () => Value) =>
    new Promise<Value>((resolve) => {
      turns.take(caller, () => {
        resolve(see());
        // Work in promises counts, too.
        queueMicrotask(() => {
          cpuMs += costMs;
        });
      });
    });
  return { turns, run };
}

test("a caller that has used little goes before the backlog of a flood", async () => {
  const { run } = scene();
  let count = 0;
  const flood = Array.from({ length: 20 }, () => run("10.0.0.9", 1, () => count++));
  assert.equal(await run("10.0.0.1", 1, () => count), 1);
  await Promise.all(flood);
});

test("a flood does not go first by taking a new address of its network each time", async () => {
  const { run } = scene();
  await run("10.0.0.1", 1, () => {});
  let count = 0;
  const flood = Array.from({ length: 20 }, (_, at) => run(`2001:db8:0:${at}::1`, 2, () => count++));
  assert.equal(await run("10.0.0.1", 1, () => count), 2);
  await Promise.all(flood);
});

test("the event loop turns between costly pieces", async () => {
  const { run } = scene();
  let loopTurns = 0;
  let immediate = setImmediate(function count() {
    loopTurns += 1;
    immediate = setImmediate(count);
  });
  const seen = await Promise.all([..."abcdef"].map((caller) => run(caller, 5, () => loopTurns)));
  clearImmediate(immediate);
  assert.equal(new Set(seen).size, seen.length);
});

test("beyond the burst, all callers together get a quarter of the time", async () => {
  const { run } = scene();
  const now = () => performance.now();
  const [firstMs, secondMs] = await Promise.all([run("a", 300, now), run("b", 1, now)]);
  assert.ok(secondMs - firstMs > 190, `${secondMs - firstMs} ms of rest`);
});

test("a piece that was withdrawn does not run", async () => {
  const { turns, run } = scene();
  let hasRun = false;
  turns.take("a", () => {
    hasRun = true;
  })();
  assert.equal(await run("a", 0, () => hasRun), false);
});
