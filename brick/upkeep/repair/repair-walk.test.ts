import assert from "node:assert/strict";
import { test } from "node:test";
import { noOwner } from "../../chunk/owner.ts";
import type { RepairTask } from "./repair-plan.ts";
import { RepairWalk, retryMs, stuckRetryMs } from "./repair-walk.ts";

function taskWith(living: number, targets = 1, from = 9): RepairTask {
  return {
    owner: noOwner,
    key: Buffer.alloc(32),
    grain: 0,
    chunkBytes: 4096,
    living,
    kept: [],
    sources: [1],
    targets: Array.from({ length: targets }, (_, at) => 2 + at),
    full: true,
    lost: true,
    from,
  };
}

/** Walks a shard with these tasks until it is repaired; returns the order of the repairs. */
function walkThrough(walk: RepairWalk, tasks: RepairTask[]): number[] {
  const order: number[] = [];
  const nowMs = 0;
  for (let walks = 0; walk.cleanGoal !== walk.goal; walks += 1) {
    assert.ok(walks < 20);
    assert.ok(walk.isDue(nowMs));
    walk.begin(0);
    for (const task of [...tasks]) {
      if (walk.livingMax === null) walk.noteShort(task);
      else if (task.living <= walk.livingMax) {
        order.push(task.living);
        tasks.splice(tasks.indexOf(task), 1);
        walk.noteRepaired(task, true);
      }
    }
    walk.finish(nowMs);
  }
  return order;
}

test("the chunks with the fewest copies left are repaired first", () => {
  const walk = new RepairWalk();
  walk.setGoal("a");
  const tasks = [2, 1, 3, 1, 2, 1].map((living) => taskWith(living));
  assert.deepEqual(walkThrough(walk, tasks), [1, 1, 1, 2, 2, 3]);
  assert.equal(walk.left, 0);
  assert.deepEqual(walk.leftBytes, new Map());
});

test("a scan counts the repair backlog, and completed repairs reduce it", () => {
  const walk = new RepairWalk();
  walk.setGoal("a");
  walk.begin(0);
  const tasks = [taskWith(1, 2), taskWith(2, 1, 8)];
  for (const task of tasks) walk.noteShort(task);
  walk.noteShort("stuck");
  assert.equal(walk.left, 0);
  walk.finish(0);
  assert.deepEqual([walk.left, walk.stuck], [3, 1]);
  assert.deepEqual(
    [...walk.leftBytes],
    [9, 8].map((brick, at) => [brick, (2 - at) * 4096]),
  );
  assert.equal(walk.rank, 1);
  walk.begin(0);
  walk.noteRepaired(tasks[0]!, true);
  assert.deepEqual([walk.left, walk.stuck], [2, 1]);
  assert.deepEqual([...walk.leftBytes], [[8, 4096]]);
});

test("a shard that needs no repair is not rescanned until the bricks change", () => {
  const walk = new RepairWalk();
  walk.setGoal("a");
  assert.ok(walk.isDue(0));
  walk.begin(0);
  walk.finish(0);
  assert.equal(walk.cleanGoal, "a");
  assert.ok(!walk.isDue(1e9));
  walk.setGoal("b");
  assert.ok(walk.isDue(0));
});

test("a goal that comes back needs a new scan", () => {
  const walk = new RepairWalk();
  walk.setGoal("draining");
  walkThrough(walk, []);
  walk.setGoal("cancelled");
  walk.begin(0);
  walk.setGoal("draining");
  assert.notEqual(walk.scannedGoal, walk.goal);
  assert.deepEqual(walkThrough(walk, [taskWith(1)]), [1]);
});

test("an under-replicated write during a scan triggers another scan", () => {
  const walk = new RepairWalk();
  walk.setGoal("a");
  walk.begin(0);
  walk.noteCommittedShort(0);
  assert.equal(walk.left, 1);
  walk.finish(0);
  assert.notEqual(walk.cleanGoal, "a");
  assert.ok(!walk.isDue(retryMs - 1) && walk.isDue(retryMs));
  walk.begin(0);
  assert.equal(walk.left, 0);
  walk.finish(retryMs);
  assert.equal(walk.cleanGoal, "a");
  walk.noteCommittedShort(0);
  assert.ok(walk.isDue(retryMs + stuckRetryMs));
});

test("a failed repair is retried soon, and one that cannot be attempted yet much later", () => {
  const walk = new RepairWalk();
  walk.setGoal("a");
  walk.begin(0);
  walk.noteShort(taskWith(1));
  walk.finish(0);
  assert.ok(walk.isDue(0));
  walk.begin(0);
  walk.noteRepaired(taskWith(1), false);
  walk.finish(0);
  assert.ok(!walk.isDue(retryMs - 1) && walk.isDue(retryMs));
  walk.begin(0);
  walk.noteShort("stuck");
  walk.finish(0);
  assert.ok(!walk.isDue(stuckRetryMs - 1) && walk.isDue(stuckRetryMs));
});

test("stuck and deferred work backs off, until something changes", () => {
  const findings = [
    (walk: RepairWalk) => walk.noteShort("stuck"),
    (walk: RepairWalk) => walk.noteDeferred({ blockedBytes: 4096 }, 1),
  ];
  for (const find of findings) {
    const walk = new RepairWalk();
    for (let scan = 0; scan < 20; scan += 1) {
      walk.begin(0);
      find(walk);
      walk.finish(0);
      walk.noteChanges(0);
    }
    assert.ok(!walk.isDue(3_599_999) && walk.isDue(3_600_000));
    walk.noteChanges(1);
    assert.ok(!walk.isDue(stuckRetryMs - 1) && walk.isDue(stuckRetryMs));
  }
});

test("a shard that waits for the coder is scanned again soon after a change", () => {
  const walk = new RepairWalk();
  walk.setGoal("a");
  for (let scans = 0; scans < 2; scans += 1) {
    walk.begin(0);
    walk.noteDeferred({ blockedBytes: 0 }, 1);
    walk.finish(0);
  }
  assert(!walk.isDue(retryMs));
  walk.noteChanges(1);
  assert(walk.isDue(retryMs));
});

test("shards with deferred tasks take turns with each other and with stuck ones", () => {
  const ranks = [true, false, true].map((isDeferred, atMs) => {
    const walk = new RepairWalk();
    walk.begin(0);
    if (isDeferred) walk.noteDeferred({ blockedBytes: 4096 }, 1);
    else walk.noteShort("stuck");
    walk.finish(atMs);
    return walk.rank;
  });
  assert.ok(ranks[0]! < ranks[1]! && ranks[1]! < ranks[2]!);
});

test("the rescans of stuck shards take turns after all repairs, until the view changes", () => {
  const scanned = (found: RepairTask | "stuck", atMs: number) => {
    const walk = new RepairWalk();
    walk.begin(0);
    walk.noteShort(found);
    walk.finish(atMs);
    walk.noteCommittedShort(atMs);
    return walk;
  };
  const [first, second] = [scanned("stuck", 1), scanned("stuck", 2)];
  const repairing = scanned(taskWith(3), 3);
  assert.ok(repairing.rank < first.rank && first.rank < second.rank);
  second.noteView(7);
  assert.ok(second.rank < repairing.rank);
});
