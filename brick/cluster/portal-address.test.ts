import assert from "node:assert/strict";
import { test } from "node:test";
import { TestCluster } from "../../control/state/testing/test-cluster.ts";
import { portalAddressOf } from "./portal-address.ts";

test("a wildcard portal address is advertised as the brick's IP, except on its own machine", () => {
  const { bricks } = new TestCluster(2).state;
  const on = (peerAddress: string, portalAddress: string) => {
    return { ...bricks[1]!, peerAddress, portalAddress };
  };
  const here = on("10.0.0.1:3320", "0.0.0.0:3260");
  assert.equal(portalAddressOf(here, here), "0.0.0.0:3260");
  assert.equal(portalAddressOf(on("10.0.0.1:3321", "0.0.0.0:3261"), here), "0.0.0.0:3261");
  assert.equal(portalAddressOf(on("10.0.0.2:3320", "0.0.0.0:3260"), here), "10.0.0.2:3260");
  assert.equal(portalAddressOf(on("[fd00::2]:3320", "[::]:3260"), here), "[fd00::2]:3260");
  assert.equal(portalAddressOf(on("10.0.0.2:3320", "192.0.2.2:3260"), here), "192.0.2.2:3260");
  assert.equal(portalAddressOf(here, undefined), "10.0.0.1:3260");
});
