import assert from "node:assert/strict";
import { test } from "node:test";
import { SimWorld } from "../../../test/sim/platform/sim-platform.ts";
import { Calls } from "../../rpc/calls.ts";
import type { MessageKind } from "../../rpc/message.ts";
import { sectorBytes } from "../../sizes.ts";
import { encodeForward, volumeCancelMessage, volumeWriteMessage } from "./forward-messages.ts";
import { ForwardService, rememberedMax } from "./forward-service.ts";

test("a full table of forwarded writes drops only new writes, so it can empty again", (t) => {
  const platform = new SimWorld(1).platform(1);
  const calls = new Calls(platform);
  const served = t.mock.method(calls, "serve").mock;
  new ForwardService(platform, calls, () => undefined);
  const handlers = new Map(served.calls.map(({ arguments: [kind, handler] }) => [kind, handler]));
  const data = Buffer.alloc(sectorBytes);
  const isAnswered = (kind: MessageKind, sequence: number, lowWater = 1) => {
    const request = encodeForward({
      uuid: "ab".repeat(16),
      epoch: 1,
      offsetBytes: 0,
      lengthBytes: data.length,
      sequence,
      lowWater,
      runsMax: 0,
      step: "first",
      nexus: null,
      noticeNext: 0,
      absences: 0,
      gatewayMs: 0,
    });
    let answerCount = 0;
    handlers.get(kind)!(2, Buffer.concat([request, data]), () => (answerCount += 1), 1);
    return answerCount === 1;
  };
  for (let sequence = 1; sequence <= rememberedMax; sequence += 1)
    assert.ok(isAnswered(volumeWriteMessage, sequence));
  const next = rememberedMax + 1;
  assert.ok(!isAnswered(volumeWriteMessage, next));
  assert.ok(isAnswered(volumeWriteMessage, 1), "a resend");
  assert.ok(isAnswered(volumeCancelMessage, 1), "the cancel of a known write");
  assert.ok(isAnswered(volumeCancelMessage, next), "the cancel of a dropped write");
  assert.ok(isAnswered(volumeWriteMessage, next + 1, next + 1));
});
