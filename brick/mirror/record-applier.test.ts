import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { VirtualClock } from "../../test/bench/smoke-and-mirrors/virtual-clock.ts";
import { pauseFor } from "../platform/pause.ts";
import type { Gateway } from "../volume/gateway/gateway.ts";
import { drainMsMax, RecordApplier } from "./record-applier.ts";
import { encodeRecord, recordHeaderBytes } from "./records.ts";

test("a chain of slow records cannot put off a failover for long", async () => {
  const clock = new VirtualClock();
  const gateway = {
    unmap: () => pauseFor(clock, 1000).then(() => ({ ok: true })),
    writesSettled: async () => true,
  } as unknown as Gateway;
  const ignored = {
    hasSpace: () => true,
    endResync: async () => {},
    marked: async () => {},
    changed: () => {},
    stored: () => {},
    failed: () => {},
  };
  const applier = new RecordApplier({ clock, gateways: [gateway], ...ignored });
  for (let after = 0; after < 1000 * recordHeaderBytes; after += recordHeaderBytes) {
    const header = { kind: "unmap", member: 0, offset: 0, lengthBytes: 512, after } as const;
    applier.receive(encodeRecord(header, []));
  }
  let drainedMs = 0;
  void applier.drain().then(() => (drainedMs = clock.nowMs()));
  while (drainedMs === 0) {
    clock.runFor(1000);
    await nextTurn();
  }
  assert.ok(drainedMs >= drainMsMax && drainedMs <= drainMsMax + 2000, `${drainedMs} ms`);
});
