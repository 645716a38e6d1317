import assert from "node:assert/strict";
import { test } from "node:test";
import { memoryKv } from "../../backup/testing/memory-kv.ts";
import { MapTable } from "./map-table.ts";
import { keyPrefix, recordsEnd, tableOfKey } from "./map-table-keys.ts";

const stepRecords = 4;

/** Tables of one shard, by incarnation, over a store that counts its range reads. */
class Tables {
  readonly discarded = new Set<number>();
  readonly #kv = memoryKv();
  #readCount = 0;
  #table = this.#open();

  put(number: number, ...grains: number[]): void {
    const kind = number % 2 === 0 ? "base" : "overlay";
    for (const grain of grains) {
      this.#table.putRecord(kind, 7, number, { branch: 1, grain, generation: 0 }, Buffer.alloc(1));
    }
  }

  checkpoint(meanwhile = () => {}): void {
    const changes = this.#table.collect();
    meanwhile();
    this.#kv.write([...changes], { sync: true });
    this.#table.collected();
  }

  failCheckpoint(): void {
    this.#table.collect();
  }

  restart(): void {
    this.#table = this.#open();
  }

  /** Returns how often these steps have read the store. */
  sweep(stepCount = 50): number {
    this.#readCount = 0;
    for (let step = 0; step < stepCount; step += 1) {
      const removed = this.#table.sweep(
        ({ incarnation }) => !this.discarded.has(incarnation),
        stepRecords,
      );
      assert.ok(removed <= stepRecords);
    }
    return this.#readCount;
  }

  /** The incarnation of each stored record. */
  stored(): number[] {
    const pairs = this.#kv.range(Buffer.from([keyPrefix]), recordsEnd, 1000);
    return pairs.map(([key]) => tableOfKey(key).incarnation);
  }

  #open(): MapTable {
    const table = new MapTable();
    const range = (start: Buffer, end: Buffer, limit: number) => {
      this.#readCount += 1;
      return this.#kv.range(start, end, limit);
    };
    table.attach({ ...this.#kv, range });
    return table;
  }
}

test("a discarded table is read once, and then the sweep leaves the store alone", () => {
  const tables = new Tables();
  tables.sweep();
  tables.put(1, ...Array(2 * stepRecords + 1).keys());
  tables.put(2, 0);
  tables.checkpoint();
  assert.equal(tables.sweep(), 0);
  tables.discarded.add(1);
  assert.equal(tables.sweep(), 3);
  tables.checkpoint();
  assert.equal(tables.sweep(), 0);
  assert.deepEqual(tables.stored(), [2]);
});

test("records that a running checkpoint writes behind the sweep are removed too", () => {
  for (const stepCount of [1, 50]) {
    const tables = new Tables();
    tables.put(1, 1, 2, 3, 4, 5);
    tables.checkpoint();
    tables.put(1, 0);
    tables.failCheckpoint();
    tables.checkpoint(() => {
      tables.discarded.add(1);
      tables.sweep(stepCount);
    });
    tables.sweep();
    tables.failCheckpoint();
    tables.checkpoint();
    assert.deepEqual(tables.stored(), []);
  }
});

test("tables from before a restart are removed, whenever they are discarded", () => {
  const tables = new Tables();
  for (let number = 0; number < 40; number += 1) tables.put(number, 0);
  tables.checkpoint();
  for (let number = 2; number < 40; number += 1) tables.discarded.add(number);
  tables.sweep();
  tables.restart();
  assert.equal(tables.stored().length, 40, "only a checkpoint removes records");
  tables.sweep();
  tables.discarded.add(0);
  tables.sweep();
  tables.checkpoint();
  assert.deepEqual(tables.stored(), [1]);
});
