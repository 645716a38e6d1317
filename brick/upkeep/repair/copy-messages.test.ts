import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../host/prng.ts";
import {
  decodeChunkCopy,
  decodeChunkCopyReply,
  encodeChunkCopy,
  encodeChunkCopyReply,
} from "./copy-messages.ts";

const key = new Prng(1).fill(Buffer.alloc(32));

test("a chunk copy request encodes to fixed bytes and decodes back", () => {
  for (const [at, urgency] of (["repair", "pin", "balance"] as const).entries()) {
    const request = { key, sources: [3, 65_535], gcEpoch: 7, urgency };
    const body = Buffer.concat(encodeChunkCopy(request));
    assert.deepEqual(decodeChunkCopy(body), request);
    const head = `020${at}000000000007`;
    assert.equal(body.toString("hex"), `${head}${key.toString("hex")}0003ffff`);
  }
});

test("malformed copy requests are refused", () => {
  const body = Buffer.concat(encodeChunkCopy({ key, sources: [3], gcEpoch: 7, urgency: "repair" }));
  assert.equal(decodeChunkCopy(body.subarray(0, -1)), null);
  assert.equal(decodeChunkCopy(Buffer.concat([body, Buffer.alloc(2)])), null);
  assert.equal(decodeChunkCopy(Buffer.alloc(0)), null);
  body[1] = 3;
  assert.equal(decodeChunkCopy(body), null);
});

test("a chunk copy reply carries the bytes copied, or reports a failure", () => {
  for (const bytes of [0, 512, 65_536, null]) {
    assert.equal(decodeChunkCopyReply(Buffer.concat(encodeChunkCopyReply(bytes))), bytes);
  }
  assert.equal(decodeChunkCopyReply(Buffer.alloc(7)), null);
});
