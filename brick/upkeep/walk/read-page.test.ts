import assert from "node:assert/strict";
import { test } from "node:test";
import { openSimKv, SimKvStore } from "../../../test/sim/platform/sim-kv.ts";
import { MapTable } from "../../map/table/map-table.ts";
import type { GrainKey } from "../../map/table/map-table-keys.ts";
import { Prng } from "../../platform/prng.ts";
import { readPage } from "./read-page.ts";

/** A table that evicts every record that it may, over a store that reads before it is asked to. */
function tableOf() {
  const machine = { prng: new Prng(1), guard: () => {}, hasSpace: () => true };
  const later = (action: () => void) => action();
  const kv = openSimKv(new SimKvStore(), { ...machine, dials: { kvErrorChance: 0 }, later });
  const table = new MapTable({ cacheEntriesMax: 0 });
  table.attach(kv);
  const put = (grain: number, op: number | null) => {
    const record = op === null ? null : { op, generation: 0, extents: [] };
    table.put("base", 0, 1, { branch: 1, grain, generation: 0 }, record);
  };
  const checkpoint = () => {
    kv.write([...table.collect()], { sync: true });
    table.collected();
  };
  const read = (after: GrainKey | null, limit: number) =>
    readPage(table, { shard: 0, incarnation: 1, after, last: null, limit });
  return { kv, table, put, checkpoint, read };
}

test("a page has the changes that a checkpoint wrote while it was being read", async () => {
  const { put, checkpoint, read } = tableOf();
  put(1, 1);
  checkpoint();
  put(1, 2);
  put(2, 3);
  const page = read(null, 10);
  checkpoint();
  assert.deepEqual(
    (await page).entries.map(({ value }) => value.op),
    [2, 3],
  );
});

test("pages hold all records, stored or changed, and never block the thread", async () => {
  const prng = new Prng(2);
  for (let limit = 1; limit <= 30; limit += 1) {
    const { kv, table, put, checkpoint, read } = tableOf();
    for (let op = 1; op <= 200; op += 1) {
      put(Math.floor(prng.unit() * 60), prng.chance(0.4) ? null : op);
      if (op === 120) checkpoint();
    }
    const expected = table.scan("base", 0, 1, null, 100).entries.map(({ value }) => value.op);
    kv.range = () => assert.fail("a read blocks");
    const found: number[] = [];
    let after: GrainKey | null = null;
    do {
      const page = await read(after, limit);
      found.push(...page.entries.map(({ value }) => value.op));
      after = page.next;
    } while (after !== null);
    assert.deepEqual(found, expected);
  }
});
