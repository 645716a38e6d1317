import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { withLayout } from "../../../control/state/testing/machine-layout.ts";
import { decodeChunkMark, encodeChunkMark } from "../../chunk/mark-messages.ts";
import type { OwnedKey } from "../../chunk/owner.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { type Correction, MarkPage } from "./mark-page.ts";

/** A cluster of bricks 1 to `count`. Those in `away` have been down during this GC epoch. */
function stateOf(count: number, away: readonly number[] = []): ClusterState {
  const numbers = Array.from({ length: count }, (_, at) => at + 1);
  const usual = {
    status: "up",
    reachable: true,
    boot: 1,
    absences: 0,
    domain: "",
    capacityBytes: 64,
    usedBytes: 0,
  };
  const brick = (number: number) => ({ number, ...usual });
  const steady = { boot: 1, absences: 0, since: 1 };
  return {
    bricks: Object.fromEntries(numbers.map((number) => [number, brick(number)])),
    gc: {
      marked: 1,
      begunMs: 0,
      steady: Object.fromEntries(
        numbers
          .filter((brickNumber) => !away.includes(brickNumber))
          .map((number) => [number, steady]),
      ),
    },
  } as unknown as ClusterState;
}

const key = (seed: number) => Buffer.alloc(32, seed);
const owned = (seed: number) => ({ key: key(seed), owner: 100 + seed });

/** The keys to send to each brick, as text. */
function shown(questions: Map<number, (Buffer | OwnedKey)[]>): string[] {
  return [...questions].map(
    ([brick, keys]) =>
      `${brick}: ${keys.map((chunk) => ("key" in chunk ? chunk.key : chunk)[0]).join(" ")}`,
  );
}

test("GC asks each listed brick once per chunk, and no others if all have their copy", () => {
  const page = new MarkPage();
  page.add({ ...owned(7), holders: [1, 2] }, 2);
  page.add({ ...owned(7), holders: [1, 3] }, 3);
  page.add({ ...owned(8), holders: [2, 3] }, 2);
  const state = stateOf(4);
  const questions = page.byHolder(state);
  assert.deepEqual(shown(questions).sort(), ["1: 7", "2: 7 8", "3: 7 8"]);
  for (const [brick, keys] of questions) {
    page.noteAnswer(
      brick,
      keys,
      keys.map(() => true),
    );
  }
  assert.deepEqual(shown(page.byOtherBrick(state)), []);
  assert.deepEqual(page.corrections(state), []);
});

test("if GC finds too few copies, it asks all other bricks and corrects the map", () => {
  const page = new MarkPage();
  page.add({ ...owned(7), holders: [1, 2] }, 2);
  const state = stateOf(4);
  page.byHolder(state);
  page.noteAnswer(1, [owned(7)], [true]);
  page.noteAnswer(2, [owned(7)], [false]);
  assert.deepEqual(shown(page.byOtherBrick(state)), ["3: 7", "4: 7"]);
  page.noteAnswer(3, [owned(7)], [false]);
  page.noteAnswer(4, [owned(7)], [true]);
  assert.deepEqual(page.corrections(state), [{ ...owned(7), holders: [1, 4], surplus: 0 }]);
});

test("GC does not ask a brick that is down, and the map still lists its copy", () => {
  const page = new MarkPage();
  page.add({ ...owned(7), holders: [1, 2] }, 2);
  const state = stateOf(3, [2]);
  assert.deepEqual(shown(page.byHolder(state)), ["1: 7"]);
  page.noteAnswer(1, [owned(7)], [true]);
  assert.deepEqual(shown(page.byOtherBrick(state)), ["3: 7"]);
  page.noteAnswer(3, [owned(7)], [true]);
  assert.deepEqual(page.corrections(state), [{ ...owned(7), holders: [1, 3, 2], surplus: 0 }]);
});

test("GC leaves a chunk's locations in the map alone while it has found too few copies", () => {
  const page = new MarkPage();
  page.add({ ...owned(7), holders: [1, 2] }, 2);
  // Brick 3 has just returned, and may have the chunk.
  const state = stateOf(3, [3]);
  page.byHolder(state);
  page.noteAnswer(1, [owned(7)], [true]);
  page.noteAnswer(2, [owned(7)], [false]);
  assert.deepEqual(shown(page.byOtherBrick(state)), []);
  assert.deepEqual(page.corrections(state), []);
});

test("a pinned copy is never dropped as surplus, even while its brick is down", () => {
  for (const away of [[], [4]]) {
    for (let seed = 1; seed <= 20; seed += 1) {
      const page = new MarkPage();
      page.add({ ...owned(seed), holders: [1, 2, 3, 4] }, 2, [4]);
      const state = stateOf(4, away);
      allHave(page, state);
      const [{ holders, surplus }] = page.corrections(state) as [Correction];
      assert.ok(holders.includes(4), `${holders}`);
      const present = holders.filter((brick) => !away.includes(brick));
      assert.equal(
        present.length,
        2,
        "there are as many copies as before without the pinned brick",
      );
      assert.equal(surplus, 4 - away.length - 2);
    }
  }
  const page = new MarkPage();
  page.add({ ...owned(7), holders: [1, 2, 3] }, 2, [1, 2, 3]);
  allHave(page, stateOf(3));
  assert.deepEqual(page.corrections(stateOf(3)), [], "each of them is a pinned brick");
});

/** Answers all of the page's requests as if every brick had every chunk. */
function allHave(page: MarkPage, state: ClusterState): void {
  for (const round of ["byHolder", "byOtherBrick"] as const) {
    for (const [brick, keys] of page[round](state)) {
      page.noteAnswer(
        brick,
        keys,
        keys.map(() => true),
      );
    }
  }
}

test("the map keeps only the wanted number of locations for an over-replicated chunk", () => {
  const page = new MarkPage();
  page.add({ ...owned(7), holders: [1, 2, 3, 4] }, 2);
  page.add({ ...owned(8), holders: [1, 2] }, 2);
  const state = stateOf(4);
  allHave(page, state);
  const [correction, ...others] = page.corrections(state);
  assert.equal(others.length, 0);
  assert.deepEqual(correction!.key, key(7));
  assert.equal(correction!.holders.length, 2);
  assert.equal(correction!.surplus, 2);
});

test("only copies that bricks confirm, not those the map lists, can make a surplus", () => {
  const named = [1, 2, 3];
  const lacking = new MarkPage();
  lacking.add({ ...owned(7), holders: named }, 2);
  const state = stateOf(3);
  lacking.byHolder(state);
  for (const brick of named) lacking.noteAnswer(brick, [owned(7)], [brick !== 2]);
  assert.deepEqual(lacking.corrections(state), [{ ...owned(7), holders: [1, 3], surplus: 0 }]);
  for (const away of [stateOf(3, [3]), stateOf(3)]) {
    const page = new MarkPage();
    page.add({ ...owned(7), holders: named }, 2);
    const bricks = { ...away.bricks, 3: { ...away.bricks[3]!, status: "draining" as const } };
    const leaving = { ...away, bricks };
    allHave(page, leaving);
    assert.deepEqual(page.corrections(leaving), []);
  }
});

test("the copies kept after dropping surplus ones are spread over failure domains", () => {
  const plain = stateOf(4);
  const domains = ["", "a", "a", "a", "b"];
  const bricks = Object.values(plain.bricks).map((brick) => {
    return [brick.number, { ...brick, domain: domains[brick.number]! }];
  });
  const state = { ...plain, bricks: Object.fromEntries(bricks) };
  for (let seed = 1; seed < 50; seed += 1) {
    const page = new MarkPage();
    page.add({ ...owned(seed), holders: [1, 2, 3, 4] }, 2);
    allHave(page, state);
    assert.ok(page.corrections(state)[0]!.holders.includes(4));
  }
});

test("the map keeps a chunk's recorded locations even if no brick has the chunk", () => {
  const page = new MarkPage();
  page.add({ ...owned(7), holders: [1] }, 1);
  const state = stateOf(2);
  page.byHolder(state);
  page.noteAnswer(1, [owned(7)], [false]);
  page.byOtherBrick(state);
  page.noteAnswer(2, [owned(7)], [false]);
  assert.deepEqual(page.corrections(state), []);
});

test("GC mark messages round-trip, and random bytes do not crash the decoder", async () => {
  const chunks = [1, 2, 3].map(owned);
  const marks = { gcEpoch: 2 ** 32 - 1, source: "walk", chunks } as const;
  const body = Buffer.concat(encodeChunkMark(marks));
  assert.deepEqual(decodeChunkMark(body), marks);
  assert.equal(body.subarray(0, 8).toString("hex"), "01010003ffffffff");
  assert.equal(decodeChunkMark(body.subarray(1)), null);
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
      decodeChunkMark(Buffer.from(bytes));
    }),
  );
});

/** The chunk's corrected list of bricks, if every listed brick that is up has its copy. */
function namedAfter(state: ClusterState, holders: number[], pins: number[] = []) {
  const page = new MarkPage();
  page.add({ ...owned(7), holders: holders }, 2, pins);
  for (const brick of page.byHolder(state).keys()) page.noteAnswer(brick, [owned(7)], [true]);
  return page.corrections(state)[0]?.holders ?? holders;
}

test("a chunk's only copy on a second machine is never dropped as surplus", () => {
  assert.ok(namedAfter(withLayout(stateOf(4, [4]), "aaab"), [1, 2, 3, 4]).includes(4));
  assert.deepEqual(namedAfter(withLayout(stateOf(3), "aab"), [1, 2, 3], [1, 2]), [1, 2, 3]);
  const state = withLayout(stateOf(5), "aaabc");
  const bricks = { ...state.bricks, 4: { ...state.bricks[4]!, status: "draining" as const } };
  assert.ok(namedAfter({ ...state, bricks }, [1, 2, 3, 4]).includes(4));
});

test("a copy that is found on a draining brick is listed only if the chunk needs it", () => {
  const listedAfter = (layout: string, having: number[]) => {
    const plain = withLayout(stateOf(5), layout);
    const bricks = { ...plain.bricks, 1: { ...plain.bricks[1]!, status: "draining" as const } };
    const page = new MarkPage();
    page.add({ ...owned(7), holders: [2, 3] }, 3);
    for (const brick of [2, 3, 1, 4]) page.noteAnswer(brick, [owned(7)], [having.includes(brick)]);
    return page.corrections({ ...plain, bricks })[0]?.holders.toSorted();
  };
  assert.deepEqual(listedAfter("abcde", [1, 2, 3, 4]), [2, 3, 4]);
  assert.deepEqual(listedAfter("abcde", [1, 2, 3]), [1, 2, 3]);
  assert.deepEqual(listedAfter("abbbc", [1, 2, 3, 4]), [1, 2, 3, 4]);
});

test("a correction never names more bricks than a record can hold", () => {
  const state = withLayout(stateOf(10), "aaaaaaaabb");
  const pins = [1, 2, 3, 4, 5, 6, 7, 8];
  const page = new MarkPage();
  page.add({ ...owned(7), holders: pins }, 2, pins);
  page.add({ ...owned(7), holders: [9, 10] }, 2);
  allHave(page, state);
  assert.deepEqual(page.corrections(state), []);
});

test("a full brick that lacks a chunk is dropped from its locations, so that repair runs", () => {
  const page = new MarkPage();
  page.add({ ...owned(7), holders: [1, 2] }, 2);
  const spacious = stateOf(3);
  const state = {
    ...spacious,
    bricks: { ...spacious.bricks, 2: { ...spacious.bricks[2]!, full: true } },
  };
  for (const brick of [1, 2, 3]) page.noteAnswer(brick, [owned(7)], [brick === 1]);
  assert.deepEqual([page.corrections(spacious), shown(page.shortfalls(spacious))], [[], ["2: 7"]]);
  assert.deepEqual(page.corrections(state), [{ ...owned(7), holders: [1], surplus: 0 }]);
  assert.deepEqual(shown(page.shortfalls(state)), []);
});

test("a fragment is never surplus, and only a full holder that lacks it is replaced", () => {
  const state = stateOf(3);
  const marked = (hasOnSecond: boolean) => {
    // Two records need the same fragment on different bricks.
    const page = new MarkPage();
    for (const brick of [1, 2]) page.add({ ...owned(1), holders: [brick], isFragment: true }, 1);
    page.noteAnswer(1, [owned(1)], [true]);
    page.noteAnswer(2, [owned(1)], [hasOnSecond]);
    return page;
  };
  assert.deepEqual(marked(true).corrections(state), []);
  assert.deepEqual(marked(false).corrections(state), []);
  assert.deepEqual(shown(marked(false).shortfalls(state)), ["2: 1"]);
  const full = { ...state, bricks: { ...state.bricks, 2: { ...state.bricks[2]!, full: true } } };
  const moved = { ...owned(1), holders: [1], surplus: 0, lacking: [2] };
  assert.deepEqual(marked(false).corrections(full), [moved]);
  assert.deepEqual(shown(marked(false).shortfalls(full)), []);
});

test("the holders of one owner are not given to another without a claim", () => {
  const page = new MarkPage();
  page.add({ ...owned(7), holders: [1, 2] }, 2);
  page.add({ key: key(7), owner: 8, holders: [2, 3] }, 2);
  allHave(page, stateOf(3));
  assert.deepEqual(page.corrections(stateOf(3)), []);
});
