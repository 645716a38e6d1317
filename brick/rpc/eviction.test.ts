import assert from "node:assert/strict";
import { test } from "node:test";
import { addressGroups, oldestOfBusiest } from "./eviction.ts";

/** The position of the entry that is evicted. */
function evicted(...addresses: string[]): number | undefined {
  const entries = addresses.map((address, at) => ({ groups: addressGroups(address), at }));
  return oldestOfBusiest(entries)?.at;
}

test("the oldest entry of the address with the most is evicted", () => {
  assert.equal(evicted("10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.2"), 1);
  assert.equal(evicted("10.0.0.1", "10.0.0.2"), 0);
  assert.equal(evicted("::ffff:10.0.0.1", "::ffff:10.0.1.2", "::1", "::1"), 2);
  assert.equal(evicted(), undefined);
});

test("a flood gains nothing by using many addresses of an IPv6 network", () => {
  const flood = ["2001:db8:0:1::1", "2001:db8:0:1::2", "2001:db8:0:1::3"];
  assert.equal(evicted("2001:db8::7", "2001:db8::7", ...flood), 2);
  assert.equal(evicted(...flood, "2001:db8:0:1::3"), 2, "its neighbours are spared");
});

test("a local user gains nothing by using many loopback addresses", () => {
  assert.equal(evicted("10.0.0.1", "10.0.0.1", "127.1.0.1", "127.2.0.1", "127.3.0.1"), 2);
});

test("with weights, the caller with the most weight counts as the busiest", () => {
  const entries = [
    { groups: ["10.0.0.1"], bytes: 1 },
    { groups: ["10.0.0.1"], bytes: 1 },
    { groups: ["10.0.0.2"], bytes: 3 },
  ];
  assert.equal(
    oldestOfBusiest(entries, ({ bytes }) => bytes),
    entries[2],
  );
});
