import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { messageBodyBytesMax } from "../rpc/frame.ts";
import { getStatus } from "./chunk-messages.ts";
import {
  decodeSliceReply,
  decodeSliceRequest,
  encodeSliceReply,
  encodeSliceRequest,
  type SliceResult,
  slicesWishedMax,
} from "./slice-messages.ts";

const wishes = [
  { key: randomBytes(32), first: 0, count: 1, inBlocks: false, withOutboard: true },
  { key: randomBytes(32), first: 3, count: 1, inBlocks: false, withOutboard: false },
  { key: randomBytes(32), first: 1, count: 2, inBlocks: false, withOutboard: false },
  { key: randomBytes(32), first: 8, count: 8, inBlocks: true, withOutboard: true },
];

const results: SliceResult[] = [
  { status: getStatus.found, outboard: randomBytes(128), bytes: randomBytes(4096) },
  { status: getStatus.absent },
  { status: getStatus.found, outboard: null, bytes: randomBytes(8192) },
  { status: getStatus.io },
];

test("slice requests and replies survive encoding and decoding", () => {
  assert.deepEqual(decodeSliceRequest(Buffer.concat(encodeSliceRequest(wishes))), wishes);
  assert.deepEqual(decodeSliceReply(Buffer.concat(encodeSliceReply(results))), results);
});

test("malformed slice messages are refused", () => {
  const request = Buffer.concat(encodeSliceRequest(wishes));
  const reply = Buffer.concat(encodeSliceReply(results));
  for (let length = 0; length < request.length; length += 1) {
    assert.equal(decodeSliceRequest(request.subarray(0, length)), null);
  }
  for (let length = 0; length < reply.length; length += 61) {
    assert.equal(decodeSliceReply(reply.subarray(0, length)), null);
  }
  const changed = (body: Buffer, at: number, to: number) => {
    const copy = Buffer.from(body);
    copy[at] = to;
    return copy;
  };
  // Corrupt each field in turn: version, count, first slice, slice count, flags, reserved byte.
  for (const [at, to] of [
    [0, 2],
    [1, 0],
    [1, 33],
    [36, 4],
    [37, 0],
    [37, 3],
    [38, 2],
    [38, 5],
    [39, 1],
    // Eight blocks that reach into three slices, and eight that leave the chunk.
    [144, 7],
    [144, 12],
  ] as const) {
    assert.equal(decodeSliceRequest(changed(request, at, to)), null, `byte ${at} = ${to}`);
  }
  // Corrupt each field in turn: version, count, status, reserved byte, a missing slice's length.
  for (const [at, to] of [
    [0, 2],
    [1, 0],
    [4, 9],
    [5, 1],
    [19, 1],
  ] as const) {
    assert.equal(decodeSliceReply(changed(reply, at, to)), null, `byte ${at} = ${to}`);
  }
  assert.equal(decodeSliceReply(Buffer.concat([reply, Buffer.alloc(1)])), null);
});

test("the reply to the largest request fits into a message", () => {
  const found = { status: getStatus.found, outboard: randomBytes(140), bytes: randomBytes(32_768) };
  const reply = encodeSliceReply(new Array(slicesWishedMax).fill(found));
  assert.ok(Buffer.concat(reply).length <= messageBodyBytesMax);
});
