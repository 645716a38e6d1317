import assert from "node:assert/strict";
import { test } from "node:test";
import { bhsBytes } from "../wire/pdu.ts";
import { identify, readLoginRequest } from "./login-request.ts";

test("a host's alias loses the characters that steer a terminal or reverse a line", () => {
  const offers = new Map([
    ["InitiatorName", "iqn.2026-11.test:host"],
    ["SessionType", "Discovery"],
    ["InitiatorAlias", "büro\u009b2J\u202e\n"],
  ]);
  const found = identify(readLoginRequest(Buffer.alloc(bhsBytes)), offers);
  assert.equal(found.ok && found.identity.alias, "büro?2J??");
});
