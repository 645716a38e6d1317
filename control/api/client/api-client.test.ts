import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { sendToAny, type Turn } from "./api-client-io.ts";
import { noGreeting } from "./http-client-io.ts";

test("a read waits for all silent bricks together, and a change for one at a time", async () => {
  const inFlightAtEachTry = async (isRead: boolean) => {
    const counts: number[] = [];
    let inFlight = 0;
    const send = async ({ address, isQuick }: Turn) => {
      inFlight += 1;
      counts.push(inFlight);
      await nextTurn();
      inFlight -= 1;
      return address === "c:1" && !isQuick ? ({ ok: true, value: 7 } as const) : noGreeting;
    };
    const reply = await sendToAny({ addresses: ["a:1", "b:1", "c:1"] }, send, isRead);
    assert.deepEqual(reply, { ok: true, value: 7 });
    return counts;
  };
  assert.deepEqual(await inFlightAtEachTry(true), [1, 1, 1, 1, 2, 3]);
  assert.deepEqual(await inFlightAtEachTry(false), [1, 1, 1, 1, 1, 1]);
});
