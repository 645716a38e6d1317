import assert from "node:assert/strict";
import { test } from "node:test";
import { isWildcard, withHostFor } from "./address.ts";

test("a wildcard host is recognised in all its IPv4 and IPv6 spellings", () => {
  for (const host of ["0.0.0.0", "0", "0x0", "::", "0:0:0:0:0:0:0:0", "::0", "::ffff:0.0.0.0"]) {
    assert.ok(isWildcard(host), host);
  }
  for (const host of ["127.0.0.1", "10.0.0.0", "::1", "0.example", "zero", "fe80::"]) {
    assert.ok(!isWildcard(host), host);
  }
});

test("withHostFor replaces a wildcard host and leaves other addresses unchanged", () => {
  assert.equal(withHostFor("0.0.0.0:3260", "192.0.2.1"), "192.0.2.1:3260");
  assert.equal(withHostFor("[::]:3260", "2001:db8::1"), "[2001:db8::1]:3260");
  assert.equal(withHostFor("[::]:3260", "192.0.2.1"), "192.0.2.1:3260");
  assert.equal(withHostFor("192.0.2.7:3260", "192.0.2.1"), "192.0.2.7:3260");
});
