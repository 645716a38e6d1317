import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB } from "../sizes.ts";
import { judgedBytesMin, PageCachePolicy } from "./page-cache-policy.ts";

test("log writes bypass the page cache after 4 MiB of data that is unlikely to be read", () => {
  const policy = new PageCachePolicy();
  assert.equal(policy.shouldCache(0), true);
  policy.add(judgedBytesMin - 1, false);
  assert.equal(policy.shouldCache(0), true);
  policy.add(1, false);
  assert.equal(policy.shouldCache(0), false);
  assert.equal(policy.shouldCache(0), false);
});

test("log writes use the page cache again once 1/8 of recent data is likely to be read", () => {
  const policy = new PageCachePolicy();
  policy.add(100 * MiB, false);
  assert.equal(policy.shouldCache(0), false);
  policy.add(7 * MiB, false);
  policy.add(MiB, true);
  assert.equal(policy.shouldCache(0), true);
  policy.add(8 * MiB, false);
  policy.add(MiB, true);
  assert.equal(policy.shouldCache(0), false);
});

test("log writes are cached when the log grows slowly", () => {
  const policy = new PageCachePolicy();
  policy.add(judgedBytesMin, false);
  assert.equal(policy.shouldCache(1000), false);
  policy.add(1, false);
  assert.equal(policy.shouldCache(5999), false);
  assert.equal(policy.shouldCache(6000), true);
  policy.add(judgedBytesMin, false);
  assert.equal(policy.shouldCache(6001), false);
});
