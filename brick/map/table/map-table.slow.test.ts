import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { openSimKv, SimKvStore } from "../../../test/sim/platform/sim-kv.ts";
import { noOwner } from "../../chunk/owner.ts";
import type { Kv } from "../../platform/platform.ts";
import { Prng } from "../../platform/prng.ts";
import { encodeGrain, type Grain } from "./grain.ts";
import { MapTable } from "./map-table.ts";
import { type GrainKey, MapTableError, type TableKind } from "./map-table-keys.ts";
import type { IsLive } from "./table-sweep.ts";

const kinds = ["base", "overlay"] as const;
const big = 2 ** 37 - 2;

function kvOf(store: SimKvStore): Kv {
  return openSimKv(store, {
    dials: { kvErrorChance: 0 },
    prng: new Prng(1),
    guard: () => {},
    hasSpace: () => true,
    later: setImmediate,
  });
}

/** A record that depends on its op, and is large enough to reach the cache's byte limit. */
function record(op: number): Grain {
  const key = Buffer.alloc(32, 1 + (op % 255));
  const chunk = { chunkSector: 0, chunkSectors: 1, key, owner: noOwner, holders: [1, 2] };
  const extents = [0, 5, 9].slice(0, op % 4).map((firstSector) => ({ firstSector, ...chunk }));
  return {
    op,
    generation: op % 7,
    extents: extents.map((extent) => ({ ...extent, sectorCount: 1 })),
  };
}

/** The table's expected content, keyed by a string made of each record's key. */
class Model {
  readonly records = new Map<string, Grain>();
  readonly states = new Map<number, Buffer>();
  readonly notes = new Map<string, Buffer>();

  static place(kind: TableKind, shard: number, incarnation: number, key: GrainKey): string {
    return [kind, shard, incarnation, key.branch, key.grain, key.generation].join(" ");
  }

  /** The records of one table in order of branch, grain and generation. */
  table(kind: TableKind, shard: number, incarnation: number): (GrainKey & { value: Grain })[] {
    const found: (GrainKey & { value: Grain })[] = [];
    for (const [place, value] of this.records) {
      const [itsKind, ...rest] = place.split(" ");
      const [itsShard, itsIncarnation, branch, grain, generation] = rest.map(Number);
      if (itsKind !== kind || itsShard !== shard || itsIncarnation !== incarnation) continue;
      found.push({ branch: branch!, grain: grain!, generation: generation!, value });
    }
    return found.sort(
      (a, b) => a.branch - b.branch || a.grain - b.grain || a.generation - b.generation,
    );
  }
}

// Few distinct keys, so that changes often collide.
const kind = fc.constantFrom("base" as const, "base" as const, ...kinds);
const shard = fc.constantFrom(7, 7, 7, 8);
const incarnation = fc.constantFrom(1, 1, 1, 2 ** 32 - 1);
const keyUnder = (generation: fc.Arbitrary<number>) =>
  fc
    .record({
      branch: fc.constantFrom(1, 1, 1, 2, 2, 2 ** 48 - 1),
      grain: fc.oneof({ weight: 6, arbitrary: fc.nat(5) }, fc.constantFrom(big, big + 1)),
      generation,
    })
    // Branch 1 has no snapshot records, so its generation is always 0.
    .map((key) => (key.branch === 1 ? { ...key, generation: 0 } : key));

const stepUnder = (generation: fc.Arbitrary<number>) => {
  const key = keyUnder(generation);
  const place = fc.record({ kind, shard, incarnation, key });
  return fc.oneof(
    { weight: 12, arbitrary: place.map((at) => ({ type: "put" as const, ...at })) },
    { weight: 5, arbitrary: place.map((at) => ({ type: "remove" as const, ...at })) },
    { weight: 6, arbitrary: place.map((at) => ({ type: "get" as const, ...at })) },
    { weight: 6, arbitrary: place.map((at) => ({ type: "expect" as const, ...at })) },
    {
      weight: 3,
      arbitrary: fc.record({
        type: fc.constant("scan" as const),
        ...{ kind, shard, incarnation },
        limit: fc.constantFrom(1, 2, 3, 7, 50),
        /** An optional change to make between two pages of the scan. */
        between: fc.option(place),
      }),
    },
    {
      weight: 4,
      arbitrary: fc.record({
        type: fc.constant("lookup" as const),
        ...{ shard, incarnation, key },
        count: fc.integer({ min: 1, max: 12 }),
      }),
    },
    {
      weight: 1,
      arbitrary: fc.record({ type: fc.constant("state" as const), shard, gone: fc.boolean() }),
    },
    { weight: 1, arbitrary: fc.record({ type: fc.constant("note" as const), gone: fc.boolean() }) },
    {
      weight: 3,
      arbitrary: fc.constantFrom({ type: "collect" as const }, { type: "write" as const }),
    },
    { weight: 3, arbitrary: fc.constant({ type: "collected" as const }) },
    { weight: 1, arbitrary: fc.constant({ type: "reopen" as const }) },
    { weight: 1, arbitrary: fc.constant({ type: "sweep" as const }) },
  );
};

type Step = ReturnType<typeof stepUnder> extends fc.Arbitrary<infer T> ? T : never;

class Trial {
  readonly store = new SimKvStore();
  readonly model = new Model();
  table = this.open();
  handedOut: ReturnType<MapTable["collect"]> | null = null;
  /** Tables that `sweep` has discarded. The test does not use them again. */
  readonly ended = new Set<string>();
  op = 0;

  open(): MapTable {
    const table = new MapTable({ cacheEntriesMax: 6, cacheBytesMax: 1500 });
    table.attach(kvOf(this.store));
    return table;
  }

  /** Writes the collected batch some steps later, as a checkpoint does while changes continue. */
  write(): void {
    if (this.handedOut === null) return;
    const changes = [...this.handedOut];
    this.handedOut = changes;
    kvOf(this.store).write(changes, { sync: true });
  }

  keep(): void {
    this.handedOut ??= this.table.collect();
    this.write();
    this.table.collected();
    this.handedOut = null;
  }

  put(kind: TableKind, shard: number, incarnation: number, key: GrainKey, remove: boolean): void {
    if (this.ended.has(`${shard} ${incarnation}`)) return;
    const grain = remove ? null : record((this.op += 1));
    this.table.put(kind, shard, incarnation, key, grain);
    const place = Model.place(kind, shard, incarnation, key);
    if (grain === null) this.model.records.delete(place);
    else this.model.records.set(place, grain);
  }

  take(step: Step): void {
    const { table, model } = this;
    switch (step.type) {
      case "put":
      case "remove":
        this.put(step.kind, step.shard, step.incarnation, step.key, step.type === "remove");
        return;
      case "get": {
        if (this.ended.has(`${step.shard} ${step.incarnation}`)) return;
        const { kind, shard, incarnation, key } = step;
        const place = Model.place(kind, shard, incarnation, key);
        assert.deepEqual(table.get(kind, shard, incarnation, key), model.records.get(place));
        return;
      }
      case "expect":
        if (this.ended.has(`${step.shard} ${step.incarnation}`)) return;
        table.expect(step.shard, step.incarnation, step.key);
        return;
      case "scan":
        this.scan(step);
        return;
      case "lookup":
        if (step.key.branch === 1) this.lookup(step);
        else this.lookupPast(step);
        return;
      case "state": {
        const state = Buffer.from(`state ${(this.op += 1)}`);
        table.putState(step.shard, step.gone ? null : state);
        if (step.gone) model.states.delete(step.shard);
        else model.states.set(step.shard, state);
        return;
      }
      case "note": {
        const note = Buffer.from(`note ${(this.op += 1)}`);
        table.putNote("a", step.gone ? null : note);
        if (step.gone) model.notes.delete("a");
        else model.notes.set("a", note);
        return;
      }
      case "collect":
        this.handedOut = table.collect();
        return;
      case "write":
        this.write();
        return;
      case "collected":
        if (this.handedOut !== null) this.keep();
        return;
      case "reopen":
        this.keep();
        this.keep();
        assert.equal(table.dirtyBytes, 0);
        this.table = this.open();
        return;
      case "sweep":
        this.sweep();
        return;
    }
  }

  scan(step: Step & { type: "scan" }): void {
    const { kind, shard, incarnation, limit, between } = step;
    if (this.ended.has(`${shard} ${incarnation}`)) return;
    const before = this.model.table(kind, shard, incarnation);
    const seen: (GrainKey & { value: Grain })[] = [];
    let after: GrainKey | null = null;
    for (let page = 0; ; page += 1) {
      const { entries, next } = this.table.scan(kind, shard, incarnation, after, limit);
      assert(entries.length <= limit && (next === null || entries.length === limit));
      for (const { bytes, ...entry } of entries) {
        assert.deepEqual(bytes, encodeGrain(entry.value));
        seen.push(entry);
      }
      if (next === null) break;
      const { branch, grain, generation } = entries.at(-1)!;
      assert.deepEqual(next, { branch, grain, generation });
      after = next;
      if (page === 0 && between !== null) {
        this.put(between.kind, between.shard, between.incarnation, between.key, false);
      }
    }
    if (between === null) assert.deepEqual(seen, before);
    // A change between two pages may be seen or not. Everything else is seen exactly once.
    const rest = this.model.table(kind, shard, incarnation);
    const name = (entry: GrainKey) => `${entry.branch} ${entry.grain} ${entry.generation}`;
    const steady = new Set(before.map(name));
    const unchanged = seen.filter((entry) => steady.has(name(entry)));
    assert.deepEqual(unchanged.map(name), before.map(name));
    const allowed = new Set(rest.map(name));
    assert(seen.every((entry) => allowed.has(name(entry))));
  }

  lookup(step: Step & { type: "lookup" }): void {
    const { shard, incarnation, key, count } = step;
    if (this.ended.has(`${shard} ${incarnation}`)) return;
    const { branch, grain } = key;
    const wanted = (entry: GrainKey) =>
      entry.branch === branch && entry.grain >= grain && entry.grain < grain + count;
    const all = this.model.table("base", shard, incarnation).filter(wanted);
    const found = this.table.lookup(shard, incarnation, branch, grain, count);
    assert.deepEqual(
      found,
      all.map(({ grain, value }) => ({ grain, value, bytes: encodeGrain(value) })),
    );
  }

  lookupPast(step: Step & { type: "lookup" }): void {
    const { shard, incarnation, key, count } = step;
    if (this.ended.has(`${shard} ${incarnation}`)) return;
    const { branch, grain } = key;
    const generation = Math.max(1, key.generation);
    const expected = new Map<number, GrainKey & { value: Grain }>();
    for (const entry of this.model.table("base", shard, incarnation)) {
      if (entry.branch !== branch || entry.generation < generation) continue;
      if (entry.grain < grain || entry.grain >= grain + count) continue;
      if (entry.value.extents.length > 0 && !expected.has(entry.grain)) {
        expected.set(entry.grain, entry);
      }
    }
    const found = this.table.lookupPast(shard, incarnation, branch, grain, count, generation);
    assert.deepEqual(
      found,
      [...expected.values()].map((entry) => ({ ...entry, bytes: encodeGrain(entry.value) })),
    );
  }

  sweep(): void {
    const isLive: IsLive = ({ shard, incarnation }) => shard !== 8 || incarnation !== 1;
    this.ended.add("8 1");
    for (const kind of kinds) {
      for (const entry of this.model.table(kind, 8, 1)) {
        this.model.records.delete(Model.place(kind, 8, 1, entry));
      }
    }
    assert(this.table.sweep(isLive, 2) <= 2);
    this.keep();
    this.keep();
    for (let round = 0; round < 40; round += 1) this.table.sweep(isLive, 2);
    this.keep();
    const prefixes = kinds.map((_, index) => Buffer.from([2, index + 1, 0, 8, 0, 0, 0, 1]));
    for (const prefix of prefixes) {
      const end = Buffer.concat([prefix, Buffer.alloc(17, 0xff)]);
      assert.deepEqual(kvOf(this.store).range(prefix, end, 10), []);
    }
  }

  check(): void {
    const { model, table } = this;
    const states = [...model.states].map(([shard, state]) => ({ shard, state }));
    assert.deepEqual(
      table.states(),
      states.sort((a, b) => a.shard - b.shard),
    );
    for (const shard of [7, 8]) assert.deepEqual(table.getState(shard), model.states.get(shard));
    assert.deepEqual(table.getNote("a"), model.notes.get("a"));
  }
}

async function checkAgainstMap(generations: readonly number[]) {
  const step = stepUnder(fc.constantFrom(...generations));
  await fc.assert(
    fc.property(fc.array(step, { minLength: 20, maxLength: 120 }), (steps) => {
      const trial = new Trial();
      for (const step of steps) {
        trial.take(step);
        trial.check();
      }
      trial.take({ type: "reopen" });
      trial.check();
      for (const kind of kinds) {
        for (const shard of [7, 8] as const) {
          for (const incarnation of [1, 2 ** 32 - 1]) {
            trial.scan({ type: "scan", kind, shard, incarnation, limit: 3, between: null });
          }
        }
      }
    }),
    { numRuns: 300 },
  );
}

test("the table behaves like a plain map, whenever checkpoints happen", async () => {
  await checkAgainstMap([0, 1, 1, 1, 2, 2, 2 ** 32 - 1]);
});

test("without snapshot records, the table acts as a plain map", () => checkAgainstMap([0]));

test("one grain's snapshot records do not hide those of the next grain", () => {
  const table = new MapTable();
  table.attach(kvOf(new SimKvStore()));
  const grains = [0, 1, 2];
  for (const grain of grains) {
    for (const generation of [1, 2, 3, 4]) {
      table.put("base", 1, 1, { branch: 1, grain, generation }, record(generation));
    }
  }
  const found = table.lookupPast(1, 1, 1, 0, grains.length, 2);
  assert.deepEqual(
    found.map(({ grain, generation }) => [grain, generation]),
    grains.map((grain) => [grain, 2]),
  );
});

test("a change made during a checkpoint is written by the next checkpoint", () => {
  const store = new SimKvStore();
  const table = new MapTable();
  table.attach(kvOf(store));
  const key = { branch: 1, grain: 2, generation: 3 };
  table.put("base", 1, 1, key, record(1));
  const first = table.collect();
  table.put("base", 1, 1, key, record(2));
  kvOf(store).write([...first], { sync: true });
  table.collected();
  const stored = new MapTable();
  stored.attach(kvOf(store));
  assert.deepEqual(stored.get("base", 1, 1, key), record(1), "as it was when it was collected");
  assert.deepEqual(
    [...table.collect()].map(({ value }) => value),
    [encodeGrain(record(2))],
  );
  // The batch was not confirmed, so it is collected again.
  assert.equal([...table.collect()].length, 1);
  table.collected();
  assert.deepEqual([...table.collect()], []);
});

test("a record that is read ahead after its branch left the cache hides no change", () => {
  const at = (branch: number, grain: number) => ({ branch, grain, generation: 0 });
  // The branch's last cached record is evicted before the read-ahead, or by it.
  for (const [ahead, readsBetween] of [
    [at(1, 1), 5],
    [at(2, 99), 1],
  ] as const) {
    const table = new MapTable({ cacheEntriesMax: 4 });
    table.attach(kvOf(new SimKvStore()));
    let grain = 0;
    const readOthers = (count: number) => {
      for (let left = count; left > 0; left -= 1) table.get("base", 1, 1, at(2, grain++));
    };
    table.get("base", 1, 1, at(1, 0));
    readOthers(3);
    table.expect(1, 1, ahead);
    // Queries of cold records fill the cache, but read nothing ahead.
    table.runOver({ get: () => undefined, range: () => [], isComplete: true }, () =>
      readOthers(readsBetween),
    );
    table.get("base", 1, 1, at(1, 2));
    table.put("base", 1, 1, at(1, 3), record(1));
    readOthers(20);
    assert.deepEqual(table.get("base", 1, 1, at(1, 3)), record(1));
  }
});

test("map record keys match their golden bytes and sort by branch, grain and generation", () => {
  const table = new MapTable();
  table.attach(kvOf(new SimKvStore()));
  const key = { branch: 0x010203040506, grain: 0x0708090a0b0c, generation: 1 };
  table.put("overlay", 0x1122, 0x33445566, key, record(0));
  table.putState(0x1122, Buffer.from("s"));
  table.putNote("gc", Buffer.from("n"));
  assert.deepEqual(
    [...table.collect()].map(({ key }) => key.toString("hex")),
    ["0202112233445566010203040506" + "0708090a0b0c00000001", "02031122", "02046763"],
  );
});

test("a damaged record throws an error instead of reading as absent", () => {
  const store = new SimKvStore();
  const table = new MapTable();
  table.attach(kvOf(store));
  const key = { branch: 1, grain: 1, generation: 0 };
  table.put("base", 1, 1, key, record(1));
  const changes = [...table.collect()];
  for (const { value } of changes) value![0] = 9;
  kvOf(store).write(changes, { sync: true });
  const reopened = new MapTable();
  reopened.attach(kvOf(store));
  assert.throws(() => reopened.lookup(1, 1, 1, 0, 4), MapTableError);
  assert.throws(() => reopened.scan("base", 1, 1, null, 4), MapTableError);
  assert.throws(() => reopened.get("base", 1, 1, key), MapTableError);
});

function keep(table: MapTable, store: SimKvStore): void {
  kvOf(store).write([...table.collect()], { sync: true });
  table.collected();
}

test("a paged scan of unpersisted changes returns each record once, in order", () => {
  const table = new MapTable();
  table.attach(kvOf(new SimKvStore()));
  const grains = [...new Array(50).keys()].map((index) => (index * 37) % 50);
  for (const grain of grains) {
    table.put("base", 1, 1, { branch: 1, grain, generation: 1 }, record(grain));
  }
  const seen: number[] = [];
  let after: GrainKey | null = null;
  do {
    const page = table.scan("base", 1, 1, after, 2);
    for (const { grain } of page.entries) seen.push(grain);
    after = page.next;
  } while (after !== null);
  assert.deepEqual(
    seen,
    grains.sort((a, b) => a - b),
  );
});

test("a snapshot's record is found among thousands of versions of the same grain", () => {
  const store = new SimKvStore();
  const before = new MapTable();
  before.attach(kvOf(store));
  // Every fourth record has no extents, and must be skipped.
  for (let generation = 1; generation <= 3000; generation += 1) {
    for (const grain of [4, 5]) {
      before.put("base", 1, 1, { branch: 1, grain, generation }, record(generation));
    }
  }
  keep(before, store);
  const table = new MapTable();
  table.attach(kvOf(store));
  // Leave two changes unpersisted: a newer record for grain 4, and a removal for grain 5.
  table.put("base", 1, 1, { branch: 1, grain: 4, generation: 2501 }, record(5001));
  table.put("base", 1, 1, { branch: 1, grain: 5, generation: 2501 }, null);
  const found = (generation: number) =>
    table
      .lookupPast(1, 1, 1, 3, 4, generation)
      .map(({ grain, generation, value }) => [grain, generation, value.op]);
  assert.deepEqual(found(2500), [
    [4, 2501, 5001],
    [5, 2502, 2502],
  ]);
  assert.deepEqual(found(2998), [
    [4, 2998, 2998],
    [5, 2998, 2998],
  ]);
  assert.deepEqual(found(3000), []);
});

test("an evicted record can be changed again", () => {
  const store = new SimKvStore();
  const table = new MapTable({ cacheEntriesMax: 4 });
  table.attach(kvOf(store));
  for (let grain = 0; grain < 40; grain += 1) {
    table.put("base", 1, 1, { branch: 1, grain, generation: 1 }, record(grain));
  }
  const evictedKey = { branch: 2, grain: 0, generation: 1 };
  assert.equal(table.get("base", 1, 1, evictedKey), undefined);
  keep(table, store);
  table.put("base", 1, 1, evictedKey, record(41));
  assert.deepEqual(table.scan("base", 1, 1, { ...evictedKey, branch: 1, grain: 39 }, 5).entries, [
    { ...evictedKey, value: record(41), bytes: encodeGrain(record(41)) },
  ]);
});

test("an announced record whose branch has left the cache hides no later change", () => {
  const table = new MapTable({ cacheEntriesMax: 2, cacheBytesMax: 1 << 20 });
  table.attach(kvOf(new SimKvStore()));
  const at = (branch: number, grain: number) => ({ branch, grain, generation: 0 });
  table.get("base", 7, 1, at(1, 0));
  table.put("base", 7, 1, at(2, 0), record(1));
  for (let grain = 1; grain < 5; grain += 1) table.expect(7, 1, at(2, grain));
  table.expect(7, 1, at(1, 1));
  // The miss evicts branch 1's only record, and then loads its announced one.
  table.get("base", 7, 1, at(2, 9));
  table.put("base", 7, 1, at(1, 1), record(2));
  for (let grain = 10; grain < 20; grain += 1) table.get("base", 7, 1, at(2, grain));
  assert.deepEqual(table.get("base", 7, 1, at(1, 1)), record(2));
});

test("cold records among rewrites of a hot one keep no more memory than the cache may have", () => {
  const cacheBytesMax = 100_000;
  const table = new MapTable({ cacheBytesMax });
  const keyOf = (grain: number) => ({ branch: 1, grain, generation: 0 });
  const coldKeys = Array.from({ length: 200 }, (_, at) => keyOf(1 + at));
  for (const key of coldKeys) {
    table.put("base", 1, 1, key, record(3));
    for (let count = 0; count < 20; count += 1) table.put("base", 1, 1, keyOf(0), record(3));
  }
  table.collect();
  table.collected();
  const kept = new Set(coldKeys.map((key) => table.getRecord("base", 1, 1, key)!.buffer));
  assert.ok([...kept].reduce((sum, { byteLength }) => sum + byteLength, 0) <= cacheBytesMax);
});
