import assert from "node:assert/strict";
import { test } from "node:test";
import { begin } from "../../../test/testing/map/map-cluster-writes.ts";
import { walkOn } from "../../../test/testing/map/walk-on.ts";
import { pauseFor } from "../../platform/pause.ts";
import { Workers } from "../../platform/workers.ts";
import { pageRecordsDefault, runTasks, type WalkJob } from "./map-walk.ts";
import { ShardWalk } from "./shard-walk.ts";

/** The records that `begin` writes. */
const recordCount = 20;

async function scene() {
  const { cluster } = await begin(1);
  const node = cluster.nodes.get(1)!;
  const workers = new Workers(node.platform);
  const walk = walkOn(node, workers);
  const report = () => workers.reports().find(({ name }) => name === "job")!;
  /** Adds a job, and returns the grains that it has seen. */
  const add = ({ visit = () => true, ...job }: Partial<WalkJob<ShardWalk>> = {}) => {
    const seen: number[] = [];
    walk.add("job", {
      pageRecords: 3,
      newWalk: () => new ShardWalk(),
      goalOf: () => "",
      ...job,
      visit: (page) => {
        seen.push(...page.entries.map(({ grain }) => grain));
        return visit(page);
      },
    });
    return seen;
  };
  return { cluster, walk, add, report, run: () => cluster.world.runFor(2000) };
}

test("jobs that want the same records share one reading", async () => {
  const { walk, add, run } = await scene();
  const seen = [add(), add(), add()];
  await run();
  for (const grains of seen) assert.equal(new Set(grains).size, recordCount);
  assert.equal(walk.recordCount, recordCount);
});

test("a job that names the default page size shares pages with one that names none", async () => {
  const { walk, add, run } = await scene();
  add({ pageRecords: pageRecordsDefault });
  walk.add("job", { newWalk: () => new ShardWalk(), goalOf: () => "", visit: () => true });
  await run();
  assert.equal(walk.recordCount, recordCount);
});

test("a job that waits for ever holds up no other", async () => {
  const { add, run } = await scene();
  const [stuck, other] = [add({ visit: () => new Promise(() => {}) }), add()];
  await run();
  assert.deepEqual([stuck.length, other.length], [3, recordCount]);
});

test("a pass continues after a wait, and starts over when its goal changes", async () => {
  const { add, run } = await scene();
  let [goal, seenMax] = ["a", 6];
  const seen: number[] = add({ goalOf: () => goal, mayRun: () => seen.length < seenMax });
  await run();
  seenMax = 9;
  await run();
  assert.equal(new Set(seen).size, 9);
  [goal, seenMax] = ["b", 100];
  await run();
  assert.equal(seen.length, 9 + recordCount);
});

test("pages overlap two at a time, and the walk returns to one whose work was cut short", async () => {
  const { cluster, add, run } = await scene();
  const { clock } = cluster.nodes.get(1)!.platform;
  const walk = new ShardWalk();
  const done = new Set<number>();
  let [pageCount, workingCount, workingMax] = [0, 0, 0];
  const work = async (grains: number[], isCutShort: boolean) => {
    workingMax = Math.max(workingMax, ++workingCount);
    await pauseFor(clock, 50);
    workingCount -= 1;
    assert.ok(walk.isRunning);
    for (const grain of isCutShort ? [] : grains) done.add(grain);
    return !isCutShort;
  };
  add({
    newWalk: () => walk,
    visit: ({ entries, overlap }) => {
      const grains = entries.map(({ grain }) => grain);
      return overlap(work(grains, [1, 5].includes(++pageCount)));
    },
  });
  await run();
  assert.deepEqual([done.size, workingMax, walk.isOver], [recordCount, 2, true]);
});

test("a page ends early once its job has read many more records, and none is left out", async () => {
  const { add, run } = await scene();
  const pages: number[][] = [];
  add({
    pageRecords: recordCount,
    visit: ({ replica: { table, metadata }, entriesWithinBudget }) => {
      const readMuch = ({ grain }: { grain: number }) => {
        // About 400 KB.
        for (let count = 0; count < 250; count += 1)
          table.scan("base", 0, metadata.incarnation, null, recordCount);
        return grain;
      };
      pages.push(Array.from(entriesWithinBudget(), readMuch));
      return true;
    },
  });
  await run();
  assert.deepEqual(pages[0], [0, 1, 2]);
  assert.deepEqual(pages.flat(), [...new Array(recordCount).keys()]);
});

test("a page that a job has not finished is read again", async () => {
  const { add, run } = await scene();
  const seen: number[] = add({ visit: () => seen.length !== 6 });
  await run();
  assert.deepEqual([seen.slice(6, 9), seen.length], [seen.slice(3, 6), recordCount + 3]);
});

test("a job stays failing after its good pages, until the failed work is done or obsolete", async () => {
  const { cluster, add, report, run } = await scene();
  const failing = { goal: "" as string | null, fails: true, repeats: true };
  let job = failing;
  add({
    goalOf: () => job.goal,
    visit: ({ walk, noteError }) => {
      if (job.fails && walk.after === null) noteError("no");
      if (job.repeats) walk.repeatBy(cluster.nodes.get(1)!.platform.clock.nowMs() + 1000);
      return true;
    },
  });
  for (const change of [{ fails: false }, { goal: null }, { repeats: false }]) {
    job = failing;
    await run();
    assert.equal(report().state, "failing");
    job = { ...failing, ...change };
    await run();
    assert.notEqual(report().state, "failing", JSON.stringify(change));
  }
});

test("each task of a long page counts as progress", async () => {
  const { cluster, add, report, run } = await scene();
  const work = (ms: number) => pauseFor(cluster.nodes.get(1)!.platform.clock, ms);
  add({ visit: (page) => runTasks(page, [1400, 60_000], 1, work) });
  await run();
  assert.equal(report().progressAgeSeconds, 0);
});

test("a walk outlasts a new view, unless this brick has not led the view before", async () => {
  const { cluster, add, run } = await scene();
  const seen = add();
  await run();
  cluster.view({ primary: 1, members: [1, 2] });
  await run();
  assert.equal(seen.length, recordCount);
  cluster.shard = { ...cluster.shard, view: cluster.shard.view + 1 };
  cluster.view({ primary: 1, members: [1, 2] });
  await run();
  assert.equal(seen.length, 2 * recordCount);
});
