import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { Prng } from "../../platform/prng.ts";
import { Placement } from "./placement.ts";

function keys(count: number, seed: number): Buffer[] {
  const prng = new Prng(seed);
  return Array.from({ length: count }, () => prng.fill(Buffer.alloc(32)));
}

const weights = fc.array(fc.integer({ min: 1, max: 10 }), { minLength: 2, maxLength: 8 });

function bricksOf(list: number[], domain = (_index: number) => "") {
  return list.map((weight, index) => ({ number: index + 1, weight, domain: domain(index) }));
}

test("a brick is the first choice for a share of keys proportional to its weight", async () => {
  await fc.assert(
    fc.property(weights, fc.nat(), (list, seed) => {
      const placement = new Placement(bricksOf(list));
      const total = list.reduce((sum, weight) => sum + weight, 0);
      const counts = new Map<number, number>();
      const sample = keys(4000, seed);
      for (const key of sample) {
        const best = placement.order(key)[0]!;
        counts.set(best, (counts.get(best) ?? 0) + 1);
      }
      for (const [index, weight] of list.entries()) {
        const share = (counts.get(index + 1) ?? 0) / sample.length;
        const expected = weight / total;
        const deviation = Math.sqrt((expected * (1 - expected)) / sample.length);
        assert.ok(Math.abs(share - expected) < 6 * deviation, `${share} against ${expected}`);
      }
    }),
    { numRuns: 25 },
  );
});

test("fallback bricks sort after all others, whatever their failure domain", () => {
  const domains = ["a", "a", "b", "c", "c", "d"];
  const bricks = bricksOf([3, 1, 2, 5, 1, 4], (index) => domains[index]!);
  const all = new Placement(bricks.map((brick) => ({ ...brick, last: brick.number > 3 })));
  const first = new Placement(bricks.slice(0, 3));
  const last = new Placement(bricks.slice(3));
  for (const key of keys(200, 5)) {
    const order = all.order(key);
    assert.deepEqual(order.slice(0, 3), first.order(key));
    assert.deepEqual(order.slice(3), last.order(key));
  }
});

test("adding or removing a brick does not change the order of the others", async () => {
  await fc.assert(
    fc.property(weights, fc.nat(), fc.nat(), (list, seed, pick) => {
      const all = bricksOf(list);
      const gone = all[pick % all.length]!;
      const whole = new Placement(all);
      const less = new Placement(all.filter((brick) => brick !== gone));
      for (const key of keys(50, seed)) {
        const expected = whole.order(key).filter((number) => number !== gone.number);
        assert.deepEqual(less.order(key), expected);
      }
    }),
    { numRuns: 50 },
  );
});

test("a key's placement order lists each brick once, distinct failure domains first", async () => {
  await fc.assert(
    fc.property(weights, fc.integer({ min: 1, max: 4 }), fc.nat(), (list, domainCount, seed) => {
      const domainOf = (index: number) => `rack ${index % domainCount}`;
      const placement = new Placement(bricksOf(list, domainOf));
      const distinct = Math.min(domainCount, list.length);
      for (const key of keys(20, seed)) {
        const order = placement.order(key);
        assert.deepEqual(
          order.toSorted((a, b) => a - b),
          list.map((_, index) => index + 1),
        );
        const domains = new Set(order.slice(0, distinct).map((number) => domainOf(number - 1)));
        assert.equal(domains.size, distinct);
        assert.deepEqual(placement.order(key), order);
      }
    }),
    { numRuns: 50 },
  );
});

test("the first bricks of a key are those that its whole order begins with", () => {
  const prng = new Prng(7);
  for (const [round, key] of keys(400, 8).entries()) {
    const list = Array.from({ length: prng.between(1, 60) }, () => 2 ** prng.between(-8, 5));
    const bricks = bricksOf(list, (index) => (round % 4 === 0 ? `rack ${index % 3}` : "")).map(
      (brick) => ({ ...brick, last: round % 5 === 0 && prng.chance(0.5) }),
    );
    const placement = new Placement(bricks, prng.chance(0.3) ? prng.pick(bricks).number : null);
    const count = prng.between(0, 6);
    const found = placement.firstOfOrder(key, count);
    assert.deepEqual(found, placement.order(key).slice(0, count), `round ${round}`);
  }
});

test("two lost bricks of 300 rarely lose data, and then those of few volumes", () => {
  const bricks = bricksOf(Array(300).fill(1), (index) => `machine ${index >> 2}`);
  /** For each pair of bricks that has both copies of a chunk, the volumes that it would hit. */
  const hit = new Map<string, Set<number>>();
  for (const { number: gateway } of bricks) {
    const placement = new Placement(bricks, gateway);
    for (const key of keys(40, gateway)) {
      const written = placement.orderNear(key).slice(0, 2);
      assert.equal(written[0], gateway);
      const pair = `${written.sort((a, b) => a - b)}`;
      hit.set(pair, (hit.get(pair) ?? new Set()).add(gateway));
    }
  }
  // Without windows, these 12,000 chunks alone lie on 10,400 of the 44,850 pairs.
  assert.ok(hit.size <= 300 * 15, `${hit.size} pairs`);
  assert.ok([...hit.values()].every((volumes) => volumes.size === 1));
});

test("chunks that are placed by key, and then repaired, stay on neighbouring bricks", () => {
  const bricks = bricksOf(Array(300).fill(1));
  const all = new Placement(bricks);
  const without = new Placement(bricks.slice(1));
  const [partners, takers] = [new Set<number>(), new Set<number>()];
  for (const key of keys(6000, 1)) {
    const order = all.orderNear(key);
    assert.equal(new Set(order).size, 300);
    const holders = order.slice(0, 6);
    if (!holders.includes(1)) continue;
    for (const brick of holders) partners.add(brick);
    takers.add(without.orderNear(key, holders).find((brick) => !holders.includes(brick))!);
  }
  assert.ok(partners.size > 16 && partners.size <= 31, `${partners.size} partners`);
  assert.ok(takers.size > 16 && new Set([...partners, ...takers]).size <= 32, `${takers.size}`);
});
