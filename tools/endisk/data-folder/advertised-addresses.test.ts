import assert from "node:assert/strict";
import { test } from "node:test";
import { addressFault } from "./advertised-addresses.ts";

test("a brick refuses to use the same port for two of its listeners", () => {
  const portal = "10.0.0.1:3260";
  const brick = { listen: "10.0.0.1:3320", portal, announce: portal, api: "10.0.0.1:3280" };
  assert.equal(addressFault(brick), null);
  assert.equal(
    addressFault({ ...brick, api: portal }),
    "--portal and --api are both 10.0.0.1:3260: give each a port of its own",
  );
});
