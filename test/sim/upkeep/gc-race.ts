import { noOwner } from "../../../brick/chunk/owner.ts";
import { type ClusterState, isReachable } from "../../../brick/cluster/cluster-state.ts";
import {
  isCheckDue,
  isDoubted,
  isSteady,
  isTooOld,
  markPassOf,
  markSourceOf,
  mayKeepMarks,
  sweepBefore,
} from "../../../brick/cluster/epochs.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { keyName } from "../../../brick/store/index/chunk-index.ts";
import { MarkPage } from "../../../brick/upkeep/gc/mark-page.ts";
import { planGc } from "../../../control/planning/gc-planner.ts";
import { apply } from "../../../control/state/cluster-machine.ts";
import type { Command } from "../../../control/state/commands.ts";
import { brickCount, facts, foundCluster, shardCount } from "./gc-race-cluster.ts";
import { RaceHolder } from "./gc-race-holder.ts";

/**
 * A fast model of garbage collection racing with writes and failures: millions of operations a
 * minute. It uses the product's GC logic, cluster state, index and marks. It has no network:
 * shards are tables, and messages take any time. Two rules must hold: no brick drops a copy that a
 * committed or accepted map record needs, even if the record names the wrong bricks, and no map
 * record commits that refers to a missing chunk.
 */

/** The rules of garbage collection. Tests replace them with wrong ones that must be caught. */
export interface RaceRules {
  readonly sweepBefore: typeof sweepBefore;
  readonly isTooOld: typeof isTooOld;
  /** Whether storing a chunk that already exists protects it from the next sweep. */
  readonly protectsHits: boolean;
  /** Whether the GC mark phase also covers map entries that are not committed yet. */
  readonly marksPending: boolean;
  /** Whether a GC mark message is resent if it gets no reply. */
  readonly marksAgain: boolean;
  readonly isCheckDue: typeof isCheckDue;
  readonly isDoubted: typeof isDoubted;
  readonly markSourceOf: typeof markSourceOf;
  readonly planGc: typeof planGc;
}

export const rightRules: RaceRules = {
  sweepBefore,
  isTooOld,
  protectsHits: true,
  marksPending: true,
  marksAgain: true,
  isCheckDue,
  isDoubted,
  markSourceOf,
  planGc,
};

export interface RaceReport {
  /** The number of simulated steps: chunk writes, map commits, GC marks, deletions and so on. */
  readonly operations: number;
  readonly hits: number;
  readonly refusedAsStale: number;
  readonly dropped: number;
  readonly epochs: number;
  readonly restarts: number;
  readonly wrongHints: number;
  readonly failedChecks: number;
  readonly diskFaults: number;
  readonly violation: string | null;
}

const grainsPerShard = 24;
const keyCount = 384;
const gatewayCount = 3;
const writesPerGateway = 6;
const copies = 2;
/** The longest usual message delay, in ticks. Rare delays last up to `longDelayMax`. */
const delayMax = 6;
const longDelayMax = 4000;
const longDelayChance = 0.004;
const stallMax = 600;
/** The chance that a GC mark message is lost and has to be resent. */
const lossChance = 0.02;

/** The first so many chunks come in pairs that have the same mark. */
const collidingKeys = 64;

/** The other chunks come in pairs that differ in their last bytes only, as fragments do. */
const keys = Array.from({ length: keyCount }, (_, key) => {
  const bytes = new Prng(1 + (key >> 1)).fill(Buffer.alloc(32));
  bytes.writeUInt16BE(key, key < collidingKeys ? 16 : 30);
  return bytes;
});
const numberOf = new Map(keys.map((key, number) => [keyName(key), number]));

interface RaceBrick {
  readonly number: BrickNumber;
  boot: number;
  running: boolean;
  /** The cluster state as the brick knows it. */
  state: ClusterState;
  holder: RaceHolder;
  /** A check or a sweep is running. */
  isBusy: boolean;
  checked: { epoch: number; hasPassed: boolean } | null;
  /** For each chunk, how many committed or accepted map records expect it on this brick. */
  readonly named: Uint16Array;
}

interface Accepted {
  readonly grain: number;
  /** The number of the chunk that is mapped, or -1 for an unmap. */
  readonly key: number;
  readonly holders: readonly BrickNumber[];
}

interface RaceShard {
  primary: BrickNumber;
  readonly keys: Int16Array;
  readonly holders: (readonly BrickNumber[])[];
  /** The bricks that each record names. They are usually its holders. */
  readonly hints: (readonly BrickNumber[])[];
  /** The holders that some replica's record has left out, since the grain was written. */
  readonly omitted: (readonly BrickNumber[])[];
  readonly accepted: Set<Accepted>;
  /** Nothing commits before this tick, because a backup replica does not answer. */
  stalledTo: number;
  walk: { pass: number; epoch: number; source: string; next: number; waiting: number } | null;
  /** The last epoch in which the present primary has made a whole pass. */
  ownEpoch: number;
  /** The last pass for which the leader knows that this shard's marks are complete. */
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
  readonly #counts = {
    operations: 0,
    hits: 0,
    refusedAsStale: 0,
    dropped: 0,
    restarts: 0,
    wrongHints: 0,
    failedChecks: 0,
    diskFaults: 0,
  };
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
      holder: new RaceHolder(this.#prng, this.#counts),
      isBusy: false,
      checked: null,
      named: new Uint16Array(keyCount),
    }));
    this.#gateways = Array.from({ length: gatewayCount }, () => state);
    this.#shards = Array.from({ length: shardCount }, (_, at) => ({
      primary: 1 + (at % brickCount),
      keys: new Int16Array(grainsPerShard).fill(-1),
      holders: Array.from({ length: grainsPerShard }, () => []),
      hints: Array.from({ length: grainsPerShard }, () => []),
      omitted: Array.from({ length: grainsPerShard }, () => []),
      accepted: new Set<Accepted>(),
      stalledTo: 0,
      walk: null,
      ownEpoch: 0,
      marked: 0,
    }));
    this.#wheel = Array.from({ length: longDelayMax + 1 }, () => []);
  }

  async run(operations: number): Promise<RaceReport> {
    for (let at = 0; at < gatewayCount * writesPerGateway; at += 1) this.#nextWrite(at);
    while (this.#counts.operations < operations && this.#violation === null) {
      const slot = this.#tick % this.#wheel.length;
      const events = this.#wheel[slot]!;
      this.#wheel[slot] = [];
      for (const event of events) event();
      this.#runBackground();
      this.#tick += 1;
      for (let turn = 0; turn < 8; turn += 1) await null;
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
      this.#learn(brick, this.#truth);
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
    if (prng.chance(0.006)) this.#spoilHint(prng.pick(this.#shards));
    for (const brick of this.#bricks) {
      if (brick.running && prng.chance(0.05)) brick.holder.checkpoint();
      if (brick.running && !brick.isBusy) void this.#checkOrSweep(brick);
    }
  }

  #learn(brick: RaceBrick, state: ClusterState): void {
    brick.state = state;
    brick.holder.marks.mayKeep = mayKeepMarks(state, brick.number, brick.boot);
    brick.holder.protection.advanceTo(state.gcEpoch);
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
      brick.holder.protection.advanceTo(gcEpoch);
      const { holder } = brick;
      const entry = holder.index.find(keys[key]!);
      if (entry === null) holder.write(keys[key]!);
      else this.#counts.hits += 1;
      if (this.#rules.protectsHits) holder.protection.protect(keys[key]!, noOwner, entry);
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
      const accepted: Accepted = { grain, key, holders };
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
    shard.hints[grain] = holders;
    shard.omitted[grain] = [];
    for (const number of holders) {
      if (this.#bricks[number - 1]!.holder.has(keys[key]!)) continue;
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

  /** Lets a record name bricks that lack its chunk, as a replica that missed a move does. */
  #spoilHint(shard: RaceShard): void {
    const grain = this.#prng.between(0, grainsPerShard - 1);
    const key = shard.keys[grain]!;
    // A check cannot notice a missing chunk beside another one that has the same mark.
    if (key < collidingKeys) return;
    const lacking = this.#bricks.filter(({ holder }) => !holder.has(keys[key]!));
    if (lacking.length < copies) return;
    // A record that is wrong already changes only with the replica that leads.
    if (shard.hints[grain] !== shard.holders[grain]) this.#newView(shard, shard.primary);
    this.#counts.wrongHints += 1;
    const right = this.#prng.chance(0.7) ? shard.holders[grain]!.slice(0, 1) : [];
    const named = new Set([...right, ...lacking.map(({ number }) => number)]);
    const hints = [...named].slice(0, copies);
    const isOmitted = (brick: BrickNumber) =>
      !hints.includes(brick) || shard.omitted[grain]!.includes(brick);
    shard.hints[grain] = hints;
    shard.omitted[grain] = shard.holders[grain]!.filter(isOmitted);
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
    brick.holder = new RaceHolder(this.#prng, this.#counts, brick.holder);
    brick.isBusy = false;
    brick.checked = null;
    this.#learn(brick, brick.state);
    // The brick serves from its log before the cluster has noted its return.
    const noticeAt =
      this.#tick + this.#prng.between(1, this.#prng.chance(0.3) ? stallMax : delayMax);
    this.#wheel[noticeAt % this.#wheel.length]!.push(() => {
      const { number, boot } = brick;
      this.#command({
        type: "announceBrick",
        ...facts(number, boot),
        cut: false,
        discarded: false,
        hasSurvivor: true,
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
    shard.primary = primary;
    shard.walk = null;
    shard.ownEpoch = 0;
    this.#learn(this.#bricks[primary - 1]!, this.#truth);
    // Another replica may have missed other moves, or none.
    for (const [grain, holders] of shard.holders.entries()) {
      if (this.#prng.chance(0.5)) shard.hints[grain] = holders;
    }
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
      if (shard.marked === markPassOf(this.#truth)) marked.add(at);
    }
    const state = this.#truth;
    const checks = new Map<BrickNumber, boolean>();
    for (const { number, checked } of this.#bricks) {
      if (checked?.epoch === state.gcEpoch) checks.set(number, checked.hasPassed);
    }
    const command = this.#rules.planGc(state, {
      checks,
      nowMs: this.#tick,
      timing: { gcEveryMs: 0, gcUrgentEveryMs: 0, transferAfterMs: Number.POSITIVE_INFINITY },
      marked,
      garbage: [{ wantedEpoch: state.gcEpoch + 1, urgent: true }],
    });
    if (command !== null) this.#command(command);
  }

  #stepWalk(shard: RaceShard): void {
    const primary = this.#bricks[shard.primary - 1]!;
    if (!this.#leads(primary, shard)) return;
    const { state } = primary;
    const [pass, epoch] = [markPassOf(state), state.gcEpoch];
    if (state.gc.marked >= epoch || state.gc.isChecking) return;
    if (shard.walk?.pass !== pass) {
      const source = this.#rules.markSourceOf(state, shard.ownEpoch === epoch);
      const walk = { pass, epoch, source, next: 0, waiting: 0 };
      shard.walk = walk;
      for (const { key, holders } of this.#rules.marksPending ? shard.accepted : []) {
        if (key >= 0) void this.#mark(shard, walk, { key, hints: holders }, "other");
      }
      return;
    }
    const { walk } = shard;
    if (walk.waiting > 0) return;
    if (walk.next >= grainsPerShard) {
      shard.ownEpoch = epoch;
      // The report to the leader is delayed like any other message.
      this.#later(() => {
        if (shard.walk === walk) shard.marked = Math.max(shard.marked, pass);
      });
      walk.waiting = 1;
      return;
    }
    const end = Math.min(walk.next + 4, grainsPerShard);
    for (; walk.next < end; walk.next += 1) {
      const key = shard.keys[walk.next]!;
      const record = { key, hints: shard.hints[walk.next]! };
      if (walk.source === "recheck" && !this.#rules.isDoubted(state, record.hints)) continue;
      if (key >= 0) void this.#mark(shard, walk, record, walk.source);
    }
  }

  async #mark(
    shard: RaceShard,
    walk: NonNullable<RaceShard["walk"]>,
    { key, hints }: { key: number; hints: readonly number[] },
    holdersSource: string,
  ): Promise<void> {
    const primary = this.#bricks[shard.primary - 1]!;
    const page = new MarkPage();
    page.add({ key: keys[key]!, owner: noOwner, holders: hints }, copies);
    const ask = async (number: BrickNumber, source: string) => {
      const brick = this.#bricks[number - 1]!;
      do {
        await this.#delay();
        if (shard.walk !== walk || !isSteady(primary.state, number)) return;
        if (!brick.running || this.#prng.chance(lossChance)) continue;
        this.#counts.operations += 1;
        page.noteAnswer(
          number,
          [{ key: keys[key]!, owner: noOwner }],
          await brick.holder.mark(walk.epoch, source, keys[key]!),
        );
        return;
      } while (this.#rules.marksAgain);
    };
    walk.waiting += 1;
    await Promise.all([...page.byHolder(primary.state).keys()].map((to) => ask(to, holdersSource)));
    await Promise.all([...page.byOtherBrick(primary.state).keys()].map((to) => ask(to, "other")));
    walk.waiting -= 1;
  }

  #delay(): Promise<void> {
    // An epoch has hundreds of these steps, so few of them may be as late as a message can be.
    const delay = this.#prng.between(1, this.#prng.chance(0.001) ? stallMax : 2);
    return new Promise((resolve) =>
      this.#wheel[(this.#tick + delay) % this.#wheel.length]!.push(resolve),
    );
  }

  async #checkOrSweep(brick: RaceBrick): Promise<void> {
    const { holder, state, number, boot } = brick;
    const mayGoOn = () => brick.running && brick.holder === holder;
    const pace = { stepChunks: 64, rest: () => this.#delay(), mayGoOn };
    const before = this.#rules.sweepBefore(state, number, boot);
    const { gcEpoch: epoch, gc } = state;
    brick.isBusy = true;
    if (before !== null && holder.marks.maySweep(gc.marked)) {
      await holder.marks.sweep({ epoch: gc.marked, before }, pace, (name) => {
        this.#noteDrop(brick, numberOf.get(name)!);
        return false;
      });
    } else if (brick.checked?.epoch !== epoch && this.#rules.isCheckDue(state, number, boot)) {
      const hasPassed = await holder.marks.check(epoch, pace);
      if (!hasPassed) this.#counts.failedChecks += 1;
      if (mayGoOn()) brick.checked = { epoch, hasPassed };
    }
    if (brick.holder === holder) brick.isBusy = false;
  }

  #noteDrop(brick: RaceBrick, key: number): void {
    this.#counts.operations += 1;
    this.#counts.dropped += 1;
    if (brick.named[key] === 0) return;
    // A copy that a replica did not name may go if enough others exist, even after a view change.
    let spare = 0;
    for (const { keys: mapped, omitted } of this.#shards) {
      for (const [grain, bricks] of omitted.entries()) {
        if (mapped[grain] !== key || !bricks.includes(brick.number)) continue;
        const others = this.#bricks.filter(
          (other) => other !== brick && other.holder.has(keys[key]!),
        );
        if (others.length >= copies) spare += 1;
      }
    }
    if (spare === brick.named[key]) return;
    this.#violation ??= `tick ${this.#tick}: brick ${brick.number} drops mapped chunk ${key}; epoch ${brick.state.gcEpoch}`;
  }
}
