import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../../brick/platform/platform.ts";
import { outwaiting, refusalOf, replyOf, unwrap } from "./refusal.ts";

/** Every pause ends at once. */
function hastyClock(): Clock {
  let nowMs = 0;
  return {
    nowMs: () => nowMs,
    wallMs: () => nowMs,
    soon: queueMicrotask,
    after: (delayMs, action) => {
      nowMs += delayMs;
      queueMicrotask(action);
      return { cancel() {} };
    },
  };
}

test("a passing refusal is waited out, also if the route has looked at it as a reply", async () => {
  let attempts = 0;
  const submit = async () => {
    attempts += 1;
    if (attempts < 3) throw refusalOf({ code: "not_now", message: "it is busy; try again" });
    return attempts;
  };
  assert.equal(await outwaiting(hastyClock(), async () => unwrap(await replyOf(submit))), 3);
});

test("a passing refusal that lasts is unavailable, and a conflict is not repeated", async () => {
  const cases = [
    ["it is busy; try again", "unavailable", true],
    ["another host has it", "conflict", false],
  ] as const;
  for (const [message, code, hasWaited] of cases) {
    const clock = hastyClock();
    const refuse = () => Promise.reject(refusalOf({ code: "stale", message }));
    await assert.rejects(outwaiting(clock, refuse), { code, message });
    assert.equal(clock.nowMs() > 0, hasWaited);
  }
});
