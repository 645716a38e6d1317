import assert from "node:assert/strict";
import { pbkdf2Sync } from "node:crypto";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { runInNewContext } from "node:vm";
import { threadCpuMs } from "../../../brick/rpc/turns-io.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import {
  collectWhenIdle,
  idleCpuMsMax,
  idleLooksToTrim,
  lookEveryMs,
  trimNearBudget,
} from "./unused-memory.ts";

test("an idle process collects its garbage even if it is held up, a busy one does not", async (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  collectWhenIdle();
  const left = leaveGarbage();
  const isThereAfter = async (looks: number, spend: (forMs: number) => void) => {
    for (let look = 0; look < looks; look += 1) {
      // A WeakRef that was made or read keeps its target alive until the current tick ends.
      await delay(1);
      spend(1.2 * idleCpuMsMax);
      t.mock.timers.tick(lookEveryMs);
    }
    return isThere(left);
  };
  assert.equal(await isThereAfter(idleLooksToTrim, work), true);
  assert.equal(await isThereAfter(idleLooksToTrim - 1, wait), true, "a short pause does not count");
  assert.equal(await isThereAfter(1, wait), false);
});

test("a process that stays idle returns fragmented heap memory to the system", async (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  const kept = everySixteenth();
  collectWhenIdle();
  const rest = async () => {
    await delay(200);
    t.mock.timers.tick(lookEveryMs);
  };
  for (let check = 1; check < idleLooksToTrim; check += 1) await rest();
  const beforeBytes = process.memoryUsage.rss();
  await rest();
  const freedBytes = beforeBytes - process.memoryUsage.rss();
  assert.ok(freedBytes > 32 * MiB, `${freedBytes} bytes of ${beforeBytes}`);
  assert.equal(kept.length, 500);
});

test("a process returns fragmented heap memory near its budget, and keeps it far below", (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const freedWith = (budgetShare: number) => {
    const blocks = Array.from({ length: 8000 }, () => Buffer.allocUnsafeSlow(8 * KiB).fill(1));
    for (const [at, block] of blocks.entries()) if (at % 16 !== 0) block.buffer.transfer(0);
    const beforeBytes = process.memoryUsage.rss();
    trimNearBudget(beforeBytes / budgetShare);
    return beforeBytes - process.memoryUsage.rss();
  };
  assert.ok(freedWith(0.5) < 16 * MiB);
  assert.ok(freedWith(0.99) > 32 * MiB);
});

/** Allocates 62 MiB in buffers of 8 KiB and keeps every sixteenth. */
function everySixteenth(): Buffer[] {
  const blocks = Array.from({ length: 8000 }, () => Buffer.allocUnsafeSlow(8 * KiB).fill(1));
  return blocks.filter((_, at) => at % 16 === 0);
}

/** The object is old, and no collection is under way, so only the next full one frees it. */
function leaveGarbage(): WeakRef<object> {
  const object = new Map();
  const collect = runInNewContext("gc") as () => void;
  collect();
  collect();
  return new WeakRef(object);
}

/** A separate function, because the test's stack frame would keep the object alive. */
function isThere(left: WeakRef<object>): boolean {
  return left.deref() !== undefined;
}

/** Computes with few allocations, so that V8 has no reason of its own to collect garbage. */
function work(forMs: number): void {
  const endMs = threadCpuMs() + forMs;
  while (threadCpuMs() < endMs) pbkdf2Sync("", "", 10_000, 1, "sha1");
}

/** Holds up the event loop without using the processor, as waiting for a core does. */
function wait(forMs: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, forMs);
}
