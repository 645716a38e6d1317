import assert from "node:assert/strict";
import { test } from "node:test";
import { noOwner } from "../../chunk/owner.ts";
import { encodeGrain } from "../table/grain.ts";
import { chunksOf, decodeEntry, type Entry, encodeEntryHead } from "./entry.ts";
import { emptyTail } from "./entry-tail.ts";

const key = Buffer.alloc(32, 0xcd);
const entry: Entry = {
  kind: "reference",
  shard: 0x0102,
  op: 7,
  view: 0x0a,
  branch: 0x0304,
  generation: 5,
  epoch: 0x0b,
  sequence: 0x0c,
  lowWater: 0x0d,
  grain: 0x0607,
  grainCount: 0,
  firstSector: 8,
  sectorCount: 2,
  chunkSector: 0x10,
  chunkSectors: 0x40,
  key,
  owner: noOwner,
  holders: [1, 2],
  ...emptyTail,
  clusterTimeMs: 0x0e,
  gcEpoch: 0x0f,
  inlineBytes: 0,
  inline: null,
};

const write: Entry = {
  ...entry,
  kind: "write",
  owner: 0x0a0b0c0d0e0f,
  chunkSector: 0,
  chunkSectors: 2,
};

const head = (kind: string, part: string) =>
  `01${kind}0000 0102 02 00 0000000a 00000005 0000000000000007 0000000000000006
   0000000000000304 000000000000000b 000000000000000c 000000000000000d 0000000000000607
   00000000 08 02 ${part} 000000000000000e 0000000f 00000000
   0001 0002 0000 0000 0000 0000 0000 0000 ${"cd".repeat(32)} 00000000 00000000`.replaceAll(
    /\s/g,
    "",
  );

test("write and chunk-reference log entries encode to their golden bytes", () => {
  assert.equal(
    encodeEntryHead(entry, 6, false).toString("hex"),
    `${head("06", "1040")}0000000000000000`,
  );
  const bytes = encodeEntryHead(write, 6, false);
  assert.equal(bytes.toString("hex"), `${head("01", "0000")}00000a0b0c0d0e0f`);
  for (const original of [entry, write]) {
    const { encoded: _, ...fields } = original;
    const decoded = decodeEntry(encodeEntryHead({ ...fields }, 6, false), 0);
    assert.deepEqual(decoded, { entry: fields, commitOp: 6, endBytes: 160 });
  }
});

test("a chunk-reference entry is refused if it has a bad range, inline data or parts", () => {
  const wrong: [string, number, number][] = [
    ["past the end of the chunk", 78, 0x3f],
    ["of a chunk of no sectors", 79, 0],
    ["of a chunk longer than a grain", 79, 0x81],
    ["of no sectors", 77, 0],
    ["of whole grains", 75, 1],
    ["with inline bytes", 2, 1],
    ["of an unknown kind", 1, 12],
    ["with parts", 149, 2],
    ["with an owner", 159, 1],
  ];
  for (const [what, at, value] of wrong) {
    const bytes = Buffer.from(encodeEntryHead({ ...entry }, 6, false));
    bytes[at] = value;
    if (at === 2) bytes[147] = 8;
    assert.equal(decodeEntry(Buffer.concat([bytes, Buffer.alloc(8)]), 0), null, what);
  }
});

const record = encodeGrain({
  op: 3,
  generation: 2,
  extents: [
    {
      firstSector: 0,
      sectorCount: 4,
      chunkSector: 0,
      chunkSectors: 4,
      key,
      owner: noOwner,
      holders: [3],
    },
  ],
});
const bare = { grainCount: 0, firstSector: 0, sectorCount: 0, chunkSector: 0, chunkSectors: 0 };
const preserving: Entry = { ...write, preserved: [{ grain: 0x0607, record }] };
const unmap: Entry = {
  ...entry,
  ...bare,
  kind: "unmap",
  grainCount: 9,
  key: null,
  owner: noOwner,
  holders: [],
};
const hiding: Entry = { ...unmap, hidden: Buffer.of(0x80, 0x80) };
const drop: Entry = {
  ...unmap,
  kind: "drop",
  grainCount: 0,
  dropped: [
    { grain: 0x0607, generation: 4 },
    { grain: 0x0608, generation: 2 ** 32 - 1 },
  ],
};
const rewrite: Entry = {
  ...drop,
  kind: "rewrite",
  dropped: [],
  rewritten: [{ generation: 4, record }],
};
const hint = { grain: 0x0607, generation: 4, owner: 0x0a0b0c0d0e0f, holders: [3, 0x0102], key };
const rehint: Entry = { ...drop, kind: "rehint", dropped: [], hints: [hint] };

test("a rehint is refused without hints, with too many, or with one for zeros", () => {
  for (const hints of [[], new Array(129).fill(hint), [{ ...hint, key: Buffer.alloc(32) }]]) {
    assert.equal(decodeEntry(encodeEntryHead({ ...rehint, hints }, 6, false), 0), null);
  }
});

test("the variable-length tail of an entry round-trips, and is refused if truncated", () => {
  const tailOf = (entry: Entry) => encodeEntryHead({ ...entry }, 6, false).toString("hex", 160);
  const recordHex = record.toString("hex");
  assert.equal(tailOf(preserving), `0000000006070050${recordHex}`);
  assert.equal(tailOf(rewrite), `0000000000040050${recordHex}`);
  assert.equal(tailOf(hiding), "8080");
  assert.equal(tailOf(drop), "00000000060700000004000000000608ffffffff");
  const holdersHex = "00030102".padEnd(32, "0");
  assert.equal(
    tailOf(rehint),
    `00000000060700000004${holdersHex}${key.toString("hex")}00000a0b0c0d0e0f`,
  );
  for (const entry of [preserving, unmap, hiding, drop, rewrite, rehint]) {
    const bytes = encodeEntryHead({ ...entry }, 6, false);
    const decoded = decodeEntry(Buffer.concat([Buffer.alloc(3), bytes, Buffer.alloc(9)]), 3);
    assert.deepEqual(decoded, { entry, commitOp: 6, endBytes: 3 + bytes.length });
    for (let length = 0; length < bytes.length; length += 1) {
      assert.equal(decodeEntry(bytes.subarray(0, length), 0), null);
    }
  }
});

test("an entry's inline chunk is encoded after the records preserved for snapshots", () => {
  const inline = Buffer.alloc(1024, 7);
  const entry: Entry = { ...preserving, inlineBytes: inline.length, inline };
  const bytes = Buffer.concat([encodeEntryHead({ ...entry }, 6, true), inline]);
  assert.deepEqual(decodeEntry(bytes, 0), { entry, commitOp: 6, endBytes: bytes.length });
});

test("an entry's chunk list includes chunks of the records it preserves for snapshots", () => {
  assert.deepEqual(
    chunksOf(preserving).map(({ holders }) => holders),
    [[1, 2], [3]],
  );
});

test("a log entry with a malformed tail is refused", () => {
  const wrong: [string, Entry, number, number][] = [
    ["a preserved record of another length", preserving, 160 + 7, 0x47],
    ["a preserved record that is none", preserving, 160 + 8, 9],
    ["more preserved bytes than there are", preserving, 95, 0x51],
    ["bits for other grains than the unmap has", hiding, 75, 8],
    ["a drop without keys", { ...drop, dropped: [] }, 0, 1],
    ["more keys than there are", drop, 149, 3],
    ["a write with parts", write, 149, 1],
  ];
  for (const [what, entry, at, value] of wrong) {
    const bytes = Buffer.from(encodeEntryHead({ ...entry }, 6, false));
    bytes[at] = value;
    assert.equal(decodeEntry(bytes, 0), null, what);
  }
});
