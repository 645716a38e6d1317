import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeMapRound, encodeMapRound } from "./round-messages.ts";

test("the end of a round has fixed bytes, and others are refused", () => {
  const round = { isLast: true, bricks: [1, 258] };
  assert.equal(Buffer.concat(encodeMapRound(round)).toString("hex"), "010100010102");
  assert.deepEqual(decodeMapRound(Buffer.from("010100010102", "hex")), round);
  assert.deepEqual(decodeMapRound(Buffer.from("0100", "hex")), { isLast: false, bricks: [] });
  for (const hex of ["", "01", "0200", "0102", "010000"])
    assert.equal(decodeMapRound(Buffer.from(hex, "hex")), null);
});
