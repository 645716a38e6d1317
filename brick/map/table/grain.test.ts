import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { overwriteSectors } from "../../../test/testing/map/grain-model.ts";
import { noOwner } from "../../chunk/owner.ts";
import { sectorsPerGrain } from "../../sizes.ts";
import {
  asWhole,
  decodeGrain,
  type Extent,
  encodeGrain,
  type Grain,
  layOver,
  mappedSectors,
  movedMax,
  nothingKey,
  overlayOver,
  rehint,
  rehintOverlay,
  unmapSectors,
  zeroKey,
} from "./grain.ts";
import { mappedInRecord, overwriteRecord } from "./grain-splice.ts";

/** A sector in the model: a chunk and a sector in it, "zeros", "nothing" or undefined. */
type Cell = string | undefined;

type Change =
  | { type: "write"; first: number; count: number; chunk: number; skip: number; holders: number[] }
  | { type: "unmap"; first: number; count: number; hides: boolean }
  | { type: "rehint"; chunk: number; holders: number[] };

const range = fc
  .tuple(fc.nat(sectorsPerGrain - 1), fc.integer({ min: 1, max: sectorsPerGrain }))
  .map(([first, count]) => ({ first, count: Math.min(count, sectorsPerGrain - first) }));
const holders = fc.array(fc.integer({ min: 1, max: 65_535 }), { maxLength: 8 });
const chunk = fc.integer({ min: 1, max: 3 });
const change: fc.Arbitrary<Change> = fc.oneof(
  fc.tuple(range, chunk, fc.nat(40), holders).map(([{ first, count }, chunk, skip, holders]) => ({
    type: "write" as const,
    ...{ first, count, chunk, holders },
    skip: Math.min(skip, sectorsPerGrain - count),
  })),
  fc
    .tuple(range, fc.boolean())
    .map(([range, hides]) => ({ type: "unmap" as const, ...range, hides })),
  fc.record({ type: fc.constant("rehint" as const), chunk, holders }),
);
const changes = fc.array(change, { maxLength: 12 });

function keyOf(chunk: number): Buffer {
  const key = Buffer.alloc(32);
  key.writeUInt32BE(chunk, 28);
  return key;
}

/** Every third change belongs to a new generation. */
const generationAt = (op: number) => Math.ceil(op / 3);

function apply(grain: Grain | undefined, op: number, change: Change, overlay: boolean) {
  const lastChange = { op, generation: generationAt(op) };
  if (change.type === "unmap") {
    const as = change.hides ? "nothing" : overlay ? "zeros" : "gap";
    return unmapSectors(grain, lastChange, change.first, change.count, as);
  }
  if (change.type === "rehint") {
    const moved = { key: keyOf(change.chunk), owner: noOwner, holders: change.holders };
    return overlay ? rehintOverlay(grain, op, moved) : grain && rehint(grain, op, moved);
  }
  return overwriteSectors(grain, lastChange, {
    firstSector: change.first,
    sectorCount: change.count,
    chunkSector: change.skip,
    chunkSectors: change.count + change.skip,
    key: keyOf(change.chunk),
    owner: noOwner,
    holders: change.holders,
  });
}

function applyToModel(cells: Cell[], change: Change, zeros: Cell): void {
  if (change.type === "rehint") {
    for (const [at, cell] of cells.entries()) {
      const parts = cell?.split(":");
      if (parts?.[0] !== String(change.chunk)) continue;
      cells[at] = `${parts[0]}:${parts[1]}:${parts[2]}:${change.holders}`;
    }
    return;
  }
  for (let index = 0; index < change.count; index += 1) {
    const at = change.first + index;
    if (change.type === "unmap") cells[at] = change.hides ? "nothing" : zeros;
    else {
      const size = change.count + change.skip;
      cells[at] = `${change.chunk}:${change.skip + index}:${size}:${change.holders}`;
    }
  }
}

function cellsOf(grain: Pick<Grain, "extents"> | undefined): Cell[] {
  const cells = emptyCells();
  let sector = 0;
  for (const extent of grain?.extents ?? []) {
    assert(extent.firstSector >= sector, "extents overlap or are out of order");
    sector = extent.firstSector + extent.sectorCount;
    for (let index = 0; index < extent.sectorCount; index += 1) {
      const unmapped = extent.key === nothingKey ? "nothing" : "zeros";
      cells[extent.firstSector + index] = extent.key.equals(zeroKey)
        ? unmapped
        : `${extent.key.readUInt32BE(28)}:${extent.chunkSector + index}:${extent.chunkSectors}:${extent.holders}`;
    }
  }
  assert(sector <= sectorsPerGrain);
  return cells;
}

const emptyCells = (): Cell[] => new Array<Cell>(sectorsPerGrain).fill(undefined);

for (const overlay of [false, true]) {
  test(`changes to ${overlay ? "an overlay's" : "a"} grain match a per-sector model`, async () => {
    await fc.assert(
      fc.property(changes, (changes) => {
        const cells = emptyCells();
        let generation = 0;
        let grain: Grain | undefined;
        for (const [index, change] of changes.entries()) {
          const next = apply(grain, index + 1, change, overlay);
          if (next === undefined) continue;
          grain = next;
          applyToModel(cells, change, overlay ? "zeros" : undefined);
          // A rehint changes only where a chunk is stored, so it does not advance the generation.
          if (change.type !== "rehint") generation = generationAt(index + 1);
          assert.deepEqual([grain.op, grain.generation], [index + 1, generation]);
          assert.deepEqual(cellsOf(grain), cells);
          assert.deepEqual(decodeGrain(encodeGrain(grain)), grain);
        }
        const mapped = cells.filter((cell) => cell?.includes(":")).length;
        assert.equal(mappedSectors(grain), mapped);
      }),
    );
  });
}

test("merging a catch-up (overlay) record into its base equals applying all changes in order", async () => {
  await fc.assert(
    fc.property(changes, changes, (before, after) => {
      let base: Grain | undefined;
      let op = 0;
      for (const change of before) base = apply(base, (op += 1), change, false) ?? base;
      let whole = base;
      let overlay: Grain | undefined;
      for (const change of after) {
        op += 1;
        whole = apply(whole, op, change, false);
        overlay = apply(overlay, op, change, true);
      }
      if (overlay === undefined) return;
      const merged = overlayOver(base, overlay);
      assert.deepEqual([merged.op, merged.generation], [op, whole?.generation ?? 0]);
      assert.deepEqual(cellsOf(merged), cellsOf(whole));
    }),
  );
});

test("an overlay record that covers every sector replaces the entire base record", async () => {
  await fc.assert(
    fc.property(changes, changes, (before, after) => {
      const make = (changes: readonly Change[], op: number) => {
        let grain: Grain | undefined;
        for (const change of changes) grain = apply(grain, (op += 1), change, false) ?? grain;
        return grain;
      };
      const record = make(after, 100);
      if (record === undefined) return;
      const merged = overlayOver(make(before, 0), asWhole(record));
      assert.deepEqual(merged, record);
    }),
  );
});

test("extents laid over others replace them only where they overlap", async () => {
  await fc.assert(
    fc.property(changes, changes, (below, above) => {
      const make = (changes: readonly Change[]) => {
        let grain: Grain | undefined;
        for (const [at, change] of changes.entries()) {
          grain = apply(grain, at + 1, change, false) ?? grain;
        }
        return grain?.extents ?? [];
      };
      const [lower, upper] = [make(below), make(above)];
      const cells = cellsOf({ extents: lower });
      for (const [at, cell] of cellsOf({ extents: upper }).entries()) cells[at] = cell ?? cells[at];
      assert.deepEqual(cellsOf({ extents: layOver(lower, upper) }), cells);
    }),
  );
});

test("an overlay record remembers only the newest chunk relocations, up to its limit", () => {
  let overlay: Grain | undefined;
  const holders = [7];
  for (let at = 1; at <= movedMax + 2; at += 1) {
    overlay = rehintOverlay(overlay, at, { key: keyOf(at), owner: noOwner, holders });
  }
  overlay = rehintOverlay(overlay, movedMax + 3, { key: keyOf(3), owner: noOwner, holders: [8] });
  const named = overlay.moved!.map(({ key }) => key.readUInt32BE(28));
  assert.equal(named.length, movedMax);
  assert.deepEqual([named[0], named.at(-2), named.at(-1)], [4, movedMax + 2, 3]);
  assert.deepEqual(decodeGrain(encodeGrain(overlay)), overlay);
});

test("an overlay record does not overwrite a newer base record", () => {
  const older = extent({ key: keyOf(1) });
  const newer = extent({ key: keyOf(2) });
  const at = (op: number) => ({ op, generation: 1 });
  const base = overwriteSectors(undefined, at(9), newer);
  assert.deepEqual(overlayOver(base, overwriteSectors(undefined, at(8), older)), base);
  assert.deepEqual(overlayOver(base, overwriteSectors(undefined, at(10), older)).extents, [older]);
});

test("adjacent unmaps of the same kind are coalesced into one extent", () => {
  let grain: Grain | undefined;
  for (const [op, sector] of [5, 3, 8, 4, 7, 6].entries()) {
    const as = sector < 6 ? "zeros" : "nothing";
    grain = unmapSectors(grain, { op, generation: 1 }, sector, 1, as);
  }
  const chunk = { chunkSector: 0, chunkSectors: 3, owner: noOwner, holders: [] };
  assert.deepEqual(grain!.extents, [
    { firstSector: 3, sectorCount: 3, ...chunk, key: zeroKey },
    { firstSector: 6, sectorCount: 3, ...chunk, key: nothingKey },
  ]);
  assert.equal(grain!.extents[1]!.key, nothingKey);
});

test("applying a log entry that is older than the map record is refused", () => {
  const grain = overwriteSectors(undefined, { op: 5, generation: 1 }, extent({}));
  assert.throws(() => overwriteSectors(grain, { op: 4, generation: 1 }, extent({})), /older/);
});

function extent(change: Partial<Extent>): Extent {
  return {
    firstSector: 2,
    sectorCount: 3,
    chunkSector: 4,
    chunkSectors: 8,
    key: Buffer.alloc(32, 0xab),
    owner: noOwner,
    holders: [1, 0x203],
    ...change,
  };
}

const golden = Buffer.from(
  [
    "01 00 0002 00000006 0000000102030405",
    "02 03 04 08 00 00 0000 0001 0203 0000 0000 0000 0000 0000 0000",
    "00000a0b0c0d0e0f",
    "ab".repeat(32),
    "05 7b 00 7b 00 01 0000 0000 0000 0000 0000 0000 0000 0000 0000",
    "00".repeat(40),
  ]
    .join("")
    .replaceAll(" ", ""),
  "hex",
);

test("a grain record encodes to its golden bytes", () => {
  const zeros = { chunkSector: 0, chunkSectors: 123, key: zeroKey, owner: noOwner, holders: [] };
  const extents = [
    extent({ owner: 0x0a0b0c0d0e0f }),
    { firstSector: 5, sectorCount: 123, ...zeros },
  ];
  const grain = { op: 0x0102030405, generation: 6, extents };
  assert.deepEqual(encodeGrain(grain), golden);
  assert.deepEqual(decodeGrain(golden), grain);
});

const goldenMoved = Buffer.concat([
  Buffer.from("01000003000000060000000102030405", "hex"),
  Buffer.from(
    `0000000000020000000102030000000000000000${"00".repeat(11)}07${"cd".repeat(32)}`,
    "hex",
  ),
  golden.subarray(16),
]);

test("a chunk relocation is encoded before the record's extents and covers no sectors", () => {
  const moved = [{ key: Buffer.alloc(32, 0xcd), owner: 7, holders: [1, 0x203] }];
  const grain = { ...decodeGrain(golden)!, moved };
  assert.deepEqual(encodeGrain(grain), goldenMoved);
  assert.deepEqual(decodeGrain(goldenMoved), grain);
  const wrong: [string, number, number][] = [
    ["a first sector", 16, 1],
    ["a sector count", 17, 1],
    ["a codec", 20, 1],
    ["a key domain", 23, 1],
    ["a holder after the end", 31, 1],
    ["behind an extent", 85, 2],
  ];
  for (const [what, at, value] of wrong) {
    const bytes = Buffer.from(goldenMoved);
    bytes[at] = value;
    assert.equal(decodeGrain(bytes), null, what);
  }
  const unnamed = Buffer.from(goldenMoved).fill(0, 48, 80);
  assert.equal(decodeGrain(unnamed), null, "without a key");
});

test("an extent has an encryption key domain only if its chunk is encrypted", () => {
  const sealed = Buffer.from(golden);
  sealed.writeUInt16BE(0xfedc, 22);
  const grain = decodeGrain(sealed)!;
  assert.equal(grain.extents[0]!.keyDomain, 0xfedc);
  assert.deepEqual(encodeGrain(grain), sealed);
  const plain = decodeGrain(golden)!;
  assert.equal("keyDomain" in plain.extents[0]!, false);
  // What remains of a partly unmapped extent keeps its encryption key domain.
  const cut = unmapSectors(grain, grain, grain.extents[0]!.firstSector, 1, "gap");
  assert.equal(cut.extents[0]!.keyDomain, 0xfedc);
});

test("a coded extent keeps the place of each holder, its k and its codec", () => {
  for (const [dataFragments, form] of [
    [2, "04"],
    [4, "05"],
  ] as const) {
    const coded = extent({ dataFragments, compressedSectors: 5, holders: [7, 0, 0x203, 0, 9] });
    const grain = { op: 1, generation: 1, extents: [coded] };
    const fields = `02 03 04 08 85 ${form} 0000 0007 0000 0203 0000 0009 0000 0000 0000`;
    const bytes = encodeGrain(grain);
    assert.equal(bytes.toString("hex", 16, 40), fields.replaceAll(" ", ""));
    assert.deepEqual(decodeGrain(bytes), grain);
    assert.equal(mappedInRecord(bytes), 3);
    const write = extent({ firstSector: 3, sectorCount: 1, key: keyOf(1) });
    assert.deepEqual(decodeGrain(overwriteRecord(bytes, grain, write))!.extents, [
      { ...coded, sectorCount: 1 },
      write,
      { ...coded, firstSector: 4, sectorCount: 1, chunkSector: 6 },
    ]);
  }
});

test("a malformed record is refused", () => {
  const wrong: [string, number, number][] = [
    ["version", 0, 2],
    ["reserve", 1, 1],
    ["count", 3, 3],
    ["op beyond exact numbers", 8, 0x20],
    ["no sectors", 17, 0],
    ["overlap", 17, 4],
    ["past the chunk's end", 18, 6],
    ["chunk too long", 19, 129],
    ["codec", 20, 2],
    ["a compressed chunk that is no shorter", 20, 0x88],
    ["zeros with a codec", 84, 0x80],
    ["form", 21, 6],
    ["a moved chunk that lies somewhere", 21, 2],
    ["zeros with a key", 21, 1],
    ["nothing with a key", 21, 3],
    ["zeros with a key domain", 87, 1],
    ["a holder after the end", 31, 1],
    ["out of order", 80, 4],
    ["past the grain's end", 81, 124],
    ["zeros with a place in a chunk", 82, 1],
    ["a chunk without a key", 85, 0],
    ["zeros with a holder", 89, 1],
  ];
  for (const [what, at, value] of wrong) {
    const bytes = Buffer.from(golden);
    bytes[at] = value;
    assert.equal(decodeGrain(bytes), null, what);
  }
  for (let length = 0; length < golden.length; length += 1) {
    assert.equal(decodeGrain(golden.subarray(0, length)), null);
  }
  assert.equal(decodeGrain(Buffer.concat([golden, Buffer.alloc(1)])), null);
});

test("decoding random bytes never throws, and accepts only what encodes to the same bytes", async () => {
  const flips = fc.array(fc.tuple(fc.nat(golden.length - 1), fc.nat(255)), { maxLength: 3 });
  await fc.assert(
    fc.property(flips, (flips) => {
      const bytes = Buffer.from(golden);
      for (const [at, value] of flips) bytes[at] = value;
      const grain = decodeGrain(bytes);
      if (grain !== null) assert.deepEqual(encodeGrain(grain), bytes);
    }),
  );
});

test("a rehint leaves the extents of other owners alone", () => {
  const extents = [extent({ owner: 7 }), extent({ firstSector: 9, owner: 8 })];
  const hinted = rehint({ op: 1, generation: 1, extents }, 2, { ...extents[1]!, holders: [5, 6] });
  assert.deepEqual(hinted.extents, [extents[0], { ...extents[1], holders: [5, 6] }]);
});
