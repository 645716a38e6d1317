import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { faultReply } from "../api.ts";
import { type Attempt, sendToAny, type Turn } from "./api-client-io.ts";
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

test("what a brick of an older build does not know goes to the next one", async () => {
  // These are the words of 1.0.0-rc.1.
  const refusals = [
    faultReply("not_found", "there is no /v1/space: GET /v1/openapi.json lists what there is"),
    faultReply("invalid", 'unknown field "existOk": it takes name, sizeBytes'),
  ];
  const askOf = (addresses: string[], refusal: Attempt) =>
    sendToAny({ addresses }, async ({ address }) =>
      address === "old:1" ? refusal : { ok: true, value: 7 },
    );
  for (const refusal of refusals) {
    assert.deepEqual(await askOf(["old:1", "new:1"], refusal), { ok: true, value: 7 });
    const alone = JSON.stringify(await askOf(["old:1"], refusal));
    assert.match(alone, /the brick at old:1 runs an older build.*finish the upgrade/);
  }
  const noVolume = faultReply("not_found", "there is no volume db: see `endisk volume list`");
  assert.deepEqual(await askOf(["old:1", "new:1"], noVolume), noVolume);
});
