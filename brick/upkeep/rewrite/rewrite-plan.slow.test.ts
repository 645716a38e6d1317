import assert from "node:assert/strict";
import { test } from "node:test";
import { noOwner } from "../../chunk/owner.ts";
import { VolumeCipher } from "../../crypt/volume-cipher.ts";
import { dataKeyBytes, Xts } from "../../crypt/xts.ts";
import { type Extent, layOver } from "../../map/table/grain.ts";
import { Prng } from "../../platform/prng.ts";
import { sectorBytes, sectorsPerGrain } from "../../sizes.ts";
import { copyPart } from "./assembly.ts";
import {
  type NewChunk,
  planPack,
  recipeParts,
  repointed,
  type StoredChunk,
  sourceName,
  sourcesOf,
} from "./rewrite-plan.ts";

const keyDomain = 3;

function extent(
  firstSector: number,
  sectorCount: number,
  chunk: number,
  rest: Partial<Extent> = {},
): Extent {
  const key = Buffer.alloc(32, chunk);
  const whole = { chunkSector: 0, chunkSectors: sectorCount, holders: [1, 2] };
  return { firstSector, sectorCount, key, owner: noOwner, ...whole, ...rest };
}

const row = (count: number, sectors = 8) =>
  Array.from({ length: count }, (_, at) => extent(at * sectors, sectors, at + 1));

const pack = (present: readonly Extent[], ...past: (readonly Extent[])[]) =>
  planPack(present, sourcesOf([present, ...past])).chunks;
const sizesOf = (chunks: readonly NewChunk[]) => chunks.map(({ sectorCount }) => sectorCount);
const newPlace = { key: Buffer.alloc(32, 99), owner: 99, holders: [3] };

test("a grain in one chunk is left alone, however many extents name it", () => {
  const same = row(8).map((piece) => ({ ...piece, key: Buffer.alloc(32, 1) }));
  assert.deepEqual([pack(same), pack([]), pack(row(1))], [[], [], []]);
  assert.deepEqual(sizesOf(pack(row(2))), [16]);
});

test("the present data become one chunk, and what only snapshots read another", () => {
  const whole = [extent(0, 128, 1)];
  const present = layOver(whole, [extent(8, 8, 2), extent(64, 16, 3)]);
  assert.deepEqual(sizesOf(pack(present)), [128]);
  assert.deepEqual(sizesOf(pack(present, whole, [extent(0, 128, 4)])), [128, 24]);
});

test("a pack keeps holes unmapped, and stores nothing for them", () => {
  const holed = [...row(4), extent(40, 8, 9), extent(48, 8, 10)];
  const [chunk] = pack(holed);
  const moved = repointed(holed, [{ ...chunk!, ...newPlace }])!;
  assert.deepEqual(
    moved.map((it) => `${it.firstSector}+${it.sectorCount} of ${it.chunkSectors}`),
    ["0+32 of 48", "40+16 of 48"],
  );
});

test("extents encrypted with different keys are not merged into one chunk", () => {
  const mixed = row(5).map((piece, at) => (at === 2 ? { ...piece, keyDomain } : piece));
  assert.deepEqual(sizesOf(pack(mixed)), [32]);
});

test("an extent that takes a rewrite's holders takes its owner", () => {
  const [chunk] = pack(row(2));
  // A host has since written the very bytes of the new chunk elsewhere in the grain.
  const extents = [...row(2), extent(64, 16, 99, { owner: 7 })];
  const coded = { ...chunk!, ...newPlace, owner: noOwner, holders: [3, 4, 5], dataFragments: 2 };
  const ownersAfter = (stored: StoredChunk) =>
    repointed(extents, [stored])!.map(({ owner, holders }) => `${owner} at ${holders}`);
  assert.deepEqual(ownersAfter(coded), ["0 at 3,4,5", "0 at 3,4,5"]);
  assert.deepEqual(ownersAfter({ ...chunk!, ...newPlace }), ["99 at 3", "7 at 1,2"]);
});

/** A model of a grain with snapshots: the contents of each version, the current one first. */
class Grain {
  records: (readonly Extent[])[] = [[]];
  readonly plain: (Buffer | null)[][] = [new Array(sectorsPerGrain).fill(null)];
  readonly chunks: Buffer[] = [];
  readonly #xts = new Xts(new Prng(keyDomain).fill(Buffer.alloc(dataKeyBytes)));
  readonly #keyDomain: { keyDomain?: number };

  constructor(isEncrypted: boolean) {
    this.#keyDomain = isEncrypted ? { keyDomain } : {};
  }

  write(firstSector: number, data: Buffer): void {
    const count = data.length / sectorBytes;
    for (let at = 0; at < count; at += 1) {
      this.plain[0]![firstSector + at] = data.subarray(at * sectorBytes, (at + 1) * sectorBytes);
    }
    const made = extent(firstSector, count, this.chunks.length, this.#keyDomain);
    this.chunks.push(made.keyDomain ? this.#xts.encrypt(firstSector, [data]) : data);
    this.records[0] = layOver(this.records[0]!, [made]);
  }

  snapshot(): void {
    this.records.push(this.records[0]!);
    this.plain.push([...this.plain[0]!]);
  }

  rewrite(planned: readonly NewChunk[]): void {
    const stored = planned.map((chunk) => {
      const key = Buffer.alloc(32, this.chunks.length);
      const content = Buffer.alloc(chunk.sectorCount * sectorBytes);
      for (const part of recipeParts(chunk)) copyPart(part, this.chunks[part.key[0]!]!, content);
      this.chunks.push(content);
      return { ...chunk, key, owner: noOwner, holders: [1] };
    });
    this.records = this.records.map((extents) => repointed(extents, stored) ?? extents);
  }

  check(what: string): void {
    for (const [nth, extents] of this.records.entries()) {
      const mapped = this.plain[nth]!.filter((sector) => sector !== null);
      const read = Buffer.concat(extents.map((next) => this.#read(next)));
      assert.ok(read.equals(Buffer.concat(mapped)), `${what}, record ${nth}`);
    }
  }

  #read(extent: Extent): Buffer {
    const { key, firstSector, sectorCount, chunkSector } = extent;
    const chunk = this.chunks[key[0]!]!;
    if (extent.keyDomain === undefined) {
      return chunk.subarray(chunkSector * sectorBytes, (chunkSector + sectorCount) * sectorBytes);
    }
    const wanted = { firstSector, endSector: firstSector + sectorCount };
    return new VolumeCipher(keyDomain, this.#xts).open(0, extent, wanted, chunk, 0)!;
  }
}

test("rewrites preserve every version of a grain, encrypted or not, and free old chunks", () => {
  for (let seed = 1; seed <= 300; seed += 1) {
    const prng = new Prng(seed);
    const unit = prng.pick([1, 1, 8]);
    const grain = new Grain(prng.chance(0.5));
    const plan = () => planPack(grain.records[0]!, sourcesOf(grain.records));
    if (prng.chance(0.7)) grain.write(0, prng.fill(Buffer.alloc(sectorsPerGrain * sectorBytes)));
    for (let left = prng.between(2, 30); left > 0; left -= 1) {
      const from = prng.between(0, sectorsPerGrain / unit - 1);
      const units = Math.min(prng.between(1, 32 / unit), sectorsPerGrain / unit - from);
      // A host may write between a plan and its rewrite.
      const earlier = prng.chance(0.2) ? plan().chunks : [];
      grain.write(from * unit, prng.fill(Buffer.alloc(units * unit * sectorBytes)));
      grain.rewrite(earlier);
      if (prng.chance(0.15)) grain.snapshot();
    }
    const { chunks, sources } = plan();
    grain.rewrite(chunks);
    grain.check(`seed ${seed}`);
    const named = sourcesOf(grain.records);
    assert.ok(
      !sources.some((source) => named.has(sourceName(source))),
      `seed ${seed}: still named`,
    );
    assert.ok(
      [...named.values()].every(({ isRead }) => !isRead.includes(0)),
      `seed ${seed}: hidden`,
    );
    assert.deepEqual(plan().chunks, [], `seed ${seed}: packing ends`);
  }
});
