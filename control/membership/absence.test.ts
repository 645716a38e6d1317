import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrickRecord } from "../../brick/cluster/cluster-state.ts";
import { domainsOf } from "../../brick/cluster/placement/failure-domain.ts";
import { leavingForSpace } from "../../brick/cluster/placement/full-bricks.ts";
import { isDegraded } from "../../brick/upkeep/rewrite/compaction-plan.ts";
import { withLayout } from "../state/testing/machine-layout.ts";
import { TestCluster } from "../state/testing/test-cluster.ts";
import { absenceCommand } from "./absence.ts";
import { defaultTiming } from "./membership.ts";

const minuteMs = 60_000;
const dayMs = 24 * 60 * minuteMs;

const waits: [string, Partial<BrickRecord>, number, number][] = [
  ["a failed disk", { hasFailedDisk: true }, 0, 0],
  ["silence", {}, 30 * minuteMs, 120 * minuteMs],
  ["a hung disk", { impairment: "hung" }, 30 * minuteMs, 120 * minuteMs],
  ["a planned stop", { isStopping: true }, dayMs, 120 * minuteMs],
];

for (const [cause, condition, defaultMs, setMs] of waits) {
  test(`after ${cause}, the rebuild begins at its time, by default and with --lost-after`, () => {
    const cluster = new TestCluster(3);
    cluster.down(3);
    const brick = { ...cluster.state.bricks[3]!, ...condition };
    const dueAfter = (ms: number) =>
      absenceCommand(cluster.state, brick, defaultTiming, brick.downSinceMs + ms)?.type;
    assert.deepEqual([dueAfter(defaultMs - 1), dueAfter(defaultMs)], [undefined, "beginRebuild"]);
    cluster.ok({ type: "setSettings", lostAfterSeconds: 7200 });
    assert.deepEqual([dueAfter(setMs - 1), dueAfter(setMs)], [undefined, "beginRebuild"]);
    cluster.ok({ type: "setSettings", lostAfterSeconds: null });
    assert.deepEqual(cluster.state.settings, {});
  });
}

test("at feature level 1, a silent brick is declared lost after a day, as older builds expect", () => {
  const cluster = new TestCluster(3);
  cluster.down(3);
  const state = { ...cluster.state, level: 1 };
  const brick = state.bricks[3]!;
  const dueAfter = (ms: number) =>
    absenceCommand(state, brick, defaultTiming, brick.downSinceMs + ms)?.type;
  assert.deepEqual([dueAfter(dayMs - 1), dueAfter(dayMs)], [undefined, "brickFailed"]);
});

test("no timer begins a rebuild that could only copy inside one other machine", () => {
  const cases: [string, number[], Partial<BrickRecord>, boolean][] = [
    ["aabb", [1, 2], {}, false],
    ["abb", [1], {}, false],
    ["abb", [1, 2], {}, false],
    ["abb", [1, 2, 3], {}, false],
    ["abb", [1], { hasFailedDisk: true }, true],
    ["aabb", [1], {}, true],
    ["aabbc", [1, 2], {}, true],
    ["aaa", [1], {}, true],
  ];
  for (const [layout, down, condition, begins] of cases) {
    const cluster = new TestCluster(layout.length);
    for (const number of down) cluster.down(number);
    const laid = withLayout(cluster.state, layout);
    const brick = { ...laid.bricks[1]!, ...condition };
    const state = { ...laid, bricks: { ...laid.bricks, 1: brick } };
    const command = absenceCommand(state, brick, defaultTiming, brick.downSinceMs + dayMs);
    assert.equal(command !== null, begins, `${layout} without ${down}`);
  }
});

test("a rebuild does not let compaction replace a copy on the absent brick by none", () => {
  const cluster = new TestCluster(2);
  cluster.down(2);
  cluster.ok({ type: "beginRebuild", number: 2 });
  const [wanted, now] = [2, 1].map((copies) => ({ copies, pins: [] }));
  assert.ok(isDegraded(cluster.state, { holders: [1, 2] }, wanted!, now!));
});

function timeOut(cluster: TestCluster, number: number): void {
  cluster.down(number);
  for (const type of ["beginRebuild", "dataMoved", "brickFailed"] as const) {
    cluster.ok({ type, number });
  }
}

test("once one of three bricks has timed out, writes still do not go on with one copy", () => {
  const cluster = new TestCluster(3);
  timeOut(cluster, 3);
  assert.deepEqual([...leavingForSpace(cluster.state, [2])], []);
  cluster.ok({ type: "removeBrick", number: 3, drained: true, force: true });
  assert.deepEqual([...leavingForSpace(cluster.state, [2])], [2]);
});

test("once one of three racks has timed out, writes still need both of the others", () => {
  const cluster = new TestCluster(4);
  timeOut(cluster, 4);
  const racked = Object.values(cluster.state.bricks).map((brick) => [
    brick.number,
    { ...brick, domain: "aabc"[brick.number - 1] },
  ]);
  assert.ok(domainsOf({ ...cluster.state, bricks: Object.fromEntries(racked) }).strictOf);
});
