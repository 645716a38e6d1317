import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { noOwner } from "../../chunk/owner.ts";
import type { Extent } from "../table/grain.ts";
import * as messages from "./map-messages.ts";

const uint16 = fc.nat(0xffff);
const uint32 = fc.oneof(fc.nat(9), fc.nat(0xffff_ffff));
const uint48 = fc.oneof(fc.nat(9), fc.nat(2 ** 48 - 1));
const usableGrain = uint48.map((grain) => Math.min(grain, 2 ** 48 - 1025));
const exact = fc.oneof(fc.nat(9), fc.nat(Number.MAX_SAFE_INTEGER));
const key = fc.uint8Array({ minLength: 32, maxLength: 32 }).map((bytes) => {
  const key = Buffer.from(bytes);
  key[7] = 1;
  return key;
});
const holders = fc.array(fc.integer({ min: 1, max: 0xffff }), { maxLength: 8 });
const start = { shard: uint16, view: exact, branch: uint48 };
const range = fc
  .tuple(fc.nat(127), fc.integer({ min: 1, max: 128 }))
  .map(([firstSector, count]) => ({
    firstSector,
    sectorCount: Math.min(count, 128 - firstSector),
  }));

const numbers = { epoch: exact, sequence: exact, lowWater: exact };
const write: fc.Arbitrary<messages.MapWriteRequest> = fc
  .tuple(
    fc.record({ ...start, ...numbers, grain: usableGrain, key, holders, gcEpoch: uint32 }),
    range,
    fc.constantFrom("stored", "inline", "part", "unmap", "run"),
    fc.integer({ min: 1, max: 1024 }),
  )
  .map(([request, range, kind, count]) => {
    const whole = { ...request, ...range, grainCount: 0, owner: noOwner, part: null, inline: null };
    if (kind === "stored") return { ...whole, owner: request.epoch };
    if (kind === "part") {
      const chunkSector = count % (129 - range.sectorCount);
      return { ...whole, part: { chunkSector, chunkSectors: 128 } };
    }
    if (kind === "unmap") return { ...whole, key: null };
    if (kind === "run") {
      const grainCount = Math.min(count, 1024 - (whole.grain % 1024));
      return { ...whole, key: null, firstSector: 0, sectorCount: 0, grainCount };
    }
    const bytes = Buffer.alloc(range.sectorCount * 512, request.key[0]);
    return { ...whole, inline: [bytes.subarray(0, 100), bytes.subarray(100)] };
  });
const lookup = fc.record({
  stateVersionMin: exact,
  ...start,
  epoch: exact,
  firstGrain: usableGrain,
  grainCount: fc.integer({ min: 1, max: 1024 }),
  isHandoff: fc.boolean(),
});
const fence = fc.record({ ...start, epoch: exact, generation: uint32 });
const cancel = fc.record({ ...start, epoch: exact, sequence: exact, lowWater: exact });
const status = fc.constantFrom<messages.MapStatus>(
  ...(["ok", "not_now", "fenced", "cancelled", "no_space", "refused", "stale"] as const),
);
const reply = fc.record({ status, view: exact, holders });

const extents: fc.Arbitrary<Extent[]> = fc
  .tuple(fc.uniqueArray(fc.nat(127), { maxLength: 8 }), key, holders, fc.nat(127))
  .map(([sectors, key, holders, chunkSector]) =>
    sectors
      .sort((a, b) => a - b)
      .map((firstSector) => ({ firstSector, sectorCount: 1 }))
      .map((range) => ({ ...range, chunkSector, chunkSectors: 128, key, owner: noOwner, holders })),
  );
const lookupReply: fc.Arbitrary<messages.MapLookupReply> = fc
  .tuple(
    status,
    fc.record({ view: exact, generation: uint32 }),
    uint48,
    fc.uniqueArray(fc.tuple(fc.nat(99), extents), {
      maxLength: 5,
      selector: ([offset]) => offset,
    }),
    fc.uniqueArray(fc.nat(100 * 128 - 1), { maxLength: 5 }),
  )
  .map(([status, numbers, grain, found, sectors]) => {
    const first = Math.min(grain, 2 ** 48 - 100);
    const inOrder = found.sort((a, b) => a[0] - b[0]);
    const grains = new Map(inOrder.map(([offset, extents]) => [first + offset, extents]));
    const reply = { status, ...numbers, coveredCount: 100, grains };
    if (sectors.length === 0) return reply;
    const unmapped = sectors
      .sort((a, b) => a - b)
      .map((at) => ({
        grain: first + Math.floor(at / 128),
        firstSector: at % 128,
        sectorCount: 1,
      }));
    return { ...reply, unmapped };
  });

/** Tests a codec: messages round-trip, and corrupted bytes are refused or decode consistently. */
function examine<T>(
  name: string,
  arbitrary: fc.Arbitrary<T>,
  encode: (message: T) => Buffer[],
  decode: (body: Buffer) => unknown,
  encodeAgain: (decoded: never) => Buffer[],
  expected: (message: T) => unknown = (message) => ({ ...message }),
): void {
  test(`${name}: messages survive encoding and decoding, and junk is refused`, async () => {
    const flips = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { minLength: 1, maxLength: 3 });
    await fc.assert(
      fc.property(arbitrary, flips, fc.nat(), (message, flips, cut) => {
        const body = Buffer.concat(encode(message));
        assert.deepEqual(decode(body), expected(message));
        assert.equal(decode(body.subarray(0, cut % body.length)), null);
        assert.equal(decode(Buffer.concat([body, Buffer.alloc(1)])), null);
        for (const [at, value] of flips) body[at % Math.min(body.length, 160)] = value;
        const decoded = decode(body);
        if (decoded === null) return;
        assert.deepEqual(Buffer.concat(encodeAgain(decoded as never)), body);
      }),
      { numRuns: 400 },
    );
  });
}

const received = (request: messages.MapWriteRequest) => ({
  ...request,
  inline: request.inline && [Buffer.concat(request.inline)],
});
const { encodeMapWrite, decodeMapWrite } = messages;
examine("write", write, encodeMapWrite, decodeMapWrite, encodeMapWrite, received);
const { encodeMapLookup, decodeMapLookup } = messages;
examine("look-up", lookup, encodeMapLookup, decodeMapLookup, encodeMapLookup);
const { encodeMapFence, decodeMapFence } = messages;
examine("fence", fence, encodeMapFence, decodeMapFence, encodeMapFence);
const { encodeMapCancel, decodeMapCancel } = messages;
examine("cancel", cancel, encodeMapCancel, decodeMapCancel, encodeMapCancel);
const { encodeMapReply, decodeMapReply } = messages;
examine("reply", reply, encodeMapReply, decodeMapReply, encodeMapReply);
const { encodeLookupReply, decodeLookupReply } = messages;
examine("look-up reply", lookupReply, encodeLookupReply, decodeLookupReply, encodeLookupReply);

const goldenWrite: messages.MapWriteRequest = {
  shard: 0x0102,
  view: 0x0a,
  branch: 0x0304,
  epoch: 0x0b,
  sequence: 0x0c,
  lowWater: 0x0d,
  grain: 0x0607,
  grainCount: 0,
  firstSector: 8,
  sectorCount: 1,
  key: Buffer.alloc(32, 0xcd),
  part: null,
  owner: 0x0a0b0c0d0e0f,
  holders: [1, 2],
  inline: [Buffer.alloc(512, 0xee)],
  gcEpoch: 0x0e,
};

test("every address map message encodes to its golden bytes", () => {
  const hex = (body: Buffer[]) => Buffer.concat(body).toString("hex");
  const bytes = (...parts: string[]) => parts.join("").replaceAll(" ", "");
  const head = "0102 000000000000000a 000000000304";
  const twoHolders = "0001 0002 0000 0000 0000 0000 0000 0000";
  const key = "cd".repeat(32);
  const owner = "00000a0b0c0d0e0f";
  assert.equal(
    hex(encodeMapWrite(goldenWrite)),
    bytes(
      `01 03 ${head} 000000000607 0000 08 01`,
      "000000000000000b 000000000000000c 000000000000000d 00 00 0000 0000000e",
      twoHolders + owner + key + "ee".repeat(512),
    ),
  );
  const part = { chunkSector: 0x10, chunkSectors: 0x40 };
  assert.equal(
    hex(encodeMapWrite({ ...goldenWrite, owner: noOwner, inline: null, part })),
    bytes(
      `01 05 ${head} 000000000607 0000 08 01`,
      "000000000000000b 000000000000000c 000000000000000d 00 00 0000 0000000e",
      `${twoHolders} 0000000000000000 ${key}10 40 000000000000`,
    ),
  );
  const run = {
    key: null,
    inline: null,
    owner: noOwner,
    holders: [],
    grainCount: 3,
    firstSector: 0,
    sectorCount: 0,
  };
  assert.equal(
    hex(encodeMapWrite({ ...goldenWrite, ...run })),
    bytes(
      `01 00 ${head} 000000000607 0003 00 00`,
      "000000000000000b 000000000000000c 000000000000000d 00 00 0000 0000000e",
      "00".repeat(56),
    ),
  );
  const { shard, view, branch, epoch, sequence, lowWater, grain, holders } = goldenWrite;
  const generation = 0x05;
  const common = { shard, view, branch, epoch };
  assert.equal(
    hex(encodeMapLookup({ ...common, firstGrain: grain, grainCount: 0x400, isHandoff: false })),
    bytes(`01 00 ${head} 000000000607 000000000000000b 00000400 0000000000000000`),
  );
  assert.equal(
    hex(encodeMapFence({ ...common, generation })),
    bytes(`01 00 ${head} 0000 00000005 000000000000000b`),
  );
  assert.equal(
    hex(encodeMapCancel({ ...common, sequence, lowWater })),
    bytes(`01 00 ${head} 000000000000 000000000000000b 000000000000000c 000000000000000d`),
  );
  const chunk = { key: Buffer.alloc(32, 0xcd), owner: 0x0a0b0c0d0e0f, holders };
  assert.equal(
    hex(encodeMapReply({ status: "no_space", view, holders })),
    bytes("01 04 0000 000000000000000a", twoHolders),
  );
  const place = { firstSector: 2, sectorCount: 3, chunkSector: 4, chunkSectors: 8 };
  const grains = new Map([[grain, [{ ...place, ...chunk }]]]);
  const unmapped = [{ grain: grain + 1, firstSector: 6, sectorCount: 7 }];
  assert.equal(
    hex(encodeLookupReply({ status: "ok", view, generation, coveredCount: 2, grains, unmapped })),
    bytes(
      "01 00 0000 000000000000000a 00000005 00000002 00000001 00000001",
      "000000000607 0001 02 03 04 08 00 00 0000",
      twoHolders + owner + key,
      "000000000608 06 07",
    ),
  );
});

test("a write request carries its chunk's encryption key domain; an unmap carries none", () => {
  const body = Buffer.concat(encodeMapWrite({ ...goldenWrite, keyDomain: 0x1234 }));
  assert.equal(body.toString("hex", 54, 56), "1234");
  assert.equal(decodeMapWrite(body)!.keyDomain, 0x1234);
  assert.equal("keyDomain" in decodeMapWrite(Buffer.concat(encodeMapWrite(goldenWrite)))!, false);
  const nothing = {
    ...goldenWrite,
    key: null,
    part: null,
    inline: null,
    owner: noOwner,
    holders: [],
    gcEpoch: 0,
  };
  const unmap = Buffer.concat(encodeMapWrite(nothing));
  assert.notEqual(decodeMapWrite(unmap), null);
  unmap[55] = 1;
  assert.equal(decodeMapWrite(unmap), null);
});

test("a malformed write is refused", () => {
  const body = Buffer.concat(encodeMapWrite(goldenWrite));
  const wrong: [string, number, number][] = [
    ["version", 0, 2],
    ["unknown flag", 1, 7],
    ["inline bytes without a key", 1, 2],
    ["bytes that no flag tells of", 1, 1],
    ["a view beyond exact numbers", 4, 0x20],
    ["whole grains of data", 25, 1],
    ["a range past the grain", 26, 128],
    ["no sectors", 27, 0],
    ["more sectors than bytes", 27, 2],
    ["an epoch beyond exact numbers", 28, 0x20],
    ["codec", 52, 1],
    ["a holder after the end", 75, 1],
    ["an owner beyond exact numbers", 76, 0x20],
  ];
  for (const [what, at, value] of wrong) {
    const bytes = Buffer.from(body);
    bytes[at] = value;
    assert.equal(decodeMapWrite(bytes), null, what);
  }
  const run = {
    key: null,
    owner: noOwner,
    inline: null,
    firstSector: 0,
    sectorCount: 0,
    grain: 1000,
    grainCount: 24,
  };
  const unmap = Buffer.concat(encodeMapWrite({ ...goldenWrite, ...run }));
  assert.notEqual(decodeMapWrite(unmap), null);
  unmap[25] = 25;
  assert.equal(decodeMapWrite(unmap), null, "grains of two shard runs");
});

test("a write that references an invalid sector range of a chunk is refused", () => {
  const part = { chunkSector: 3, chunkSectors: 4 };
  const body = Buffer.concat(
    encodeMapWrite({ ...goldenWrite, owner: noOwner, inline: null, part }),
  );
  assert.deepEqual(decodeMapWrite(body)?.part, part);
  const wrong: [string, number, number][] = [
    ["of an unmap", 1, 4],
    ["with the chunk's bytes", 1, 7],
    ["past the end of the chunk", 116, 4],
    ["of a chunk of no sectors", 117, 0],
    ["of a chunk longer than a grain", 117, 129],
    ["reserve", 123, 1],
    ["with an owner", 83, 1],
  ];
  for (const [what, at, value] of wrong) {
    const bytes = Buffer.from(body);
    bytes[at] = value;
    assert.equal(decodeMapWrite(bytes), null, what);
  }
});

test("encoding and decoding a write does not copy its inline chunk", () => {
  const inline = Buffer.alloc(512, 7);
  assert.equal(encodeMapWrite({ ...goldenWrite, inline: [inline] })[1], inline);
  const body = Buffer.concat(encodeMapWrite(goldenWrite));
  assert.equal(decodeMapWrite(body)!.inline![0]!.buffer, body.buffer);
});

test("a look-up reply with grains out of order or out of range is refused", () => {
  const place = { firstSector: 0, sectorCount: 1, chunkSector: 0, chunkSectors: 1 };
  const extents = [{ ...place, key: Buffer.alloc(32, 1), owner: noOwner, holders: [] }];
  const grains = new Map([7, 9].map((grain) => [grain, extents]));
  const body = Buffer.concat(
    encodeLookupReply({ status: "ok", view: 1, generation: 1, coveredCount: 3, grains }),
  );
  assert.notEqual(decodeLookupReply(body), null);
  const second = 28 + 72 + 5;
  for (const [at, value] of [
    [second, 10],
    [second, 7],
    [19, 1],
    [23, 1],
    [23, 3],
  ] as const) {
    const wrong = Buffer.from(body);
    wrong[at] = value;
    assert.equal(decodeLookupReply(wrong), null, `byte ${at} = ${value}`);
  }
});

test("a range that ends at grain 2^48 is refused, since no table can be scanned for it", () => {
  const run = {
    key: null,
    owner: noOwner,
    inline: null,
    firstSector: 0,
    sectorCount: 0,
    grainCount: 4,
  };
  const unmap = Buffer.concat(encodeMapWrite({ ...goldenWrite, ...run }));
  const asked = { ...goldenWrite, firstGrain: 0, grainCount: 4, isHandoff: false };
  const lookup = Buffer.concat(messages.encodeMapLookup(asked));
  for (const end of [2 ** 48 - 1, 2 ** 48]) {
    for (const body of [unmap, lookup]) body.writeUIntBE(end - 4, 18, 6);
    assert.equal(messages.decodeMapWrite(unmap) === null, end === 2 ** 48);
    assert.equal(messages.decodeMapLookup(lookup) === null, end === 2 ** 48);
  }
});
