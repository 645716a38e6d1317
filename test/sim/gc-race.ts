import { type ClusterState, isReachable } from "../../brick/cluster/cluster-state.ts";
import { isSteady, isTooOld, sweepBefore } from "../../brick/cluster/epochs.ts";
import { Prng } from "../../brick/host/prng.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { Stamps } from "../../brick/store/upkeep/stamps.ts";
import { MarkPage } from "../../brick/upkeep/gc/mark-page.ts";
import { planGc } from "../../control/planning/gc-planner.ts";
import { apply, emptyClusterState } from "../../control/state/cluster-machine.ts";
import type { Command } from "../../control/state/commands.ts";

/**
 * A fast model of garbage collection racing with writes and failures: millions of operations a
 * minute. It uses the product's own GC logic and cluster state, but no network, disk or log: bricks
 * are sets of chunks, shards are tables, and messages take any time. Two rules must hold: no brick
 * drops a chunk that a committed or accepted map record expects there, and no map record commits
 * that refers to a missing chunk.
 */

/** The rules of garbage collection. Tests replace them with wrong ones that must be caught. */
export interface RaceRules {
  readonly sweepBefore: typeof sweepBefore;
  readonly isTooOld: typeof isTooOld;
  /** Whether storing a chunk that already exists protects it from the next sweep. */
  readonly stampsHits: boolean;
  /** Whether the GC mark phase also covers map entries that are not committed yet. */
  readonly marksPending: boolean;
  /** Whether a GC mark message is resent if it gets no reply. */
  readonly marksAgain: boolean;
}

export const rightRules: RaceRules = {
  sweepBefore,
  isTooOld,
  stampsHits: true,
  marksPending: true,
  marksAgain: true,
};

export interface RaceReport {
  /** The number of simulated steps: chunk writes, map commits, GC marks, deletions and so on. */
  readonly operations: number;
  readonly hits: number;
  readonly refusedAsStale: number;
  readonly dropped: number;
  readonly epochs: number;
  readonly restarts: number;
  readonly violation: string | null;
}

const brickCount = 4;
const shardCount = 3;
const grainsPerShard = 24;
const keyCount = 384;
const gatewayCount = 3;
const writesPerGateway = 6;
const copies = 2;
const slotsPerSegment = 128;
/** The longest usual message delay, in ticks. Rare delays last up to `longDelayMax`. */
const delayMax = 6;
const longDelayMax = 4000;
const longDelayChance = 0.004;
const stallMax = 600;
/** The chance that a GC mark message is lost and has to be resent. */
const lossChance = 0.02;

const keys = Array.from({ length: keyCount }, (_, key) => {
  const bytes = Buffer.alloc(32, key + 1);
  bytes.writeUInt32BE(key, 28);
  return bytes;
});

interface RaceBrick {
  readonly number: BrickNumber;
  boot: number;
  running: boolean;
  /** The cluster state as the brick knows it. */
  state: ClusterState;
  readonly has: Uint8Array;
  stamps: Stamps;
  sweepAt: number;
  /** For each chunk, how many committed or accepted map records expect it on this brick. */
  readonly named: Uint16Array;
}

interface Accepted {
  readonly grain: number;
  /** The number of the chunk that is mapped, or -1 for an unmap. */
  readonly key: number;
  readonly holders: readonly BrickNumber[];
  readonly view: number;
}

interface RaceShard {
  view: number;
  primary: BrickNumber;
  readonly keys: Int16Array;
  readonly holders: (readonly BrickNumber[])[];
  readonly accepted: Set<Accepted>;
  /** Nothing commits before this tick, because a backup replica does not answer. */
  stalledTo: number;
  walk: { epoch: number; view: number; next: number; waiting: number } | null;
  /** The last GC epoch for which the leader knows that this shard's mark phase is complete. */
  marked: number;
}

export class GcRace {
  readonly #prng: Prng;
  readonly #rules: RaceRules;
  #truth: ClusterState;
  readonly #bricks: RaceBrick[];
  readonly #gateways: ClusterState[];
  readonly #shards: RaceShard[];
  #tick = 0;
  /** A timer wheel: the scheduled events, indexed by tick modulo the longest delay. */
  readonly #wheel: (() => void)[][];
  readonly #counts = { operations: 0, hits: 0, refusedAsStale: 0, dropped: 0, restarts: 0 };
  #violation: string | null = null;

  constructor(seed: number, rules: RaceRules = rightRules) {
    this.#prng = new Prng(seed);
    this.#rules = rules;
    this.#truth = foundCluster();
    const state = this.#truth;
    this.#bricks = Array.from({ length: brickCount }, (_, at) => ({
      number: at + 1,
      boot: 1,
      running: true,
      state,
      has: new Uint8Array(keyCount),
      stamps: new Stamps(slotsPerSegment * 512),
      sweepAt: 0,
      named: new Uint16Array(keyCount),
    }));
    this.#gateways = Array.from({ length: gatewayCount }, () => state);
    this.#shards = Array.from({ length: shardCount }, (_, at) => ({
      view: 1,
      primary: 1 + (at % brickCount),
      keys: new Int16Array(grainsPerShard).fill(-1),
      holders: Array.from({ length: grainsPerShard }, () => []),
      accepted: new Set<Accepted>(),
      stalledTo: 0,
      walk: null,
      marked: 0,
    }));
    this.#wheel = Array.from({ length: longDelayMax + 1 }, () => []);
  }

  run(operations: number): RaceReport {
    for (let at = 0; at < gatewayCount * writesPerGateway; at += 1) this.#nextWrite(at);
    while (this.#counts.operations < operations && this.#violation === null) {
      const slot = this.#tick % this.#wheel.length;
      const events = this.#wheel[slot]!;
      this.#wheel[slot] = [];
      for (const event of events) event();
      this.#runBackground();
      this.#tick += 1;
    }
    const epochs = this.#truth.gcEpoch;
    return { ...this.#counts, epochs, violation: this.#violation };
  }

  #later(event: () => void): void {
    const isLong = this.#prng.chance(longDelayChance);
    const delay = this.#prng.between(1, isLong ? longDelayMax : delayMax);
    this.#wheel[(this.#tick + delay) % this.#wheel.length]!.push(event);
  }

  /** Runs one tick's background activity, which is independent of the writes. */
  #runBackground(): void {
    const prng = this.#prng;
    // Each brick learns of a new cluster state after some time, or much later.
    for (const brick of this.#bricks) {
      if (!brick.running || !prng.chance(0.1)) continue;
      brick.state = this.#truth;
      brick.stamps.advanceTo(this.#truth.gcEpoch);
    }
    for (let at = 0; at < gatewayCount; at += 1) {
      if (prng.chance(0.05)) this.#gateways[at] = this.#truth;
    }
    if (prng.chance(0.001)) this.#crash(prng.pick(this.#bricks));
    if (prng.chance(0.002)) this.#partition(prng.pick(this.#bricks));
    if (prng.chance(0.2)) this.#lead();
    for (const shard of this.#shards) {
      if (prng.chance(0.001)) shard.stalledTo = this.#tick + prng.between(1, stallMax);
      this.#stepWalk(shard);
    }
    for (const brick of this.#bricks) this.#stepSweep(brick);
  }

  #command(command: Command): void {
    this.#truth = apply(this.#truth, command).state;
  }

  // The steps of a simulated write.

  #nextWrite(at: number): void {
    this.#later(() => this.#beginWrite(at));
  }

  #beginWrite(at: number): void {
    const prng = this.#prng;
    const shard = prng.pick(this.#shards);
    const grain = prng.between(0, grainsPerShard - 1);
    if (prng.chance(0.25)) {
      this.#sendMap(at, shard, { grain, key: -1, holders: [], gcEpoch: 0 });
      this.#nextWrite(at);
      return;
    }
    this.#store(at, shard, grain, prng.between(0, keyCount - 1));
  }

  /** A write's first step: store the chunk on two bricks, with the gateway's current GC epoch. */
  #store(at: number, shard: RaceShard, grain: number, key: number): void {
    const state = this.#gateways[at % gatewayCount]!;
    const { gcEpoch } = state;
    const reachable = this.#bricks.filter(({ number }) => isReachable(state.bricks[number]));
    if (reachable.length < copies) {
      this.#nextWrite(at);
      return;
    }
    const first = this.#prng.between(0, reachable.length - 1);
    const holders: BrickNumber[] = [];
    for (let copy = 0; copy < copies; copy += 1) {
      const brick = reachable[(first + copy) % reachable.length]!;
      this.#put(brick, key, gcEpoch, () => {
        holders.push(brick.number);
        if (holders.length < copies) return;
        this.#sendMap(at, shard, { grain, key, holders, gcEpoch });
      });
    }
    // The writer times out and starts its next write. Its late chunk writes still take effect.
    this.#later(() => this.#later(() => this.#later(() => this.#nextWrite(at))));
  }

  #put(brick: RaceBrick, key: number, gcEpoch: number, stored: () => void): void {
    this.#later(() => {
      if (!brick.running) return;
      this.#counts.operations += 1;
      brick.stamps.advanceTo(gcEpoch);
      if (brick.has[key] === 1) this.#counts.hits += 1;
      if (brick.has[key] === 0 || this.#rules.stampsHits) brick.stamps.stamp(placeOf(key));
      brick.has[key] = 1;
      this.#later(stored);
    });
  }

  /** A write's second step: send the map update to the shard's primary. */
  #sendMap(
    at: number,
    shard: RaceShard,
    write: { grain: number; key: number; holders: readonly BrickNumber[]; gcEpoch: number },
  ): void {
    this.#later(() => {
      const primary = this.#bricks[shard.primary - 1]!;
      if (!this.#leads(primary, shard)) return this.#sendMap(at, shard, write);
      this.#counts.operations += 1;
      const { grain, key, holders, gcEpoch } = write;
      if (key >= 0 && this.#rules.isTooOld(gcEpoch, primary.state.gcEpoch)) {
        this.#counts.refusedAsStale += 1;
        return;
      }
      const accepted: Accepted = { grain, key, holders, view: shard.view };
      shard.accepted.add(accepted);
      this.#name(key, holders, 1);
      this.#commitLater(shard, accepted);
    });
  }

  /** Commits a map entry after a delay. A grain's entries commit in order, or never. */
  #commitLater(shard: RaceShard, accepted: Accepted): void {
    this.#later(() => {
      if (!shard.accepted.has(accepted)) return;
      const primary = this.#bricks[shard.primary - 1]!;
      const stalled = this.#tick < shard.stalledTo;
      if (stalled || !this.#leads(primary, shard)) return this.#commitLater(shard, accepted);
      // Committing this entry also commits all that were accepted before it.
      for (const entry of shard.accepted) {
        this.#commit(shard, entry);
        if (entry === accepted) return;
      }
    });
  }

  #commit(shard: RaceShard, accepted: Accepted): void {
    this.#counts.operations += 1;
    const { grain, key, holders } = accepted;
    shard.accepted.delete(accepted);
    this.#name(shard.keys[grain]!, shard.holders[grain]!, -1);
    shard.keys[grain] = key;
    shard.holders[grain] = holders;
    for (const number of holders) {
      if (this.#bricks[number - 1]!.has[key] === 1) continue;
      this.#violation ??= `tick ${this.#tick}: a committed record names chunk ${key}, which brick ${number} lacks`;
    }
  }

  #name(key: number, holders: readonly BrickNumber[], by: number): void {
    if (key < 0) return;
    for (const number of holders) this.#bricks[number - 1]!.named[key]! += by;
  }

  /** Whether the brick is primary, by the cluster state that it knows. */
  #leads(brick: RaceBrick, shard: RaceShard): boolean {
    return (
      brick.running &&
      shard.primary === brick.number &&
      isReachable(brick.state.bricks[brick.number])
    );
  }

  // Brick failures and restarts.

  #crash(brick: RaceBrick): void {
    if (!brick.running || this.#bricks.filter(({ running }) => running).length < brickCount) return;
    this.#counts.restarts += 1;
    brick.running = false;
    // Declare the brick down only sometimes, since a quick restart goes unnoticed.
    if (this.#prng.chance(0.6)) {
      this.#command({ type: "brickDown", number: brick.number, boot: brick.boot });
      this.#moveShards(brick);
    }
    this.#later(() => this.#later(() => this.#restart(brick)));
  }

  #restart(brick: RaceBrick): void {
    brick.boot += 1;
    brick.running = true;
    brick.stamps = new Stamps(slotsPerSegment * 512);
    brick.stamps.advanceTo(brick.state.gcEpoch);
    // The brick serves from its log before the cluster has noted its return.
    this.#later(() => {
      const { number, boot } = brick;
      this.#command({
        type: "announceBrick",
        ...facts(number, boot),
        cut: false,
        discarded: false,
        witnessed: true,
      });
      for (const shard of this.#shards) if (shard.primary === number) this.#newView(shard, number);
    });
  }

  /** Declares a running brick down, as in a partition. It later rejoins without a restart. */
  #partition(brick: RaceBrick): void {
    const { number, boot } = brick;
    if (!brick.running || !isReachable(this.#truth.bricks[number])) return;
    if (Object.values(this.#truth.bricks).filter(isReachable).length < brickCount) return;
    this.#command({ type: "brickDown", number, boot });
    this.#moveShards(brick);
    this.#later(() => this.#command({ type: "brickUp", number, boot }));
  }

  #moveShards(from: RaceBrick): void {
    const others = this.#bricks.filter((other) => other !== from && other.running);
    for (const shard of this.#shards) {
      if (shard.primary === from.number) this.#newView(shard, this.#prng.pick(others).number);
    }
  }

  /** Changes the primary, which learns the latest state. Pending entries may be dropped. */
  #newView(shard: RaceShard, primary: BrickNumber): void {
    shard.view += 1;
    shard.primary = primary;
    shard.walk = null;
    const brick = this.#bricks[primary - 1]!;
    brick.state = this.#truth;
    brick.stamps.advanceTo(this.#truth.gcEpoch);
    let lost = false;
    for (const accepted of shard.accepted) {
      lost ||= this.#prng.chance(0.2);
      if (!lost) continue;
      shard.accepted.delete(accepted);
      this.#name(accepted.key, accepted.holders, -1);
    }
  }

  // The steps of garbage collection.

  #lead(): void {
    const marked = new Set<number>();
    for (const [at, shard] of this.#shards.entries()) {
      if (shard.marked === this.#truth.gcEpoch) marked.add(at);
    }
    const state = this.#truth;
    const command = planGc(state, {
      nowMs: this.#tick,
      timing: { gcEveryMs: 0, gcUrgentEveryMs: 0 },
      marked,
      garbage: [{ wantedEpoch: state.gcEpoch + 1, urgent: true }],
    });
    if (command !== null) this.#command(command);
  }

  #stepWalk(shard: RaceShard): void {
    const primary = this.#bricks[shard.primary - 1]!;
    if (!this.#leads(primary, shard)) return;
    const { gcEpoch } = primary.state;
    if (primary.state.gc.marked >= gcEpoch || shard.marked >= gcEpoch) return;
    if (shard.walk?.epoch !== gcEpoch || shard.walk.view !== shard.view) {
      const walk = { epoch: gcEpoch, view: shard.view, next: 0, waiting: 0 };
      shard.walk = walk;
      const page = new MarkPage();
      for (const { key, holders } of shard.accepted) {
        if (key >= 0 && this.#rules.marksPending) page.add(keys[key]!, holders, copies);
      }
      this.#mark(shard, walk, page);
      return;
    }
    const { walk } = shard;
    if (walk.waiting > 0) return;
    if (walk.next >= grainsPerShard) {
      // The report to the leader is delayed like any other message.
      this.#later(() => {
        if (shard.walk === walk) shard.marked = Math.max(shard.marked, walk.epoch);
      });
      walk.waiting = 1;
      return;
    }
    const page = new MarkPage();
    const end = Math.min(walk.next + 4, grainsPerShard);
    for (; walk.next < end; walk.next += 1) {
      const key = shard.keys[walk.next]!;
      if (key >= 0) page.add(keys[key]!, shard.holders[walk.next]!, copies);
    }
    this.#mark(shard, walk, page);
  }

  #mark(shard: RaceShard, walk: NonNullable<RaceShard["walk"]>, page: MarkPage): void {
    const primary = this.#bricks[shard.primary - 1]!;
    for (const [number, asked] of page.byHolder(primary.state)) {
      walk.waiting += 1;
      this.#sendMarks(primary, shard, walk, number, asked);
    }
  }

  #sendMarks(
    primary: RaceBrick,
    shard: RaceShard,
    walk: NonNullable<RaceShard["walk"]>,
    number: BrickNumber,
    asked: readonly Buffer[],
  ): void {
    const brick = this.#bricks[number - 1]!;
    this.#later(() => {
      if (shard.walk !== walk) return;
      if (!isSteady(primary.state, number)) {
        walk.waiting -= 1;
        return;
      }
      if (!brick.running || this.#prng.chance(lossChance)) {
        if (this.#rules.marksAgain) this.#sendMarks(primary, shard, walk, number, asked);
        else walk.waiting -= 1;
        return;
      }
      this.#counts.operations += asked.length;
      brick.stamps.advanceTo(walk.epoch);
      for (const chunk of asked) {
        const key = chunk.readUInt32BE(28);
        if (brick.has[key] === 1) brick.stamps.stamp(placeOf(key));
      }
      this.#later(() => {
        walk.waiting -= 1;
      });
    });
  }

  #stepSweep(brick: RaceBrick): void {
    if (!brick.running) return;
    const before = this.#rules.sweepBefore(brick.state, brick.number, brick.boot);
    if (before === null || brick.stamps.newestEpoch > brick.state.gc.marked + 1) return;
    for (let count = 0; count < 8; count += 1) {
      const key = brick.sweepAt;
      brick.sweepAt = (key + 1) % keyCount;
      if (brick.has[key] === 0) continue;
      const stamp = brick.stamps.epochOf(placeOf(key));
      if (stamp !== null && stamp >= before) continue;
      this.#counts.operations += 1;
      this.#counts.dropped += 1;
      brick.has[key] = 0;
      if (brick.named[key] === 0) continue;
      this.#violation ??= `tick ${this.#tick}: brick ${brick.number} drops mapped chunk ${key}; epoch ${brick.state.gcEpoch}`;
    }
  }
}

function placeOf(key: number) {
  const segment = 1 + Math.floor(key / slotsPerSegment);
  return { segment, epoch: 1, offsetBytes: (key % slotsPerSegment) * 512 };
}

function facts(number: BrickNumber, boot: number) {
  const id = String(number).padStart(32, "0");
  const addresses = { peerAddress: "", portalAddress: "", apiAddress: "", domain: "" };
  return { number, uuid: id, boot, incarnation: `${boot}`, capacityBytes: 2 ** 30, ...addresses };
}

function foundCluster(): ClusterState {
  let state = emptyClusterState;
  const run = (command: Command) => {
    const applied = apply(state, command);
    if (!applied.result.ok) throw new Error(applied.result.fault.message);
    state = applied.state;
  };
  const { number: _, ...first } = facts(1, 1);
  run({
    type: "initCluster",
    clusterId: "0".repeat(32),
    shardCount,
    shardSpan: 1,
    level: 1,
    ...first,
  });
  for (let number = 2; number <= brickCount; number += 1) {
    const { boot: _boot, incarnation: _incarnation, ...brick } = facts(number, 1);
    const token = { id: `${number}`, hash: String(number).padStart(64, "0") };
    run({ type: "addJoinToken", ...token, lifeMs: 1000 });
    run({ type: "joinBrick", tokenId: token.id, tokenHash: token.hash, ...brick, spare: false });
    const start = { cut: false, discarded: false, witnessed: true };
    run({ type: "announceBrick", ...facts(number, 1), ...start });
  }
  return state;
}
