import assert from "node:assert/strict";
import { test } from "node:test";
import type { Kv, Platform } from "../platform/platform.ts";
import { FatalKv } from "./fatal-kv.ts";

const fails = () => {
  throw new Error("the disk does not answer");
};
const broken: Kv = {
  mayBlock: () => true,
  get: fails,
  getMany: fails,
  getManyLater: fails,
  write: fails,
  writeLater: fails,
  range: fails,
  scan: fails,
  hasFailed: () => false,
  unflushedBytes: () => 0,
  reopen: fails,
  close: async () => {},
};
const key = Buffer.from("key");

test("an index failure stops a running brick, but only throws during startup", () => {
  let stopped = 0;
  const crash = (): never => {
    stopped += 1;
    throw new Error("stopped");
  };
  const kv = new FatalKv({ crash } as unknown as Platform, broken);
  const calls = [
    () => kv.get(key),
    () => kv.getMany([key]),
    () => kv.write([], { sync: true }),
    () => kv.writeLater([], () => {}),
    () => kv.range(key, key, 1),
  ];
  for (const call of calls) assert.throws(call, /does not answer/);
  assert.equal(stopped, 0);
  kv.start();
  for (const call of calls) assert.throws(call, /stopped/);
  assert.equal(stopped, 5);
});

test("a failed asynchronous call stops a running brick, but only rejects during startup", async () => {
  let stopped = 0;
  const crash = () => {
    stopped += 1;
  };
  const kv = new FatalKv({ crash } as unknown as Platform, broken);
  const calls = [
    () => kv.getManyLater([key]),
    () => kv.scan({ start: key, end: key, limit: 1 }),
    () => kv.reopen(),
  ];
  for (const call of calls) await assert.rejects(call, /does not answer/);
  assert.equal(stopped, 0);
  kv.start();
  for (const call of calls) await assert.rejects(call, /does not answer/);
  assert.equal(stopped, 3);
});
