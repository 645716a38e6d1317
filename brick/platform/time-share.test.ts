import assert from "node:assert/strict";
import { test } from "node:test";
import { restMsMax, TimeShare } from "./time-share.ts";

function shareOf(share: number) {
  const now = { ms: 100_000, servedCount: 0, restMs: 0 };
  const after = (delayMs: number) => {
    now.restMs = delayMs;
    return { cancel: () => {} };
  };
  const clock = { nowMs: () => now.ms, wallMs: () => 0, after, soon: () => {} };
  return Object.assign(
    new TimeShare({ clock, share: () => share, servedCount: () => now.servedCount }),
    { now },
  );
}

test("the rest after a step keeps the duty cycle, and has a minimum length", () => {
  assert.equal(shareOf(0.5).book(10), 10);
  assert.equal(shareOf(0.25).book(10), 30);
  const share = shareOf(0.5);
  share.rest(0, 0, 2);
  assert.equal(share.now.restMs, 2);
});

test("the rest after a step is capped, even if the step took a minute", () => {
  for (const urgency of [0, 1]) assert.equal(shareOf(0.1).book(60_000, urgency), restMsMax);
});

test("work gets more of a brick's time as its urgency rises", () => {
  const shares = [0, 0.5, 1].map((urgency) => 10 / (10 + shareOf(0.1).book(10, urgency)));
  assert.deepEqual(
    shares.map((share) => share.toFixed(3)),
    ["0.100", "0.275", "0.800"],
  );
});

test("any number of jobs together keep to the share", () => {
  for (const jobCount of [1, 2, 7]) {
    const share = shareOf(0.1);
    const { now } = share;
    const beginMs = now.ms;
    const readyMs = Array.from({ length: jobCount }, () => now.ms);
    for (let step = 0; step < 1000; step += 1) {
      now.ms = Math.max(now.ms, readyMs[step % jobCount]!) + 2;
      readyMs[step % jobCount] = now.ms + share.book(2);
    }
    assert.equal((2000 / (now.ms - beginMs)).toFixed(2), "0.10");
  }
});

test("work that hosts wait for is not held up by other work, and does not hold it up", () => {
  const share = shareOf(0.1);
  assert.equal(share.book(50), 450);
  assert.equal(share.book(8, 1), 2);
  assert.equal(share.book(10), 550);
});

test("hosts count as busy for a second after a command has been noticed", () => {
  const share = shareOf(0.1);
  assert.ok(!share.areHostsBusy);
  share.now.servedCount += 1;
  assert.ok(share.areHostsBusy);
  share.now.ms += 1000;
  assert.ok(!share.areHostsBusy);
});

test("work in short steps keeps its part of the share beside work in long steps", () => {
  const share = shareOf(0.1);
  share.book(50);
  assert.equal(share.book(1, 0, 1 / 2), 19);
  assert.equal(share.book(1), 79);
  assert.equal(share.book(50), 970, "the long steps pay for it");
});

test("a step that waits for disks is followed by a rest only while hosts are busy", async () => {
  const share = shareOf(0.25);
  const { now } = share;
  const step = async () => void (now.ms += 10);
  await share.run(step);
  assert.equal(now.restMs, 0);
  now.servedCount += 1;
  await new Promise((resolve) => {
    share.run(step);
    setImmediate(resolve);
  });
  assert.equal(now.restMs, 30);
});
