import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import type { MapStatus } from "./map-messages.ts";
import {
  decodeChangesReply,
  decodeMapPast,
  encodeChangesReply,
  encodeMapPast,
  type MapPastRequest,
} from "./past-messages.ts";

const uint32 = fc.oneof(fc.nat(9), fc.nat(0xffff_ffff));
const uint48 = fc.oneof(fc.nat(9), fc.nat(2 ** 48 - 1));
const point = fc.record({ branch: uint48, generation: uint32 }).map((of) => ({ ...of }));
const request: fc.Arbitrary<MapPastRequest> = fc
  .record({
    shard: fc.nat(0xffff),
    points: fc.array(point, { minLength: 1, maxLength: 66 }),
    firstGrain: uint48.map((grain) => Math.min(grain, 2 ** 48 - 1025)),
    grainCount: fc.integer({ min: 1, max: 1024 }),
    since: uint32,
  })
  .map((of) => ({ ...of, grainCount: Math.min(of.grainCount, 1024 - (of.firstGrain % 1024)) }));
const reply = fc.record({
  status: fc.constantFrom<MapStatus>("ok", "not_now"),
  view: fc.nat(Number.MAX_SAFE_INTEGER),
  states: fc.uint8Array({ minLength: 1, maxLength: 1024, max: 2 }).map((of) => Buffer.from(of)),
  repeatsToGrain: uint48,
});

test("snapshot requests and replies survive encoding and decoding", async () => {
  await fc.assert(
    fc.property(request, reply, fc.nat(), (request, reply, cut) => {
      const asked = Buffer.concat(encodeMapPast(request));
      assert.deepEqual(decodeMapPast(asked), request);
      assert.equal(decodeMapPast(asked.subarray(0, cut % asked.length)), null);
      assert.equal(decodeMapPast(Buffer.concat([asked, Buffer.alloc(1)])), null);
      const told = Buffer.concat(encodeChangesReply(reply));
      assert.deepEqual(decodeChangesReply(told), { ...reply });
      assert.equal(decodeChangesReply(told.subarray(0, cut % 18)), null);
    }),
  );
});

test("golden bytes of snapshot requests and replies", () => {
  const points = [
    { branch: 0x0304, generation: 0x05 },
    { branch: 0x0102, generation: 0x06 },
  ];
  const question = { shard: 0x0a, points, firstGrain: 0x0607, grainCount: 0x10, since: 0x04 };
  const hex = (body: Buffer[]) => Buffer.concat(body).toString("hex");
  const bytes = (text: string) => text.replaceAll(" ", "");
  assert.equal(
    hex(encodeMapPast(question)),
    bytes("01 02 000a 000000000607 0010 00000004 000000000304 00000005 000000000102 00000006"),
  );
  const states = Uint8Array.of(0, 1, 2);
  const answer = { status: "ok", view: 0x0b, states, repeatsToGrain: 0x0c0d } as const;
  assert.equal(
    hex(encodeChangesReply(answer)),
    bytes("01 00 0000 000000000000000b 000000000c0d 00 01 02"),
  );
});

test("malformed snapshot requests and replies are refused", () => {
  const question = { shard: 1, points: [{ branch: 1, generation: 2 }], firstGrain: 1000, since: 1 };
  const asked = Buffer.concat(encodeMapPast({ ...question, grainCount: 24 }));
  const wrongQuestions: [string, number, number][] = [
    ["another version", 0, 2],
    ["no points", 1, 0],
    ["more points than there are", 1, 2],
    ["no grains", 11, 0],
    ["grains of two runs", 11, 25],
  ];
  for (const [what, at, value] of wrongQuestions) {
    const bytes = Buffer.from(asked);
    bytes[at] = value;
    assert.equal(decodeMapPast(bytes), null, what);
  }
  const answer = { status: "ok", view: 1, states: Uint8Array.of(0, 1), repeatsToGrain: 0 } as const;
  const told = Buffer.concat(encodeChangesReply(answer));
  assert.equal(decodeChangesReply(told.subarray(0, 18)), null, "no states");
  const unknownState = Buffer.from(told);
  unknownState[19] = 3;
  assert.equal(decodeChangesReply(unknownState), null, "an unknown state");
});
