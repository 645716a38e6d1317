import assert from "node:assert/strict";
import { test } from "node:test";
import { noOwner } from "../../chunk/owner.ts";
import {
  type CopyRequest,
  chunkCopyMessage,
  decodeChunkCopy,
  encodeChunkCopy,
  encodeChunkCopyReply,
} from "./copy-messages.ts";

const request: CopyRequest = {
  chunks: [
    { key: Buffer.alloc(32, 0xaa), owner: 0x0a0b, chunkBytes: 65_536, sources: [3, 258] },
    { key: Buffer.alloc(32, 0xbb), owner: noOwner, chunkBytes: 512, sources: [] },
  ],
  gcEpoch: 7,
  urgency: "raise",
  areHostsBusy: true,
};
const body = Buffer.concat(encodeChunkCopy(request));

test("a request for copies has the documented bytes, and reads back", () => {
  const golden = `0101010200000007${"aa".repeat(32)}0000000000000a0b800200030102${"bb".repeat(32)}00000000000000000100`;
  assert.equal(body.toString("hex"), golden);
  assert.deepEqual(decodeChunkCopy(body), request);
});

test("a request that is cut short, too long or has an unknown value is malformed", () => {
  for (let length = 0; length < body.length; length += 1) {
    assert.equal(decodeChunkCopy(body.subarray(0, length)), null, `${length} bytes`);
  }
  assert.equal(decodeChunkCopy(Buffer.concat([body, Buffer.alloc(2)])), null);
  // The version, the urgency, the count twice, and the first chunk's sectors.
  for (const [at, value] of [
    [0, 2],
    [1, 3],
    [3, 0],
    [3, 1],
    [48, 129],
  ] as const) {
    assert.equal(decodeChunkCopy(Buffer.from(body).fill(value, at, at + 1)), null, `byte ${at}`);
  }
});

test("a reply names each chunk's outcome, and an unknown one has failed", () => {
  const outcomes = ["copied", "later", "present", "failed"] as const;
  const reply = Buffer.concat([...encodeChunkCopyReply(outcomes), Buffer.from([9])]);
  const read = chunkCopyMessage.reply.decode(reply);
  assert.deepEqual(read, [...outcomes, "failed"]);
});
