import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { newBrick } from "../../../control/state/bricks/brick-commands.ts";
import { emptyClusterState } from "../../../control/state/cluster-machine.ts";
import { withLayout } from "../../../control/state/testing/machine-layout.ts";
import { uuid } from "../../../control/state/testing/test-cluster.ts";
import { noOwner } from "../../chunk/owner.ts";
import type { BrickRecord, BrickStatus, ClusterState } from "../../cluster/cluster-state.ts";
import { type Extent, zeroKey } from "../../map/table/grain.ts";
import { Prng } from "../../platform/prng.ts";
import { type BrickNumber, GiB } from "../../sizes.ts";
import { planRedundancy } from "./raise-plan.ts";
import { planRepairs, type RepairTask, repairCause, spreadCause } from "./repair-plan.ts";

const addresses = { peerAddress: "", portalAddress: "", apiAddress: "" };

type Facts = Partial<BrickRecord> & { status: BrickStatus };

/** A state with these bricks, numbered from 1. */
function stateOf(...bricks: (BrickStatus | Facts)[]): ClusterState {
  const records: Record<string, BrickRecord> = {};
  for (const [index, given] of bricks.entries()) {
    const facts = typeof given === "string" ? { status: given } : given;
    const number = index + 1;
    records[number] = {
      ...newBrick(number, { ...addresses, uuid: uuid(number), domain: "", capacityBytes: GiB }),
      reachable: facts.status === "up" || facts.status === "draining",
      boot: 1,
      ...facts,
    };
  }
  return {
    ...emptyClusterState,
    version: 1,
    bricks: records,
    brickNumberNext: bricks.length + 1,
  };
}

function extentAt(holders: readonly BrickNumber[], seed = 1): Extent {
  const key = new Prng(seed).fill(Buffer.alloc(32));
  return {
    firstSector: 0,
    sectorCount: 8,
    chunkSector: 0,
    chunkSectors: 8,
    key,
    owner: noOwner,
    holders,
  };
}

function plan(state: ClusterState, holders: readonly BrickNumber[], copies = 2, seed = 1) {
  return planRepairs(state, { copies, pins: [] }, 7, [extentAt(holders, seed)])[0] ?? null;
}

function taskOf(state: ClusterState, holders: readonly BrickNumber[], copies = 2): RepairTask {
  const task = plan(state, holders, copies);
  assert.ok(task !== null && task !== "stuck");
  return task;
}

test("an extent with all its copies needs no repair", () => {
  const state = stateOf("up", "up", "up");
  assert.equal(plan(state, [1, 2]), null);
  assert.equal(plan(state, [1, 2, 3]), null);
});

test("copies on a brick that is down or joining are not repaired", () => {
  assert.equal(plan(stateOf("up", "down", "up"), [1, 2]), null);
  assert.equal(plan(stateOf("up", "joining", "up"), [1, 2]), null);
});

test("copies on a brick that failed, was removed or is unknown are lost", () => {
  for (const status of ["failed", "removed"] as const) {
    const task = plan(stateOf("up", status, "up"), [1, 2]);
    assert.deepEqual(task, {
      key: extentAt([]).key,
      owner: noOwner,
      grain: 7,
      chunkBytes: 4096,
      living: 1,
      kept: [1],
      sources: [1],
      targets: [3],
      full: true,
      lost: true,
      from: 2,
    });
  }
  assert.deepEqual(taskOf(stateOf("up", "up"), [1, 9]).targets, [2]);
});

test("copies on a draining brick are replaced, but not counted as lost", () => {
  const task = taskOf(stateOf("up", "draining", "up"), [2, 1]);
  assert.deepEqual(task.kept, [1]);
  assert.deepEqual(new Set(task.sources), new Set([1, 2]));
  assert.deepEqual(task.targets, [3]);
  assert.equal(task.lost, false);
  assert.equal(task.from, 2);
});

test("an unreachable draining brick is not used as a source", () => {
  const state = stateOf("up", { status: "draining", reachable: false }, "up");
  assert.deepEqual(taskOf(state, [2, 1]).sources, [1]);
  assert.equal(plan(state, [2]), "stuck");
});

test("a new copy goes to a failure domain without one, if there is any", () => {
  const inDomain = (domain: string, status: BrickStatus = "up") => ({ status, domain });
  const state = stateOf(inDomain("a"), inDomain("b", "failed"), inDomain("a"), inDomain("b"));
  const alone = stateOf(inDomain("a"), inDomain("b", "failed"), inDomain("a"));
  for (let seed = 0; seed < 50; seed += 1) {
    const task = plan(state, [1, 2], 2, seed);
    assert.ok(task !== null && task !== "stuck");
    assert.deepEqual(task.targets, [4]);
    const least = plan(alone, [1, 2], 2, seed);
    assert.ok(least !== null && least !== "stuck");
    assert.deepEqual(least.targets, [3]);
  }
});

test("a repair is reported as stuck if no brick can supply or accept a copy", () => {
  assert.equal(plan(stateOf("down", "failed", "up"), [1, 2]), "stuck");
  assert.equal(plan(stateOf("up", "failed", "down"), [1, 2]), "stuck");
  assert.equal(plan(stateOf("up", "failed", { status: "up", full: true }), [1, 2]), "stuck");
});

test("a copy that was never made counts as lost, and is repaired as far as bricks allow", () => {
  assert.equal(taskOf(stateOf("up", "up"), [1]).lost, true);
  const task = taskOf(stateOf("draining", "draining", "up"), [1, 2]);
  assert.deepEqual(task.targets, [3]);
  assert.equal(task.full, false);
});

test("repair targets are eligible, distinct, and no more than the missing copies", async () => {
  const brick = fc.record({
    status: fc.constantFrom<BrickStatus[]>(
      "up",
      "up",
      "up",
      "joining",
      "down",
      "draining",
      "failed",
      "removed",
    ),
    full: fc.boolean(),
  });
  const cluster = fc.array(brick, { minLength: 1, maxLength: 8 });
  const holders = fc.uniqueArray(fc.integer({ min: 1, max: 9 }), { maxLength: 6 });
  await fc.assert(
    fc.property(
      cluster,
      holders,
      fc.integer({ min: 1, max: 4 }),
      fc.nat(),
      (bricks, held, copies, seed) => {
        const state = stateOf(...bricks);
        const task = plan(state, held, copies, seed);
        const statusOf = (number: BrickNumber) => state.bricks[number]?.status ?? "removed";
        const staying = held.filter((holder) =>
          ["up", "down", "joining"].includes(statusOf(holder)),
        );
        const open = Object.values(state.bricks)
          .filter(({ number, status, full }) => status === "up" && !full && !held.includes(number))
          .map(({ number }) => number);
        const askable = held.filter((holder) => ["up", "draining"].includes(statusOf(holder)));
        const possible = Math.min(copies - staying.length, open.length);
        if (copies <= staying.length) {
          assert.equal(task, null);
          return;
        }
        if (possible === 0 || askable.length === 0) {
          assert.equal(task, "stuck");
          return;
        }
        assert.ok(task !== null && task !== "stuck");
        assert.deepEqual(task.kept, staying);
        assert.deepEqual([...task.sources].sort(), askable.sort());
        assert.equal(task.targets.length, possible);
        assert.equal(new Set(task.targets).size, possible);
        for (const target of task.targets) assert.ok(open.includes(target));
        const gone = held.some((holder) => ["failed", "removed"].includes(statusOf(holder)));
        const moves = held.some((holder) => statusOf(holder) === "draining");
        assert.equal(task.lost, gone || !moves);
        assert.equal(task.full, possible === copies - staying.length);
      },
    ),
  );
});

/** Plans repairs for a grain whose extents share one chunk, each with its own list of bricks. */
function planOfSame(state: ClusterState, ...holders: (readonly BrickNumber[])[]) {
  const extents = holders.map((named) => extentAt(named));
  return planRepairs(state, { copies: 2, pins: [] }, 7, extents);
}

test("a chunk is repaired if any extent that references it lists too few bricks", () => {
  const state = stateOf("up", "up", "up");
  assert.deepEqual(planOfSame(state, [1, 2], [2, 3]), []);
  for (const holders of [
    [[1, 2], [2]],
    [[2], [1, 2]],
    [[1], [2]],
  ]) {
    const [task, ...others] = planOfSame(state, ...holders);
    assert.ok(task !== undefined && task !== "stuck" && others.length === 0);
    assert.deepEqual([...task.kept].sort(), [1, 2]);
    assert.deepEqual(task.targets, []);
    assert.equal(task.full, true);
  }
  const [task] = planOfSame(stateOf("up", "failed", "failed"), [1, 2], [3]);
  assert.equal(task, "stuck");
  const [copied, ...more] = planOfSame(stateOf("up", "failed", "up"), [1, 2], [2]);
  assert.ok(copied !== undefined && copied !== "stuck" && more.length === 0);
  assert.deepEqual(copied.sources, [1]);
  assert.deepEqual(copied.targets, [3]);
});

test("each chunk of a grain gets its own repair task, and zeroed ranges get none", () => {
  const state = stateOf("up", "up", "up");
  const zeros = { ...extentAt([]), key: zeroKey };
  const extents = [extentAt([1], 1), zeros, extentAt([1, 2], 2), extentAt([3], 3)];
  const tasks = planRepairs(state, { copies: 2, pins: [] }, 7, extents);
  const kept = tasks.map((task) => (task === "stuck" ? task : task.kept));
  assert.deepEqual(kept, [[1], [3]]);
});

test("repair walks restart when a brick drains, fails or is removed, not when it is down", () => {
  const before = repairCause(stateOf("up", "up", "up"));
  assert.equal(repairCause(stateOf("up", "down", "joining")), before);
  const seen = [before];
  for (const status of ["draining", "failed", "removed"] as const) {
    for (const state of [stateOf("up", status, "up"), stateOf("up", "up", status)]) {
      const cause = repairCause(state);
      assert.ok(!seen.includes(cause), cause);
      seen.push(cause);
    }
  }
});

test("copies on one machine are spread to others if possible, and pinned copies stay", () => {
  const spread = (machines: string, holders: number[], pins: number[] = [], down = 0) => {
    const bricks = [...machines].map((_, at) => (at + 1 === down ? "down" : "up"));
    const state = withLayout(stateOf(...bricks), machines);
    const copies = holders.length;
    const [task] = planRepairs(state, { copies, pins }, 7, [extentAt(holders)]);
    if (typeof task !== "object") return task;
    return [...task.kept, ...task.targets]
      .map((brick) => machines[brick - 1])
      .sort()
      .join("");
  };
  assert.equal(spread("aaa", [1, 2]), undefined);
  assert.equal(spread("aab", [1, 2]), "ab");
  assert.equal(spread("aab", [1, 2], [], 3), undefined);
  assert.equal(spread("aab", [1, 2], [1, 2]), "aab");
  assert.equal(spread("aaabb", [1, 2, 3]), "aab");
  assert.equal(spread("aaabb", [1, 2, 4]), undefined);
  assert.equal(spread("aaabbc", [1, 2, 3]), "abc");
});

test("repair walks restart whenever bricks get the space to spread copies", () => {
  for (const machines of ["aab", "aabb", "aabbc", "aaabcd"]) {
    // Each bit of `at` says whether one brick is full.
    const states = Array.from({ length: 2 ** machines.length }, (_, at) => {
      const bricks = [...machines].map((_, bit): Facts => {
        return { status: "up", full: (at & (1 << bit)) !== 0 };
      });
      return withLayout(stateOf(...bricks), machines);
    });
    const waiting = states.filter((state) => plan(state, [1, 2]) === null).map(spreadCause);
    assert.ok(waiting.length > 0);
    for (const state of states.filter((state) => plan(state, [1, 2]) !== null)) {
      assert.ok(!waiting.includes(spreadCause(state)), spreadCause(state));
    }
  }
});

test("crowded fragments are deferred only if the cluster has the machines for their code", () => {
  const made = { copies: 2, copiesMade: 2 };
  const extents = [{ ...extentAt([1, 2, 3]), dataFragments: 2 } as const];
  const tasksOn = (machines: string) => {
    const state = withLayout(stateOf("up", "up", "up", "down"), machines);
    const wanted = { ...made, coded: made, pins: [] };
    return planRedundancy("repair", state, wanted, { grain: 7, extents }, () => false);
  };
  assert.match(JSON.stringify(tasksOn("aabc")), /^\[\{"blockedBytes":\d+\}\]$/);
  assert.deepEqual(tasksOn("aabb"), []);
  assert.deepEqual(tasksOn("abcd"), []);
});

test("a draining brick keeps the only copy on a second machine, and lost ones are still made", () => {
  const stateWith = (reachable: boolean) => {
    const others: Facts[] = [
      { status: "up", full: true },
      { status: "draining", reachable },
    ];
    return withLayout(stateOf("up", "up", "up", ...others, "failed"), "aaabcd");
  };
  for (const state of [stateWith(true), stateWith(false)]) {
    assert.equal(plan(state, [1, 5]), "stuck");
    assert.equal(plan(state, [1, 2, 5]), "stuck");
    assert.equal(taskOf(state, [1, 6]).full, true);
  }
  const { targets, full } = taskOf(stateWith(true), [1, 5, 6], 3);
  assert.deepEqual([targets.length, full], [1, false]);
  assert.equal(plan(stateWith(false), [1, 5, 6], 3), "stuck");
});
