import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { overwriteSectors } from "../../../test/testing/map/grain-model.ts";
import { noOwner } from "../../chunk/owner.ts";
import {
  decodeGrain,
  encodeGrain,
  type Grain,
  mappedSectors,
  recordGeneration,
  recordOp,
  rehintOverlay,
  unmapSectors,
} from "./grain.ts";
import { debtOfRecord, mappedInRecord, overwriteRecord, withOp } from "./grain-splice.ts";

const range = fc
  .record({ firstSector: fc.nat(127), length: fc.integer({ min: 1, max: 128 }) })
  .map(({ firstSector, length }) => {
    return { firstSector, sectorCount: Math.min(length, 128 - firstSector) };
  });
const step = fc.record({
  range,
  what: fc.constantFrom("write", "write", "write", "unmap", "move"),
  unmapped: fc.constantFrom("gap" as const, "zeros" as const, "nothing" as const),
  lead: fc.nat(3),
  holders: fc.array(fc.integer({ min: 1, max: 65_535 }), { maxLength: 8 }),
});

test("writing into an encoded record gives the same result as into a decoded grain", async () => {
  await fc.assert(
    fc.property(fc.array(step, { minLength: 1, maxLength: 40 }), (steps) => {
      let grain: Grain | undefined;
      for (const [at, { range, what, unmapped, lead, holders }] of steps.entries()) {
        const op = 2 ** 33 + at;
        const lastChange = { op, generation: at >> 2 };
        const before = grain === undefined ? undefined : encodeGrain(grain);
        const { firstSector, sectorCount } = range;
        if (what === "unmap") {
          grain = unmapSectors(grain, lastChange, firstSector, sectorCount, unmapped);
          continue;
        }
        if (what === "move") {
          grain = rehintOverlay(grain, op, {
            key: Buffer.alloc(32, 1 + lead),
            owner: noOwner,
            holders,
          });
          continue;
        }
        const chunkSector = Math.min(lead, 128 - sectorCount);
        const chunk = { chunkSector, chunkSectors: chunkSector + sectorCount, holders };
        const extent = { ...range, ...chunk, owner: op, key: Buffer.alloc(32, 1 + at) };
        grain = overwriteSectors(grain, lastChange, extent);
        const record = overwriteRecord(before, lastChange, extent);
        assert.deepEqual(record, encodeGrain(grain));
        assert.deepEqual(decodeGrain(record), grain);
        assert.equal(recordOp(record), op);
        assert.equal(recordGeneration(record), at >> 2);
        assert.deepEqual(decodeGrain(withOp(record, op + 5)), { ...grain, op: op + 5 });
        assert.equal(mappedInRecord(record), mappedSectors(grain));
        if (before !== undefined) assert.equal(recordOp(before) < op, true);
      }
    }),
    { numRuns: 2000 },
  );
});

test("applying a log entry that is older than the map record is refused", () => {
  const extent = {
    firstSector: 0,
    sectorCount: 8,
    chunkSector: 0,
    chunkSectors: 8,
    key: Buffer.alloc(32, 1),
    owner: noOwner,
    holders: [1],
  };
  const record = overwriteRecord(undefined, { op: 5, generation: 1 }, extent);
  assert.throws(() => overwriteRecord(record, { op: 4, generation: 1 }, extent), /older/);
});

test("the debt of a record tells chunks apart by their whole keys", () => {
  let record: Buffer | undefined;
  for (const [op, firstSector] of [0, 8].entries()) {
    const sectorCount = 128 - firstSector;
    const chunk = { chunkSector: 0, chunkSectors: sectorCount, holders: [1, 2], owner: noOwner };
    const extent = { firstSector, sectorCount, ...chunk, key: Buffer.alloc(32, 7).fill(op, 0, 1) };
    record = overwriteRecord(record, { op: op + 1, generation: 0 }, extent);
  }
  assert.equal(debtOfRecord(record).hiddenBytes, 2 * 120 * 512);
});
