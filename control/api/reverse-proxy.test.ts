import assert from "node:assert/strict";
import { test } from "node:test";
import { clientAddress } from "./reverse-proxy-io.ts";

test("X-Forwarded-For is believed only as far as trusted proxies wrote it", () => {
  const client = (remote: string, forwarded?: string) =>
    clientAddress(remote, { "x-forwarded-for": forwarded }, ["10.0.0.8", "10.0.0.9"]);
  assert.equal(client("10.0.0.9", "192.0.2.1"), "192.0.2.1");
  assert.equal(client("10.0.0.5", "192.0.2.1"), "10.0.0.5");
  assert.equal(client("10.0.0.9", "203.0.113.7, 192.0.2.1"), "192.0.2.1");
  assert.equal(client("10.0.0.9", "203.0.113.7, 2001:db8::1,10.0.0.8"), "2001:db8::1");
  assert.equal(client("10.0.0.9", "192.0.2.1, no address"), "10.0.0.9");
  assert.equal(client("10.0.0.9"), "10.0.0.9");
});

test("a forwarded address loses its zone, which may be any text", () => {
  const headers = { "x-forwarded-for": `1:2:3:4:5:6:7:8%${"a:".repeat(3000)}a` };
  assert.equal(clientAddress("::1", headers, ["::1"]), "1:2:3:4:5:6:7:8");
});
