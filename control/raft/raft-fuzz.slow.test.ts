import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../brick/platform/prng.ts";
import { askedCount } from "../../test/tiers/run-size.ts";
import { configurationOf } from "./raft-state.ts";
import type { Entry, Hole } from "./raft-types.ts";
import { Cluster, type Server } from "./testing/raft-cluster.ts";

const seedCount = askedCount ?? 250;
const firstSeed = Number(process.env.SEED ?? 1);

for (let group = 0; group < 5; group += 1) {
  test(`Raft stays safe under random faults and then recovers, part ${group + 1}`, () => {
    let reads = 0;
    let entries = 0;
    for (let seed = firstSeed + group; seed < firstSeed + seedCount; seed += 5) {
      const cluster = guarded(seed, () => runSeed(seed));
      reads += cluster.confirmedReads;
      entries += cluster.committed.length;
    }
    assert(reads > 0 && entries > 0);
  });
}

test("the same seed gives the same history", () => {
  for (const seed of [3, 77, 1234]) {
    const [first, second] = [runSeed(seed), runSeed(seed)];
    assert.equal(first.traceHash, second.traceHash);
    assert.equal(first.eventCount, second.eventCount);
  }
  assert.notEqual(runSeed(3).traceHash, runSeed(4).traceHash);
});

test("seeds that once exposed a bug still pass", () => {
  // 5961: a follower whose log diverges from a compacted leader's needs the snapshot.
  for (const seed of [5961]) guarded(seed, () => runSeed(seed));
});

function guarded(seed: number, action: () => Cluster): Cluster {
  try {
    return action();
  } catch (error) {
    throw new Error(`seed ${seed}`, { cause: error });
  }
}

interface World {
  readonly chance: Prng;
  readonly all: readonly number[];
  /** Whether logs get damaged. If so, membership stays fixed, as a damaged voter cannot vote. */
  readonly loses: boolean;
}

/** Runs one cluster through random faults, then a calm phase in which it must recover. */
function runSeed(seed: number): Cluster {
  const chance = new Prng(seed * 7919);
  const all = [1, 2, 3, 4, 5].slice(0, chance.between(1, 5));
  const voterCount = chance.between(1, all.length);
  const cluster = new Cluster(seed, {
    voters: all.slice(0, voterCount),
    others: all.slice(voterCount),
  });
  cluster.dials.lossChance = chance.pick([0, 0.02, 0.1, 0.3]);
  cluster.dials.doubleChance = chance.pick([0, 0.05, 0.3]);
  cluster.dials.latencyMs = chance.pick([
    [1, 3],
    [1, 40],
    [1, 200],
  ] as const);
  cluster.dials.persistMs = chance.pick([
    [0, 2],
    [1, 20],
    [20, 120],
  ] as const);
  const world = { chance, all, loses: voterCount >= 3 && chance.chance(0.5) };
  for (let at = 0; at < 250; at += 1) {
    injectFault(cluster, world, at);
    cluster.run(cluster.nowMs + chance.between(1, 120));
  }
  checkRecovery(cluster, all);
  return cluster;
}

function injectFault(cluster: Cluster, world: World, at: number): void {
  const { chance, all } = world;
  const brick = chance.pick(all);
  const server = cluster.servers.get(brick)!;
  const leader = cluster.leader();
  const dice = chance.between(0, 99);
  if (dice < 45) cluster.propose(leader?.brick ?? brick, `${at}`);
  else if (dice < 55) cluster.read(chance.chance(0.8) ? (leader?.brick ?? brick) : brick);
  else if (dice < 62) stop(cluster, world, server);
  else if (dice < 72 && server.raft === null) cluster.start(brick);
  else if (dice < 78) partition(cluster, chance, all);
  else if (dice < 84) cluster.cut.clear();
  else if (dice < 94 && leader !== null && !world.loses) {
    changeMembers(cluster, chance, leader, brick);
  } else if (leader !== null) {
    const isSelf = brick === leader.brick;
    cluster.give(
      leader.brick,
      isSelf ? { type: "resign" } : { type: "transferLeadership", to: brick },
    );
  }
}

function stop(cluster: Cluster, { chance, loses }: World, server: Server): void {
  if (server.raft === null) return;
  cluster.crash(server.brick);
  if (loses && chance.chance(0.3) && !isAnyDamaged(cluster)) {
    if (chance.chance(0.5)) loseEnd(chance, server);
    else loseContent(cluster, chance, server);
  }
  if (chance.chance(0.5)) cluster.start(server.brick);
}

/** Whether a server is still damaged. The test damages only one server at a time. */
function isAnyDamaged(cluster: Cluster): boolean {
  return [...cluster.servers.values()].some(({ medium }) => {
    const isHealing = medium.hardState !== null && medium.hardState.healing !== null;
    return isHealing || medium.log.some((entry) => !("payload" in entry));
  });
}

/** Drops the end of the log, including the indexes and terms of its entries. */
function loseEnd(chance: Prng, { medium }: Server): void {
  if (medium.log.length === 0) return;
  const throughIndex = medium.log.at(-1)!.index;
  const { term } = medium.hardState!;
  medium.log = medium.log.slice(0, chance.between(0, medium.log.length - 1));
  medium.hardState = { ...medium.hardState!, healing: { throughIndex, term } };
}

/** Erases the payload of random entries, provided that another server still has them. */
function loseContent(cluster: Cluster, chance: Prng, server: Server): void {
  const others = [...cluster.servers.values()].filter((other) => other !== server);
  server.medium.log = server.medium.log.map((entry): Entry | Hole => {
    const { index, term } = entry;
    const isSame = (known: Entry | Hole) =>
      known.index === index && known.term === term && "payload" in known;
    const held = others.some((other) => other.medium.log.some(isSame));
    return held && chance.chance(0.2) ? { index, term } : entry;
  });
}

function partition(cluster: Cluster, chance: Prng, all: readonly number[]): void {
  for (const from of all) {
    for (const to of all) if (chance.chance(0.35)) cluster.cut.add(`${from}>${to}`);
  }
}

function changeMembers(cluster: Cluster, chance: Prng, leader: Server, brick: number): void {
  const type = chance.pick(["addLearner", "promote", "demote", "remove"] as const);
  cluster.change(leader.brick, { type, brick });
}

function areAllCaughtUp(cluster: Cluster): boolean {
  const leader = cluster.leader();
  if (leader === null) return false;
  const { voters, learners } = configurationOf(leader.raft!);
  return [...voters, ...learners].every((brick) => {
    const { state, raft } = cluster.servers.get(brick)!;
    return state.index === leader.raft!.log.lastIndex && raft!.healing === null;
  });
}

/** With all servers up and no message loss, a leader must be elected and all must catch up. */
function checkRecovery(cluster: Cluster, all: readonly number[]): void {
  cluster.cut.clear();
  cluster.dials.lossChance = 0;
  cluster.dials.latencyMs = [1, 5];
  cluster.dials.persistMs = [1, 5];
  for (const brick of all) if (cluster.servers.get(brick)!.raft === null) cluster.start(brick);
  const elected = cluster.run(cluster.nowMs + 20_000, () => cluster.leader() !== null);
  assert(elected, `there is a leader ${cluster.describe()}`);
  const quiet = cluster.run(cluster.nowMs + 10_000, () => areAllCaughtUp(cluster));
  assert(quiet, `everyone has everything, without a further proposal ${cluster.describe()}`);
  // Messages left over from the faults may still depose a leader.
  cluster.run(cluster.nowMs + 3000);
  const before = cluster.committed.length - 1;
  cluster.propose(cluster.leader()!.brick, "peace");
  const caughtUp = cluster.run(cluster.nowMs + 20_000, () => {
    return cluster.committed.length - 1 > before && areAllCaughtUp(cluster);
  });
  assert(caughtUp, `everyone has everything ${cluster.describe()}`);
  const reads = cluster.confirmedReads;
  cluster.read(cluster.leader()!.brick);
  cluster.run(cluster.nowMs + 2000);
  assert(cluster.confirmedReads > reads, `reads are confirmed ${cluster.describe()}`);
}
