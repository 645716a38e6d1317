import assert from "node:assert/strict";
import { test } from "node:test";
import type { Kv } from "../platform/platform.ts";
import { TracePlatform } from "../store/testing/trace-disk.ts";
import type { Grain } from "./table/grain.ts";
import { MapTable } from "./table/map-table.ts";
import { TableQueries } from "./table-queries.ts";

const keyOf = (grain: number) => ({ branch: 1, grain, generation: 0 });
const recordOf = (op: number): Grain => ({ op, generation: 1, extents: [] });

function checkpoint(table: MapTable, kv: Kv): void {
  kv.write([...table.collect()], { sync: true });
  table.collected();
}

/** A table with two cache entries and 20 stored grains. Its store fails a synchronous read. */
async function coldTable() {
  const kv = await new TracePlatform().disk.openKv("index");
  const first = new MapTable();
  for (let grain = 0; grain < 20; grain += 1) first.put("base", 1, 1, keyOf(grain), recordOf(1));
  checkpoint(first, kv);
  const table = new MapTable({ cacheEntriesMax: 2 });
  const blocks = () => assert.fail("the store was read synchronously");
  table.attach({ ...kv, get: blocks, range: blocks });
  const queries = new TableQueries(table, kv);
  const read = <T>(query: () => T) =>
    new Promise<T>((resolve, reject) => queries.read(query, resolve).catch(reject));
  return { kv, table, read };
}

test("a record that a query has yet to fetch is not cached as absent", async () => {
  const { table, read } = await coldTable();
  const opOf = (grain: number) => table.get("base", 1, 1, keyOf(grain))?.op;
  assert.deepEqual(await read(() => [opOf(3), opOf(99)]), [1, undefined]);
  assert.deepEqual([opOf(3), opOf(99)], [1, undefined], "both are cached now");
});

test("a query does not use what it fetched before a checkpoint", async () => {
  const { kv, table, read } = await coldTable();
  const reading = read(() => table.lookup(1, 1, 1, 0, 20).map(({ value }) => value.op));
  for (let grain = 0; grain < 20; grain += 1) table.put("base", 1, 1, keyOf(grain), recordOf(2));
  checkpoint(table, kv);
  assert.deepEqual(await reading, new Array(20).fill(2));
});
