import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeTime } from "../testing/fake-time.ts";
import { ReadPace } from "./read-pace.ts";

/** The total time for `reads` paced reads that each take `workMs`. */
async function timeOf(reads: number, workMs: number, isBusy: boolean): Promise<number> {
  const time = new FakeTime();
  const beginMs = time.nowMs;
  const after = (delayMs: number, action: () => void) => {
    const event = time.after(delayMs, action);
    return { cancel: () => void (event.run = null) };
  };
  const clock = { nowMs: () => time.nowMs, wallMs: () => 0, after, soon: () => {} };
  let served = 0;
  const pace = new ReadPace(clock, () => served);
  const work = () =>
    new Promise<void>((resolve) => {
      if (isBusy) served += 1;
      after(workMs, resolve);
    });
  const readAll = async () => {
    for (let read = 0; read < reads; read += 1) await pace.run(work);
  };
  await time.until(readAll());
  return time.nowMs - beginMs;
}

test("snapshot reads are throttled to a 25% duty cycle while hosts are active", async () => {
  assert.equal(await timeOf(10, 10, false), 100);
  assert.equal(await timeOf(10, 10, true), 400);
  assert.equal(await timeOf(10, 1, true), 10 + 2 * 15, "short work is added up");
  assert.equal(await timeOf(1, 60_000, true), 61_000, "the process may have been frozen");
});
