import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { CallShares, runningCallsMax } from "./call-shares-io.ts";

function scene() {
  let cpuMs = 0;
  const shares = new CallShares(() => cpuMs);
  const begun: string[] = [];
  const call = (
    account: string,
    costMs: number,
    more: { until?: Promise<void>; isFree?: true } = {},
  ) => {
    const reply = Object.assign(new EventEmitter(), { destroyed: false });
    const ended = shares.run({ account, reply, ...more }, async () => {
      begun.push(account);
      await more.until;
      cpuMs += costMs;
    });
    return { ended, hangUp: () => reply.emit("close") };
  };
  return { call, begun };
}

test("an account that has used its share waits, and another one does not", async () => {
  const { call, begun } = scene();
  await call("viewer", 1000).ended;
  const waiting = call("viewer", 1);
  await call("admin", 1).ended;
  waiting.hangUp();
  await waiting.ended;
  assert.deepEqual(begun, ["viewer", "admin"]);
});

test("a volume's data cost no rest", async () => {
  const { call, begun } = scene();
  await call("backup", 1000, { isFree: true }).ended;
  call("backup", 1);
  await nextTurn();
  assert.equal(begun.length, 2);
});

test("a running call keeps its place when its caller hangs up", async () => {
  const { call, begun } = scene();
  const { promise: until, resolve } = Promise.withResolvers<void>();
  for (let at = 0; at < runningCallsMax; at += 1) call("viewer", 0, { until }).hangUp();
  const further = call("viewer", 0);
  await nextTurn();
  assert.equal(begun.length, runningCallsMax);
  resolve();
  await nextTurn();
  further.hangUp();
  assert.equal(begun.length, runningCallsMax + 1);
});
