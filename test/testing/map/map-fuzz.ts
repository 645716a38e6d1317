import { strict as check } from "node:assert";
import {
  brickOf,
  type ClusterState,
  grainsPerShardRun,
  isReachable,
} from "../../../brick/cluster/cluster-state.ts";
import type { MapService } from "../../../brick/map/map-service.ts";
import { changesOf, type Entry } from "../../../brick/map/messages/entry.ts";
import type { Replica } from "../../../brick/map/replica/replica-state.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import {
  type PlannedChange,
  planViews,
  type ShardReport,
} from "../../../control/planning/view-planner.ts";
import { apply } from "../../../control/state/cluster-machine.ts";
import type { Command } from "../../../control/state/commands.ts";
import { announcement } from "../../../control/state/testing/test-cluster.ts";
import { SimWorld } from "../../sim/platform/sim-platform.ts";
import { ChunkFates } from "./chunk-fates.ts";
import { type FuzzBrick, openBrick } from "./map-fuzz-brick.ts";
import { type Dials, drawDials } from "./map-fuzz-dials.ts";
import { type FuzzWorld, fuzzGrains } from "./map-fuzz-gateway.ts";
import { FuzzGateways, gatewayBrick } from "./map-fuzz-gateways.ts";
import { type RecoveryDeps, tryRecovery } from "./map-fuzz-recovery.ts";
import { firstState } from "./map-fuzz-state.ts";
import { checkEmpty, checkNoneUnread } from "./map-fuzz-upkeep.ts";
import { FuzzVolumes } from "./map-fuzz-volumes.ts";
import { ShardHistory } from "./map-history.ts";

const leaseMs = 150;
const downAfterMs = 100;
const examineEveryMs = 40;
/** A restarted brick may first receive a cluster state that is up to this many versions old. */
const statesBehindMax = 6;

interface BrickSlot {
  node: FuzzBrick | null;
  leaseEndMs: number;
  silentSinceMs: number;
  frozenUntilMs: number;
  /** Until this time the brick is cut off from the control plane, in both directions. */
  deafUntilMs: number;
  starting: boolean;
}

/** Runs map replicas under random faults, and checks their invariants. */
export class MapFuzz implements FuzzWorld {
  readonly world: SimWorld;
  readonly dials: Dials;
  readonly histories: ShardHistory[];
  readonly tag = { next: 0 };
  readonly volumes: FuzzVolumes;
  readonly counts = { crashes: 0, powerCuts: 0, recoveries: 0, views: 0, takeovers: 0 };
  /** The same seed always gives the same run. */
  readonly #prng: Prng;
  #states: ClusterState[] = [];
  readonly #slots = new Map<BrickNumber, BrickSlot>();
  readonly #recovering = new Set<number>();
  readonly #gateways: FuzzGateways;
  #faults = true;
  #ended = false;

  constructor(seed: number, fixedDials: Partial<Dials> = {}) {
    this.world = new SimWorld(seed);
    this.#prng = this.world.prng.fork();
    const dials = { ...drawDials(this.#prng.fork()), ...fixedDials };
    this.dials = dials;
    this.histories = Array.from(
      { length: dials.shards },
      (_, shard) => new ShardHistory(shard, new ChunkFates()),
    );
    this.#states.push(firstState(dials));
    this.volumes = new FuzzVolumes(
      this.#prng.fork(),
      this.histories,
      () => this.state,
      (change) => this.#change(change),
    );
    for (const brick of this.#bricks()) this.#slots.set(brick, newSlot());
    this.#gateways = new FuzzGateways(this, this.world, this.#bricks(), this.#prng.fork());
    this.world.isBug = ({ cause }) => cause !== "power";
  }

  get state(): ClusterState {
    return this.#states.at(-1)!;
  }

  primaryOf(shard: number): { brick: BrickNumber; view: number } {
    const { primary, view } = this.state.shards[shard]!;
    const brick = this.#prng.chance(0.1) ? this.#prng.pick(this.#bricks()) : primary;
    return { brick, view };
  }

  /** Injects faults for `troubleMs`, then heals everything and checks the result. */
  async run(troubleMs: number): Promise<void> {
    for (const brick of this.#bricks()) this.#start(brick);
    this.#every(15, () => this.#control());
    await this.world.runUntil(() => [...this.#slots.values()].every((slot) => slot.node !== null));
    this.#gateways.serve(this.volumes.volumes);
    this.#beginFaults();
    await this.world.runFor(troubleMs);
    await this.#healAndCheck();
    this.#ended = true;
  }

  #bricks(): BrickNumber[] {
    return Array.from({ length: this.dials.bricks }, (_, at) => at + 1);
  }

  #every(everyMs: number, action: () => void): void {
    if (everyMs === Number.POSITIVE_INFINITY) return;
    this.world.after(everyMs * (0.5 + this.#prng.unit()), () => {
      if (this.#ended) return;
      action();
      this.#every(everyMs, action);
    });
  }

  // Starting and running the simulated bricks.

  #start(brick: BrickNumber): void {
    const slot = this.#slots.get(brick)!;
    if (slot.node !== null || slot.starting || this.world.machine(brick).running) return;
    slot.starting = true;
    const platform = this.world.platform(brick);
    const all = [...this.#bricks(), gatewayBrick];
    platform.network.setPeers(new Map(all.map((brick) => [brick, `sim:${brick}`])));
    openBrick(brick, platform, this.#prng, (replica, entry) =>
      this.#committed(replica, entry),
    ).then(
      (node) => {
        slot.starting = false;
        slot.node = node;
        node.map.submit = async (note) => this.world.after(5, () => this.#decide(note));
        slot.silentSinceMs = 0;
        const behind = this.#prng.between(0, statesBehindMax);
        this.#tell(node, this.#states[Math.max(0, this.#states.length - 1 - behind)]!);
        this.#tellLater(node);
      },
      (error: unknown) => {
        this.world.clock.failure ??= { error };
      },
    );
  }

  #crash(brick: BrickNumber): void {
    const slot = this.#slots.get(brick)!;
    const machine = this.world.machine(brick);
    if (!machine.running) return;
    this.counts.crashes += 1;
    if (this.#prng.chance(0.2)) machine.kill();
    else machine.crash();
    slot.node = null;
    slot.starting = false;
    slot.frozenUntilMs = 0;
    const restartMs = this.#prng.between(1, this.dials.restartMsMax);
    this.world.after(restartMs, () => this.#start(brick));
  }

  /** Runs the action on the brick's own clock, so that a frozen brick runs it late. */
  #inBrick(node: FuzzBrick, delayMs: number, action: () => void): void {
    node.platform.clock.after(delayMs, action);
  }

  #tell(node: FuzzBrick, state: ClusterState): void {
    if (state.version <= node.state.version) return;
    node.state = state;
    node.map.onState(state);
  }

  #tellLater(node: FuzzBrick): void {
    const { state } = this;
    if (this.world.clock.nowMs < this.#slots.get(node.brick)!.deafUntilMs) return;
    this.#inBrick(node, this.#prng.unit() * this.dials.stateDelayMsMax, () =>
      this.#tell(node, state),
    );
  }

  // The control plane: the product's planning rules, applied at once without Raft.

  #isHeard(slot: BrickSlot): boolean {
    const { nowMs } = this.world.clock;
    return slot.node !== null && nowMs >= slot.frozenUntilMs && nowMs >= slot.deafUntilMs;
  }

  #control(): void {
    for (const [brick, slot] of this.#slots) this.#watch(brick, slot);
    for (let changed = true; changed;) {
      changed = false;
      for (const change of this.#plan()) if (this.#carryOut(change)) changed = true;
    }
  }

  #watch(brick: BrickNumber, slot: BrickSlot): void {
    const nowMs = this.world.clock.nowMs;
    const record = brickOf(this.state, brick)!;
    if (!this.#isHeard(slot)) {
      if (slot.silentSinceMs === 0) slot.silentSinceMs = nowMs;
      const gone = nowMs - slot.silentSinceMs >= downAfterMs && nowMs >= slot.leaseEndMs;
      if (gone && isReachable(record)) {
        this.#decide({ type: "brickDown", number: brick, boot: record.boot });
      }
      return;
    }
    slot.silentSinceMs = 0;
    const node = slot.node!;
    const { boot } = node.store.superblock;
    if (record.boot !== boot) this.#decide(announcement(brick, boot, { cut: node.cut }));
    else if (!isReachable(record)) this.#decide({ type: "brickUp", number: brick, boot });
    if (node.state.version < this.state.version) {
      this.#tellLater(node);
      return;
    }
    slot.leaseEndMs = nowMs + leaseMs;
    node.map.setLease(node.platform.clock.nowMs() + leaseMs);
  }

  #plan(): PlannedChange[] {
    const heard = new Set<BrickNumber>();
    const reports = new Map<number, ShardReport>();
    const damaged: [number, BrickNumber][] = [];
    for (const [brick, slot] of this.#slots) {
      if (!this.#isHeard(slot)) continue;
      if (brickOf(this.state, brick)!.boot !== slot.node!.store.superblock.boot) continue;
      heard.add(brick);
      for (const status of slot.node!.map.shardStatus()) {
        const shard = this.state.shards[status.shard]!;
        if (status.view !== shard.view) continue;
        if (status.damaged && !shard.damaged.includes(brick)) damaged.push([status.shard, brick]);
        const leads = brick === shard.primary;
        const known = reports.get(status.shard);
        const complete = status.complete && shard.candidates.includes(brick) ? [brick] : [];
        reports.set(status.shard, {
          view: shard.view,
          complete: [...(known?.complete ?? []), ...complete],
          released:
            (known?.released ?? false) ||
            (leads && (status.released === true || status.damaged === true)),
          empty: (known?.empty ?? false) || (leads && status.empty === true),
        });
      }
    }
    for (const [shard, brick] of damaged) {
      const { view } = this.state.shards[shard]!;
      this.#decide({ type: "markDamaged", shard, view, brick });
    }
    const { transferAfterMs } = this.dials;
    const nowMs = Math.floor(this.world.clock.nowMs);
    return planViews(this.state, {
      nowMs,
      transferAfterMs,
      heard,
      reports,
      stableVolumes: new Set<string>(),
      quiescent: false,
    });
  }

  #carryOut(change: PlannedChange): boolean {
    if (change.type === "release") {
      const slot = this.#slots.get(change.primary)!;
      const { node } = slot;
      if (node !== null && this.#isHeard(slot)) {
        this.#inBrick(node, this.#prng.unit() * 10, () =>
          node.map.release(change.shard, change.view),
        );
      }
      return false;
    }
    if (change.type === "recover") {
      this.#recover(change.shard, change.view, change.bricks);
      return false;
    }
    return this.#decide(change);
  }

  #decide(command: Command): boolean {
    const timed = apply(this.state, {
      type: "advanceTime",
      toMs: Math.floor(this.world.clock.nowMs),
    });
    const { state, result } = apply(timed.state, command);
    if (!result.ok || state === timed.state) return false;
    if (command.type === "changeView") this.counts.views += 1;
    this.#publish(state);
    return true;
  }

  #publish(state: ClusterState): void {
    this.#states.push(state);
    for (const { node } of this.#slots.values()) if (node !== null) this.#tellLater(node);
  }

  /** Changes volumes and snapshots directly, without commands: only the map is under test. */
  #change(change: Partial<ClusterState>): void {
    this.#publish({ ...this.state, ...change, version: this.state.version + 1 });
    this.#gateways.serve(this.volumes.volumes);
  }

  cutting(branch: number): number {
    return this.volumes.cutting(branch);
  }

  // Garbage collection and compaction.

  /** Runs the action at the brick that leads the shard, if it is up. */
  #atPrimary(shard: number, action: (node: FuzzBrick, replica: Replica) => void): void {
    const { primary } = this.state.shards[shard]!;
    const { node } = this.#slots.get(primary)!;
    if (node === null) return;
    this.#inBrick(node, 0, () => {
      const replica = this.#replica(primary, shard);
      if (replica !== undefined) action(node, replica);
    });
  }

  #walk(shard: number): void {
    this.#atPrimary(shard, (node, replica) => {
      node.upkeep.walk(replica, this.histories[shard]!, (grain) =>
        this.#gateways.race(shard, grain),
      );
    });
  }

  #rewrite(shard: number): void {
    this.#atPrimary(shard, (node, replica) => {
      this.tag.next += 1;
      const race = (grain: number) => this.#gateways.race(shard, grain);
      node.upkeep.rewrite(replica, this.histories[shard]!, this.tag.next, race);
    });
  }

  /** Checks the content of snapshots on every replica that has committed them. */
  #examineSnapshots(): void {
    const readers = this.volumes.snapshotReaders();
    for (const [shard, history] of this.histories.entries()) {
      for (const brick of this.#bricks()) {
        const replica = this.#replica(brick, shard);
        if (replica === undefined) continue;
        const known = history.readersKnownTo(replica, readers);
        history.examineReaders(replica, known, shard * grainsPerShardRun, fuzzGrains);
      }
    }
  }

  /**
   * After each commit, checks the changed grains in all volumes and snapshots. Otherwise the next
   * write would usually overwrite a wrong result before a look-up noticed it.
   */
  #examineChange(replica: Replica, entry: Entry): void {
    const history = this.histories[replica.shard]!;
    const known = history.readersKnownTo(replica, this.volumes.readers());
    for (const { grain, grainCount } of changesOf(entry)) {
      history.examineReaders(replica, known, grain, Math.min(fuzzGrains, Math.max(1, grainCount)));
    }
  }

  // Recovery, as the Raft leader runs it.

  #recover(shard: number, view: number, bricks: readonly BrickNumber[]): void {
    if (this.#recovering.has(shard)) return;
    this.#recovering.add(shard);
    const deps: RecoveryDeps = {
      state: () => this.state,
      ask: (brick, timeoutMs, ask) => this.#askBrick(brick, timeoutMs, ask),
      planner: () => [...this.#slots.values()].find((slot) => slot.node !== null)?.node?.map,
      decide: (command) => this.#decide(command),
    };
    const trying = tryRecovery(deps, shard, view, bricks).then((isDone) => {
      if (isDone) this.counts.recoveries += 1;
    });
    trying.finally(() => {
      this.world.after(this.#prng.between(5, 60), () => this.#recovering.delete(shard));
    });
  }

  /** Resolves to null on a timeout. The request may still be executed, even later. */
  #askBrick<T>(
    brick: BrickNumber,
    timeoutMs: number,
    ask: (map: MapService) => Promise<T>,
  ): Promise<T | null> {
    return new Promise((resolve) => {
      this.world.after(timeoutMs, () => resolve(null));
      const slot = this.#slots.get(brick)!;
      const { node } = slot;
      if (node === null || this.world.clock.nowMs < slot.deafUntilMs) return;
      const slow = this.#prng.chance(0.1) ? 500 : 5;
      this.#inBrick(node, this.#prng.unit() * slow, () => {
        ask(node.map).then((answer) => {
          this.#inBrick(node, this.#prng.unit() * slow, () => resolve(answer));
        });
      });
    });
  }

  // Fault injection.

  #beginFaults(): void {
    const { dials } = this;
    const { lossChance, duplicateChance, reorderChance } = dials;
    const all = [...this.#bricks(), gatewayBrick];
    this.world.network.setAll(all, { lossChance, duplicateChance, reorderChance });
    const every = (everyMs: number, action: () => void) =>
      this.#every(everyMs, () => {
        if (this.#faults) action();
      });
    every(dials.crashEveryMs, () => this.#crash(this.#prng.pick(this.#bricks())));
    every(dials.powerCutEveryMs, () => {
      this.counts.powerCuts += 1;
      for (const brick of this.#bricks()) this.#crash(brick);
    });
    every(dials.freezeEveryMs, () => this.#freeze(this.#prng.pick(this.#bricks())));
    every(dials.cutEveryMs, () => {
      const [from, to] = [this.#prng.pick(all), this.#prng.pick(all)];
      if (from === to) return;
      this.world.network.set(from, to, { cut: true });
      this.world.after(this.#prng.between(10, 400), () =>
        this.world.network.set(from, to, { cut: false }),
      );
    });
    every(dials.deafEveryMs, () => {
      const slot = this.#slots.get(this.#prng.pick(this.#bricks()))!;
      slot.deafUntilMs = this.world.clock.nowMs + this.#prng.between(10, 800);
    });
    every(dials.membersLostEveryMs, () => {
      for (const brick of this.#prng.pick(this.state.shards).members) {
        this.world.after(this.#prng.unit() * 20, () => this.#crash(brick));
      }
    });
    every(dials.strandEveryMs, () => this.#strand(this.#prng.between(0, dials.shards - 1)));
    every(dials.checkpointEveryMs, () => this.#checkpoint(this.#prng.pick(this.#bricks())));
    every(dials.takeoverEveryMs, () => {
      this.counts.takeovers += 1;
      this.#gateways.attach(this.#prng.pick(this.volumes.volumes));
    });
    const anyShard = () => this.#prng.between(0, dials.shards - 1);
    every(dials.volumesEveryMs, () => this.volumes.step(dials.chainChance));
    every(dials.walkEveryMs, () => this.#walk(anyShard()));
    every(dials.rewriteEveryMs, () => this.#rewrite(anyShard()));
    every(examineEveryMs, () => this.#examineSnapshots());
  }

  /** Sometimes cuts power right after a checkpoint, to catch one that is ahead of the log. */
  #checkpoint(brick: BrickNumber): void {
    const { node } = this.#slots.get(brick)!;
    if (node === null) return;
    this.#inBrick(node, 0, () => {
      node.store.checkpoint();
      if (!this.#prng.chance(0.1)) return;
      this.world.after(this.#prng.unit(), () => {
        if (this.#faults) this.#crash(brick);
      });
    });
  }

  /**
   * Isolates a primary so that its log diverges, then crashes it. After the other bricks have
   * continued without it, they crash too.
   */
  #strand(shard: number): void {
    const brick = this.state.shards[shard]!.primary;
    for (const peer of this.#bricks()) {
      if (peer === brick || this.#prng.chance(0.2)) continue;
      this.world.network.set(brick, peer, { cut: true });
      this.world.after(500, () => this.world.network.set(brick, peer, { cut: false }));
    }
    this.world.after(this.#prng.between(20, 200), () => {
      if (!this.#faults) return;
      this.#crash(brick);
      this.world.after(this.#prng.between(150, 500), () => {
        if (!this.#faults) return;
        for (const member of this.state.shards[shard]!.members) this.#crash(member);
      });
    });
  }

  #freeze(brick: BrickNumber): void {
    const slot = this.#slots.get(brick)!;
    if (slot.node === null || !this.#isHeard(slot)) return;
    const durationMs = this.#prng.between(10, 500);
    this.world.machine(brick).freeze(durationMs);
    slot.frozenUntilMs = this.world.clock.nowMs + durationMs;
  }

  async #healAndCheck(): Promise<void> {
    this.#faults = false;
    for (const slot of this.#slots.values()) slot.deafUntilMs = 0;
    const all = [...this.#bricks(), gatewayBrick];
    const calm = { lossChance: 0, duplicateChance: 0, reorderChance: 0, cut: false };
    this.world.network.setAll(all, calm);
    for (const brick of this.#bricks()) this.#start(brick);
    await this.world.runFor(300);
    this.#gateways.stopIssuing();
    await this.#settle();
    for (const shard of this.histories.keys()) this.#examine(shard);
    await this.#examineSpace();
  }

  async #settle(): Promise<void> {
    await this.world
      .runUntil(() => this.#gateways.areIdle && this.#isSettled(), 30_000)
      .catch((error) => {
        throw new Error(`it does not settle: ${this.#describe()}`, { cause: error });
      });
  }

  /** Checks that GC leaves no unread record, and no record at all once all readers are gone. */
  async #examineSpace(): Promise<void> {
    this.volumes.endAllCuts();
    await this.#collectGarbage();
    const written = this.volumes.volumes.map(({ branch }) => branch);
    const leaders = this.state.shards.map(({ primary }, shard) => this.#replica(primary, shard)!);
    for (const leader of leaders) checkNoneUnread(leader, this.volumes.readers(), written);
    this.#change({ volumes: {}, snapshots: [] });
    await this.#collectGarbage();
    for (const leader of leaders) checkEmpty(leader);
  }

  /** Runs GC repeatedly, because dropping some records can leave others without a reader. */
  async #collectGarbage(): Promise<void> {
    await this.world.runFor(500);
    for (let walk = 0; walk < 3; walk += 1) {
      for (const shard of this.histories.keys()) this.#walk(shard);
      await this.world.runFor(500);
      await this.#settle();
    }
  }

  /** Whether every shard has all its replicas, and these have committed everything. */
  #isSettled(): boolean {
    return this.state.shards.every((record, shard) => {
      if (record.chain.length > 0 || record.candidates.length > 0) return false;
      return record.members.every((brick) => {
        const replica = this.#replica(brick, shard);
        return replica?.metadata.commitOp === this.histories[shard]!.lastOp;
      });
    });
  }

  #replica(brick: BrickNumber, shard: number): Replica | undefined {
    const replicas = this.#slots.get(brick)!.node?.map.replicas() ?? [];
    return [...replicas].find((replica) => replica.shard === shard);
  }

  #describe(): string {
    const shards = this.state.shards.map((record, shard) => {
      const replicas = this.#bricks().map((brick) => {
        const replica = this.#replica(brick, shard);
        if (replica === undefined) return `${brick}: none`;
        const { metadata: of, role, view } = replica;
        const ops = `${of.baseOp}/${of.overlayFrom}/${of.commitOp}/${of.lastOp}`;
        return `${brick}: ${role.is} view ${view?.view} promised ${of.promised} accepted ${of.accepted} ops ${ops}`;
      });
      return `${JSON.stringify(record)} ${replicas.join("; ")}; last ${this.histories[shard]!.lastOp}`;
    });
    return shards.join("\n");
  }

  #examine(shard: number): void {
    for (const brick of this.state.shards[shard]!.members) {
      const replica = this.#replica(brick, shard)!;
      check.equal(replica.metadata.overlayFrom, 0, `member ${brick} is not complete`);
      const history = this.histories[shard]!;
      const written = this.volumes.volumes.map(({ branch }) => branch);
      history.examine(replica, written);
      const readers = this.volumes.readers();
      history.examineReaders(replica, readers, shard * grainsPerShardRun, fuzzGrains);
    }
  }

  /** When an entry first commits, checks that every brick of the view has its chunk. */
  #committed(replica: Replica, entry: Entry): void {
    const first = this.histories[replica.shard]!.commit(replica, entry);
    if (first) this.#examineChange(replica, entry);
    if (!first || entry.inlineBytes === 0) return;
    check.equal(replica.role.is, "primary", "somebody else has committed before the primary");
    for (const brick of [...replica.view!.members, ...replica.view!.candidates]) {
      const { node } = this.#slots.get(brick)!;
      check.ok(
        node === null || node.store.chunks.has(entry.key!),
        `brick ${brick} lacks the chunk`,
      );
    }
  }
}

function newSlot(): BrickSlot {
  return {
    node: null,
    leaseEndMs: 0,
    silentSinceMs: 0,
    frozenUntilMs: 0,
    deafUntilMs: 0,
    starting: false,
  };
}
