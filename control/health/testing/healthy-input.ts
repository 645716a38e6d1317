import type {
  BrickRecord,
  ClusterState,
  ShardRecord,
} from "../../../brick/cluster/cluster-state.ts";
import type { BrickStats } from "../../node/brick-stats.ts";
import type { EventKind } from "../../state/event-kinds.ts";
import { emptyEventLog, withEvents } from "../../state/events.ts";
import { TestCluster, uuid } from "../../state/testing/test-cluster.ts";
import type { HealthInput } from "../health-input.ts";

/** The health input of a healthy cluster, and functions that break it. */

export const wallMs = 1_790_000_000_000;
/** The current cluster time. `wallMs` is the same instant on the wall clock. */
export const clusterMs = 1_000_000;
export const hourMs = 3_600_000;

export const stats: BrickStats = {
  capacityBytes: 100,
  usedBytes: 10,
  lackingBytes: 0,
  freeBytes: 80,
  reserveBytes: 10,
  overheadBytes: 0,
  reclaimableBytes: 4,
  hiddenBytes: 0,
  chunkCount: 1,
  chunkBytes: 6,
  dedupHits: 0,
  dedupBytes: 0,
  memoryBytes: 0,
  residentBytes: 0,
  workers: [],
  shardsLed: 2,
  shardsMember: 3,
  shardsCandidate: 0,
  stateVersion: 1,
  stateHashes: [{ entryCount: 1, hash: "same" }],
  repairPending: 0,
  keysLacking: [],
  fileSystemFull: false,
  uncountedShards: 0,
  levels: { oldest: 1, newest: 2 },
  repairStuck: 0,
  raiseBlockedBytes: 0,
  repairShort: 0,
  moves: [],
  repairBytesPerSecond: 0,
  fillBytesPerSecond: 0,
  pins: [],
  pinBytesPerSecond: 0,
  corruptChunks: 0,
  damagedRanges: 0,
  healedChunks: 0,
  healingChunks: 0,
  chunksInDoubt: false,
  thinHolders: [],
  singleHolders: [],
  logLoss: false,
  raftLog: { lastTerm: 1, lastIndex: 1, isWhole: true },
  awaitsElection: false,
  unleasedMs: 0,
  stalledVolumes: [],
  isStarved: false,
  build: "1.0",
  wallMs,
  mapped: [[1, 2 ** 20]],
  mappedShards: 2,
  mappedGuesses: [],
  jobs: [],
  backups: [],
  mirrors: [],
  siteBufferBytes: 0,
  projectBytes: [],
  storeTroubles: [],
  coding: { goal: "", shards: [], bytesPerSecond: 0, branches: [] },
  past: { shards: [], branches: [] },
};

/** A brick's history of a week in which its used space has grown steadily. */
export function growingDays(bytesPerDay: number): [number, number, number][] {
  const today = Math.floor(wallMs / (24 * hourMs));
  return Array.from({ length: 8 }, (_, at) => [today - 8 + at, at * bytesPerDay, at * bytesPerDay]);
}

/** A healthy state: three voters, four shards with two replicas each, and one volume. */
export function wellState(): ClusterState {
  const cluster = new TestCluster(3, 4);
  cluster.ok({
    type: "createVolume",
    name: "disk0",
    uuid: uuid(50),
    sizeBytes: 2 ** 30,
    copies: 2,
    degradedWrites: true,
  });
  const { state } = cluster;
  const bricks = Object.values(state.bricks).map((brick) => [
    brick.number,
    { ...brick, voter: true },
  ]);
  const shards = state.shards.map((shard, at) => ({
    ...shard,
    shortSinceMs: 0,
    primary: 1 + (at % 2),
    members: [1, 2],
  }));
  return { ...state, clusterTimeMs: clusterMs, bricks: Object.fromEntries(bricks), shards };
}

export function healthyInput(): HealthInput {
  return {
    state: wellState(),
    events: emptyEventLog,
    stats: new Map(
      [1, 2, 3].map((number) => [number, { ...stats, shardsLed: number < 3 ? 2 : 0 }]),
    ),
    wallMs,
    build: "1.0",
    silentAfterMs: hourMs / 2,
    permanentAfterMs: 24 * hourMs,
    transferAfterMs: 60_000,
  };
}

export function withBrick(
  facts: HealthInput,
  number: number,
  change: Partial<BrickRecord>,
): HealthInput {
  const brick = { ...facts.state.bricks[number]!, ...change };
  const bricks = { ...facts.state.bricks, [number]: brick };
  return { ...facts, state: { ...facts.state, bricks } };
}

export function withShards(facts: HealthInput, change: Partial<ShardRecord>): HealthInput {
  const [first, ...rest] = facts.state.shards;
  return { ...facts, state: { ...facts.state, shards: [{ ...first!, ...change }, ...rest] } };
}

export function withStats(
  facts: HealthInput,
  number: number,
  change: Partial<BrickStats>,
): HealthInput {
  const known = new Map(facts.stats);
  known.set(number, { ...known.get(number)!, ...change });
  return { ...facts, stats: known };
}

export function without(facts: HealthInput, number: number): HealthInput {
  const known = new Map(facts.stats);
  known.delete(number);
  return { ...facts, stats: known };
}

export function withState(facts: HealthInput, change: Partial<ClusterState>): HealthInput {
  return { ...facts, state: { ...facts.state, ...change } };
}

export function noted(
  facts: HealthInput,
  kind: EventKind,
  subject: string,
  agoMs: number,
): HealthInput {
  const draft = { severity: "info", kind, subject, text: kind } as const;
  const stamp = { clusterMs: clusterMs - agoMs, wallMs: wallMs - agoMs };
  return { ...facts, events: withEvents(facts.events, [draft], stamp) };
}

export const downFor = (facts: HealthInput, agoMs: number) =>
  withBrick(facts, 3, { status: "down", reachable: false, downSinceMs: clusterMs - agoMs });

/** Brick 3 is draining or lost, and a quarter of its data is rebuilt on other bricks. */
export const moving = (facts: HealthInput, change: Partial<BrickRecord>) =>
  withStats(withBrick(facts, 3, { ...change, moving: true }), 1, {
    moves: [{ brick: 3, doneBytes: 2 ** 20, leftBytes: 3 * 2 ** 20 }],
    repairBytesPerSecond: 2 ** 16,
  });
