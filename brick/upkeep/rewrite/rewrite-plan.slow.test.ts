import assert from "node:assert/strict";
import { test } from "node:test";
import { noOwner } from "../../chunk/owner.ts";
import { VolumeCipher } from "../../crypt/volume-cipher.ts";
import { dataKeyBytes, Xts } from "../../crypt/xts.ts";
import { type Extent, layOver } from "../../map/table/grain.ts";
import { Prng } from "../../platform/prng.ts";
import { sectorBytes, sectorsPerGrain } from "../../sizes.ts";
import {
  contentOf,
  type NewChunk,
  planPack,
  planSplit,
  repointed,
  sourcesOf,
} from "./rewrite-plan.ts";
import { possibleSplits } from "./split-rule.ts";

const options = { chunksMin: 4, wasteSectorsMin: 64 };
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
  planPack(present, sourcesOf([present, ...past]), options);

const runsOf = (runs: readonly Pick<Extent, "firstSector" | "sectorCount">[]) =>
  runs.map(({ firstSector, sectorCount }) => `${firstSector}+${sectorCount}`);

/** Applies the writes over the `first` chunk, and returns the pieces it would be split into. */
function piecesAfter(first: Extent, ...writes: Extent[]): string[] {
  const [split] = possibleSplits([...sourcesOf([layOver([first], writes)]).values()]);
  return runsOf(split?.pieces ?? []);
}

test("a grain is defragmented once it is spread over `chunksMin` chunks", () => {
  assert.equal(pack(row(3)), null);
  assert.deepEqual(runsOf(pack(row(4))!), ["0+32"]);
});

test("a chunk that many extents reference counts once towards fragmentation", () => {
  const same = row(8).map((piece) => ({ ...piece, key: Buffer.alloc(32, 1) }));
  assert.equal(pack(same), null);
  assert.equal(pack([]), null);
  assert.equal(pack(row(1)), null);
});

test("a grain in few chunks is still defragmented if those chunks are mostly unused", () => {
  const cut = (sectors: number) => [
    extent(0, sectors, 1, { chunkSectors: 128 }),
    extent(sectors, 128 - sectors, 2),
  ];
  assert.equal(pack(cut(65)), null, "63 sectors of waste");
  assert.ok(pack(cut(64)) !== null, "64 sectors of waste");
  assert.equal(pack(cut(64), [extent(0, 128, 1)]), null, "a snapshot reads them");
});

test("defragmenting keeps holes unmapped, and skips a grain with too many holes", () => {
  const holed = [...row(4), extent(40, 8, 9), extent(48, 8, 10)];
  const [chunk] = pack(holed)!;
  const stored = { ...chunk!, key: Buffer.alloc(32, 99), owner: noOwner, holders: [3] };
  assert.deepEqual(runsOf([stored]), ["0+56"]);
  assert.deepEqual(runsOf(repointed(holed, [stored])!), ["0+32", "40+16"]);
  assert.equal(pack([...row(4), extent(64, 8, 9)]), null);
});

test("extents encrypted with different keys are not merged into one chunk", () => {
  const mixed = row(5).map((piece, at) => (at === 2 ? { ...piece, keyDomain } : piece));
  assert.equal(pack(mixed), null);
});

test("a chunk whose length disagrees with the map is not copied", () => {
  const [chunk] = pack(row(4))!;
  assert.equal(
    contentOf(chunk!, () => Buffer.alloc(7 * sectorBytes)),
    null,
  );
});

test("a chunk is split into pieces of the size of its overwrites, but at least 4 KiB", () => {
  const whole = extent(0, 128, 1);
  assert.deepEqual(piecesAfter(whole, extent(32, 32, 2)), ["0+32", "64+32", "96+32"]);
  assert.equal(piecesAfter(whole, extent(8, 8, 2), extent(64, 8, 3)).length, 14);
  const odd = piecesAfter(extent(0, 32, 1), extent(3, 18, 2));
  assert.deepEqual(odd, ["0+3", "21+3", "24+8"]);
});

test("a chunk is not split if the new chunks' headers would use up the freed space", () => {
  assert.deepEqual(piecesAfter(extent(0, 128, 1), extent(9, 1, 2)), []);
  assert.deepEqual(piecesAfter(extent(0, 128, 1)), []);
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
      this.chunks.push(Buffer.from(contentOf(chunk, (old) => this.chunks[old[0]!]!)!));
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
  const counts = { packed: 0, split: 0 };
  for (let seed = 1; seed <= 300; seed += 1) {
    const prng = new Prng(seed);
    const unit = prng.pick([1, 8, 8]);
    const grain = new Grain(prng.chance(0.5));
    grain.write(0, prng.fill(Buffer.alloc(sectorsPerGrain * sectorBytes)));
    for (let left = prng.between(2, 20); left > 0; left -= 1) {
      const from = prng.between(0, sectorsPerGrain / unit - 1);
      const units = Math.min(prng.between(1, 12), sectorsPerGrain / unit - from);
      grain.write(from * unit, prng.fill(Buffer.alloc(units * unit * sectorBytes)));
      if (prng.chance(0.15)) grain.snapshot();
    }
    const sources = sourcesOf(grain.records);
    const packed = prng.chance(0.5) ? planPack(grain.records[0]!, sources, options) : null;
    const planned = packed ?? [...sources.values()].flatMap(planSplit);
    counts[packed === null ? "split" : "packed"] += 1;
    grain.rewrite(planned);
    grain.check(`seed ${seed}`);
    const named = [...sourcesOf(grain.records).values()];
    for (const { source } of planned.flatMap(({ parts }) => parts)) {
      assert.ok(!named.some(({ key }) => key.equals(source.key)), `seed ${seed}: still named`);
    }
    if (unit === 8) assert.ok(named.every(({ isRead }) => !isRead.includes(0) || packed !== null));
  }
  assert.ok(counts.packed > 50 && counts.split > 50, JSON.stringify(counts));
});
