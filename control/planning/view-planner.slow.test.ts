import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { isReachable, replicasOf } from "../../brick/cluster/cluster-state.ts";
import { uuid } from "../state/testing/test-cluster.ts";
import {
  emptyModel,
  event,
  happen,
  ledBy,
  model,
  transferAfterMs,
  writeAll,
} from "./testing/planner-model.ts";
import { handoversMax, planViews, replicasAfterRecovery } from "./view-planner.ts";
import { takesReplicas } from "./view-roles.ts";

test("a new cluster spreads replicas and primaries over its bricks", () => {
  const cluster = model(4, 32);
  const led = new Map<number, number>();
  for (const shard of cluster.state.shards)
    led.set(shard.primary, (led.get(shard.primary) ?? 0) + 1);
  assert.equal(led.size, 4);
  for (const count of led.values()) assert.ok(count >= 4 && count <= 12, `${[...led]}`);
});

test("a replica that replaces a down brick gets new writes at once, old data after a delay", () => {
  const cluster = model(3, 8);
  writeAll(cluster);
  cluster.down(1);
  const hit = cluster.state.shards.flatMap((shard, at) => (shard.members.includes(1) ? [at] : []));
  assert.ok(hit.length > 0);
  const views = cluster.state.shards.map((shard) => shard.view);
  cluster.plan();
  for (const [number, shard] of cluster.state.shards.entries()) {
    if (!hit.includes(number)) {
      assert.equal(shard.view, views[number]);
      continue;
    }
    assert.notEqual(shard.primary, 1);
    assert.deepEqual(
      [shard.members.length, shard.candidates.length, shard.transfer],
      [1, 1, false],
    );
    assert.equal(shard.chain.length, 1);
  }
  cluster.nowMs += transferAfterMs - 1;
  const early = planViews(cluster.state, cluster.input());
  assert.equal(early.filter((change) => change.type === "setTransfer").length, 0);
  cluster.nowMs += 1;
  const due = planViews(cluster.state, cluster.input());
  assert.equal(due.filter((change) => change.type === "setTransfer").length, hit.length);
  cluster.settle();
  cluster.assertWhole();
});

test("a replacement replica gets old data at once if the down brick is being drained", () => {
  const cluster = model(3, 8);
  writeAll(cluster);
  cluster.down(1);
  cluster.plan();
  cluster.ok({ type: "drainBrick", number: 1, drain: true });
  cluster.plan();
  const growing = cluster.state.shards.filter(({ candidates }) => candidates.length > 0);
  assert.ok(growing.length > 0 && growing.every(({ transfer }) => transfer));
});

test("a returning brick catches up, and then displaces its temporary replacement", () => {
  const cluster = model(3, 8);
  const before = cluster.state.shards.map((shard) => shard.members);
  writeAll(cluster);
  cluster.down(2);
  cluster.plan();
  writeAll(cluster);
  cluster.announce(2, 2);
  cluster.plan();
  for (const [number, members] of before.entries()) {
    if (!members.includes(2)) continue;
    const shard = cluster.state.shards[number]!;
    assert.equal(shard.candidates.length, 2);
    assert.ok(shard.candidates.includes(2) && shard.transfer);
  }
  cluster.settle();
  cluster.assertWhole();
  assert.deepEqual(
    cluster.state.shards.map((shard) => shard.members),
    before,
  );
});

test("a restarted primary hands over at once, and the shard's members stay the same", () => {
  const cluster = model(3, 8);
  writeAll(cluster);
  const led = cluster.state.shards.flatMap((shard, at) => (shard.primary === 3 ? [at] : []));
  assert.ok(led.length > 0);
  const members = cluster.state.shards.map((shard) => shard.members);
  cluster.announce(3, 2);
  cluster.plan();
  for (const number of led) assert.notEqual(cluster.state.shards[number]!.primary, 3);
  assert.deepEqual(
    cluster.state.shards.map((shard) => shard.members),
    members,
  );
});

test("the only brick is primary again after each restart, and keeps no earlier views", () => {
  const cluster = model(1, 2);
  for (let boot = 2; boot < 50; boot += 1) {
    writeAll(cluster);
    cluster.announce(1, boot);
    cluster.settle();
    cluster.assertWhole();
  }
});

test("a replica becomes primary only after its brick has sent the Raft leader a keepalive", () => {
  const cluster = model(2, 1);
  const [shard] = cluster.state.shards;
  const other = shard!.members.find((brick) => brick !== shard!.primary)!;
  cluster.announce(shard!.primary, 2);
  const input = { ...cluster.input(), heard: new Set<number>() };
  assert.deepEqual(planViews(cluster.state, input), []);
  const change = planViews(cluster.state, { ...input, heard: new Set([other]) })[0];
  assert.equal(change?.type === "changeView" && change.primary, other);
});

test("a view is under-replicated only if the cluster state shows too few bricks up", () => {
  const cluster = model(3, 8);
  writeAll(cluster);
  cluster.down(2);
  // This leader has heard from only one of the two bricks that are up.
  for (const heard of [1, 3]) {
    const input = { ...cluster.input(), heard: new Set([heard]) };
    const changes = planViews(cluster.state, input);
    assert.ok(changes.some((change) => change.type === "changeView"));
    for (const change of changes) {
      if (change.type !== "changeView") continue;
      assert.deepEqual([...change.members, ...change.candidates].sort(), [1, 3]);
    }
  }
  cluster.plan();
  cluster.down(3);
  cluster.plan();
  for (const { primary, members, candidates } of cluster.state.shards) {
    if (primary === 1) assert.deepEqual([members, candidates], [[1], []]);
  }
});

test("a shard falls back to one machine only if the cluster state shows no other one up", async () => {
  const heardSets = fc.array(fc.subarray([1, 2, 3, 4, 5]), { minLength: 1, maxLength: 8 });
  const layouts = fc.constantFrom("aab", "aabb", "abbc", "aaabb", "aabbc");
  const events = fc.array(event, { minLength: 10, maxLength: 120, size: "max" });
  const staysApart = (
    layout: string,
    events: Parameters<typeof happen>[1][],
    heard: number[][],
  ) => {
    const cluster = model(layout.length, 4);
    const machinesOf = (bricks: number[]) => new Set(bricks.map((brick) => layout[brick - 1])).size;
    const bricks = Object.values(cluster.state.bricks).map((brick) => {
      const id = layout[brick.number - 1]!.repeat(32);
      return [brick.number, { ...brick, machine: { id, name: id, kernel: id } }];
    });
    cluster.state = { ...cluster.state, bricks: Object.fromEntries(bricks) };
    cluster.settle();
    for (const [at, next] of events.entries()) {
      if (next.kind !== "plan") {
        happen(cluster, next);
        continue;
      }
      const { state } = cluster;
      const open = Object.values(state.bricks).flatMap((brick) =>
        isReachable(brick) && takesReplicas(state, brick.number) ? brick.number : [],
      );
      const input = { ...cluster.input(), heard: new Set(heard[at % heard.length]) };
      for (const change of planViews(state, input)) {
        // Shards that are on one machine already leave it a few at a time.
        const wasApart = machinesOf(replicasOf(state.shards[change.shard]!)) > 1;
        if (change.type === "changeView" && wasApart && machinesOf(open) > 1) {
          assert.ok(machinesOf(replicasOf(change)) > 1, JSON.stringify(change));
        }
        cluster.carryOut(change);
      }
    }
  };
  await fc.assert(fc.property(layouts, events, heardSets, staysApart), { numRuns: 300 });
});

test("a recovered shard gets a new replica at once, even if its old ones are unreachable", () => {
  const cluster = model(4, 8);
  for (const [number, { primary, members }] of cluster.state.shards.entries()) {
    const other = members.find((brick) => brick !== primary)!;
    const { state } = cluster;
    const bricks = { ...state.bricks, [other]: { ...state.bricks[other]!, reachable: false } };
    const { candidates } = replicasAfterRecovery({ ...state, bricks }, number, primary);
    assert.equal(candidates.length, 1);
    assert.ok(![primary, other].includes(candidates[0]!));
  }
});

test("an added brick gains replicas gradually, a few shards at a time", () => {
  const cluster = model(2, 32);
  for (let round = 0; round < 3; round += 1) writeAll(cluster);
  cluster.join(3);
  const adding = planViews(cluster.state, cluster.input()).filter(
    (change) => change.type === "changeView",
  );
  assert.equal(adding.length, 4);
  cluster.settle();
  cluster.assertWhole();
  const held = cluster.state.shards.filter((shard) => shard.members.includes(3)).length;
  assert.ok(held >= 12 && held <= 30, `${held} of 32`);
});

test("a draining brick hands its replicas over and keeps none", () => {
  const cluster = model(4, 16);
  writeAll(cluster);
  cluster.ok({ type: "drainBrick", number: 1, drain: true });
  assert.equal(
    cluster.refused({ type: "removeBrick", number: 1, drained: true, force: false }),
    "not_now",
  );
  cluster.settle();
  cluster.assertWhole();
  for (const shard of cluster.state.shards) assert.ok(!shard.members.includes(1));
  cluster.ok({ type: "setVoter", number: 1, voter: false });
  assert.equal(
    cluster.refused({ type: "removeBrick", number: 1, drained: false, force: false }),
    "not_now",
  );
  cluster.ok({ type: "dataMoved", number: 1 });
  cluster.ok({ type: "removeBrick", number: 1, drained: true, force: false });
});

test("a full brick leaves its shards immediately, and rejoins once it has space", () => {
  const cluster = model(3, 32);
  writeAll(cluster);
  const before = cluster.state.shards.map((shard) => shard.members);
  const led = ledBy(cluster, 1);
  assert.ok(led > handoversMax);
  cluster.setFull(1, true);
  // The first step adds new replicas and makes the brick step down; the next removes it.
  for (let step = 0; step < 3; step += 1) cluster.plan();
  for (const [number, shard] of cluster.state.shards.entries()) {
    if (!before[number]!.includes(1)) continue;
    const { members, candidates, transfer } = shard;
    assert.deepEqual([members.length, candidates.length, transfer], [1, 1, true]);
    assert.ok(![...members, ...candidates].includes(1));
    assert.equal(shard.chain.length > 0, true);
  }
  writeAll(cluster);
  cluster.settle();
  cluster.assertWhole();
  assert.ok(cluster.state.shards.every(({ members }) => !members.includes(1)));
  cluster.setFull(1, false);
  cluster.settle();
  cluster.assertWhole();
  assert.deepEqual(
    cluster.state.shards.map((shard) => shard.members),
    before,
  );
});

test("a full brick keeps its shards while too few others have space", () => {
  const cluster = model(3, 8);
  writeAll(cluster);
  const before = cluster.state.shards.map((shard) => shard.members);
  cluster.setFull(1, true);
  cluster.down(2);
  cluster.plan();
  for (const [number, { members }] of cluster.state.shards.entries()) {
    assert.deepEqual(
      members,
      before[number]!.filter((brick) => brick !== 2),
    );
  }
});

test("with three copies, each shard has three members in distinct failure domains", () => {
  const cluster = model(5, 16);
  cluster.ok({
    type: "createVolume",
    name: "disk",
    uuid: uuid(7),
    sizeBytes: 2 ** 30,
    copies: 3,
    degradedWrites: true,
  });
  for (const [number, domain] of [
    [1, "a"],
    [2, "a"],
    [3, "b"],
    [4, "b"],
    [5, "c"],
  ] as const) {
    const brick = { ...cluster.state.bricks[number]!, domain };
    cluster.state = { ...cluster.state, bricks: { ...cluster.state.bricks, [number]: brick } };
  }
  cluster.settle();
  cluster.assertWhole();
  for (const shard of cluster.state.shards) {
    const domains = new Set(shard.members.map((brick) => cluster.state.bricks[brick]!.domain));
    assert.equal(domains.size, 3);
  }
});

test("after any faults, no op is lost and every shard ends up fully replicated", async () => {
  await fc.assert(
    fc.property(
      fc.integer({ min: 1, max: 5 }),
      fc.array(event, { minLength: 10, maxLength: 120 }),
      fc.constantFrom(1, 2),
      fc.constantFrom(model, emptyModel),
      (brickCount, events, shardSpan, make) => {
        const cluster = make(brickCount, 4, shardSpan);
        for (const next of events) happen(cluster, next);
        for (const brick of Object.values(cluster.state.bricks)) {
          if (!brick.reachable) cluster.up(brick.number);
          // With two bricks and one full, the other would continue alone and stay under-replicated.
          if (brickCount === 2 && brick.full) cluster.setFull(brick.number, false);
        }
        cluster.nowMs += transferAfterMs;
        cluster.settle();
        cluster.assertWhole();
      },
    ),
    { numRuns: 300 },
  );
});
