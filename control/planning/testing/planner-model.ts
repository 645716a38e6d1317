import assert from "node:assert/strict";
import * as fc from "fast-check";
import type { ShardRecord } from "../../../brick/cluster/cluster-state.ts";
import { pinsWithSpace } from "../../../brick/cluster/placement/pins.ts";
import { noPressure } from "../../../brick/cluster/space/brick-space.ts";
import { nextQuiescence, type Quiescence } from "../../membership/quiescence.ts";
import { noHealth } from "../../state/bricks/brick-commands.ts";
import { chainBricks, chainViewsMax, replicasNow } from "../../state/shards/shard-commands.ts";
import { TestCluster, uuid } from "../../state/testing/test-cluster.ts";
import {
  type PlanInput,
  type PlannedChange,
  planViews,
  type ShardReport,
} from "../view-planner.ts";

export const transferAfterMs = 60_000;

/**
 * A model for checking the planner, in which each replica is a set of ops. An op commits atomically
 * on every member and candidate of the view, and only a truncated log loses ops.
 */
export class Model extends TestCluster {
  nowMs = 1;
  readonly committed: number[];
  /** held[shard][brick]: the ops that the brick's replica holds. */
  readonly held: Map<number, Set<number>>[];
  /** Per shard and brick: the newest view that the replica has entered, and its op number then. */
  readonly begun: Map<number, { view: number; op: number }>[];
  /** Per shard and brick: the newest view that the replica has promised to join in a recovery. */
  readonly promised: Map<number, number>[];
  readonly released = new Set<number>();
  /** Per shard, the last view for which reports were made. */
  readonly #reported = new Map<number, number>();
  /** Volumes whose gateway is treated as long-standing, so that shards may move to it. */
  readonly stableVolumes = new Set<string>();
  #quiescence: Quiescence | null = null;

  constructor(brickCount: number, shardCount: number, shardSpan = 1) {
    super(brickCount, shardCount, shardSpan);
    this.committed = this.state.shards.map(() => 0);
    this.held = this.state.shards.map(() => new Map());
    this.promised = this.state.shards.map(() => new Map());
    this.begun = this.state.shards.map(() => new Map([[1, { view: 1, op: 0 }]]));
  }

  holds(shard: number, brick: number): Set<number> {
    const bricks = this.held[shard]!;
    if (!bricks.has(brick)) bricks.set(brick, new Set());
    return bricks.get(brick)!;
  }

  write(number: number): void {
    const shard = this.state.shards[number]!;
    const brick = this.state.bricks[shard.primary]!;
    const replicas = [...shard.members, ...shard.candidates];
    const answers = replicas.every(
      (replica) =>
        this.state.bricks[replica]!.reachable &&
        (this.promised[number]!.get(replica) ?? 0) <= shard.view,
    );
    if (!answers || brick.boot !== shard.primaryBoot || shard.damaged.length > 0) return;
    this.committed[number]! += 1;
    for (const brick of replicas) this.holds(number, brick).add(this.committed[number]!);
  }

  isComplete(number: number, brick: number): boolean {
    return this.holds(number, brick).size === this.committed[number];
  }

  input(): PlanInput {
    const up = Object.values(this.state.bricks).filter((brick) => brick.reachable);
    const reports = new Map<number, ShardReport>();
    for (const [number, shard] of this.state.shards.entries()) {
      const complete = shard.candidates.filter((brick) => this.isComplete(number, brick));
      const released = this.released.has(number);
      const empty = this.committed[number] === 0;
      // Model the reporting delay: a new view is first reported one planning round later.
      const isNews = this.#reported.get(number) !== shard.view;
      this.#reported.set(number, shard.view);
      if (isNews) continue;
      // Only a candidate that was sent everything may report that it is complete.
      reports.set(number, {
        view: shard.view,
        complete: shard.transfer ? complete : [],
        released,
        empty,
      });
    }
    const heard = new Set(up.map((brick) => brick.number));
    const { nowMs, stableVolumes } = this;
    this.#quiescence = nextQuiescence(this.#quiescence, this.state, heard, nowMs);
    const quiescent =
      this.#quiescence !== null && nowMs - this.#quiescence.sinceMs >= transferAfterMs;
    return { nowMs, transferAfterMs, heard, reports, stableVolumes, quiescent };
  }

  /** Copies older ops from primaries to candidates, in views that allow the transfer. */
  transfer(): void {
    for (const [number, shard] of this.state.shards.entries()) {
      const primary = this.state.bricks[shard.primary]!;
      if (!shard.transfer || !primary.reachable || primary.boot !== shard.primaryBoot) continue;
      for (const brick of shard.candidates) {
        if (!this.state.bricks[brick]!.reachable || shard.damaged.includes(brick)) continue;
        for (const op of this.holds(number, shard.primary)) this.holds(number, brick).add(op);
      }
    }
  }

  plan(): number {
    const changes = planViews(this.state, this.input());
    const shards = new Set(changes.map((change) => change.shard));
    assert.equal(shards.size, changes.length, "one step a shard");
    let carriedOut = 0;
    for (const change of changes) if (this.carryOut(change)) carriedOut += 1;
    return carriedOut;
  }

  carryOut(change: PlannedChange): boolean {
    if (change.type === "release") {
      this.released.add(change.shard);
      return true;
    }
    if (change.type === "recover") return this.recover(change.shard);
    if (change.type === "setTransfer") {
      this.ok(change);
      return true;
    }
    const before = this.state.shards[change.shard]!;
    this.ok(change);
    this.begin(change.shard, before);
    return true;
  }

  begin(number: number, before: ShardRecord): void {
    const shard = this.state.shards[number]!;
    assert.equal(shard.view, before.view + 1);
    this.released.delete(number);
    for (const brick of shard.members) {
      assert.ok(this.isComplete(number, brick), `member ${brick} of shard ${number} lacks ops`);
    }
    assert.ok(shard.chain.length <= chainViewsMax);
    const wanted = replicasNow(this.state)(number);
    const whole = shard.candidates.length === 0 && shard.members.length >= wanted;
    assert.equal(shard.chain.length === 0, whole, "the chain is empty exactly while whole");
    for (const brick of [...shard.members, ...shard.candidates]) {
      this.begun[number]!.set(brick, { view: shard.view, op: this.committed[number]! });
    }
  }

  /**
   * Recovers a shard from the reachable bricks of its recent views (docs/internals/replication.md).
   */
  recover(number: number): boolean {
    const shard = this.state.shards[number]!;
    const bricks = chainBricks(shard).filter((brick) => this.state.bricks[brick]!.reachable);
    for (const brick of bricks) this.promised[number]!.set(brick, shard.view + 1);
    const sound = bricks.filter((brick) => !shard.damaged.includes(brick));
    const views = [...shard.chain, shard];
    const reported = (view: { members: readonly number[]; candidates: readonly number[] }) =>
      [...view.members, ...view.candidates].some((brick) => sound.includes(brick));
    const all = Object.values(this.state.bricks).every(
      (brick) => brick.status === "failed" || brick.reachable,
    );
    if (!all && !views.every(reported)) return false;
    const begun = bricks.flatMap((brick) => this.begun[number]!.get(brick) ?? []);
    const newest = Math.max(...begun.map(({ view }) => view));
    const union = new Set(bricks.flatMap((brick) => [...this.holds(number, brick)]));
    let end = 0;
    for (const brick of bricks) {
      const at = this.begun[number]!.get(brick);
      if (at?.view === newest) end = Math.max(end, at.op, ...this.holds(number, brick));
    }
    for (let op = 1; op <= end; op += 1) if (!union.has(op)) return false;
    assert.equal(end, this.committed[number], "recovery finds every committed op");
    const primary = bricks[0]!;
    this.held[number]!.set(primary, union);
    this.ok({
      type: "changeView",
      shard: number,
      expect: shard.view,
      primary,
      members: [primary],
      candidates: bricks.slice(1),
      transfer: true,
      completed: [],
      released: false,
      recovery: true,
    });
    this.begin(number, shard);
    return true;
  }

  /** Attaches the volume to the brick, and creates it first if necessary. */
  attach(name: string, brick: number): void {
    const id = uuid(Number.parseInt(name, 36));
    if (this.state.volumes[name] === undefined) {
      const rest = { sizeBytes: 2 ** 30, copies: 2, degradedWrites: true };
      this.ok({ type: "createVolume", name, uuid: id, ...rest });
    }
    const { boot } = this.state.bricks[brick]!;
    const held = this.state.attachments[id];
    // If the current gateway is still up, it must submit the handover command itself.
    const holder = held === undefined ? undefined : this.state.bricks[held.brick];
    const by = holder?.reachable && holder.boot === held!.boot ? held! : { brick, boot };
    const expectEpoch = held?.epoch ?? 0;
    const asked = { brick: by.brick, boot: by.boot };
    this.ok({ type: "attach", uuid: id, brick, boot, expectEpoch, by: asked });
  }

  /** Marks the brick's file system as full or not full. */
  setFull(number: number, full: boolean): void {
    const { capacityBytes, usedBytes } = this.state.bricks[number]!;
    const space = { capacityBytes, usedBytes, full, pressure: { ...noPressure, outOfSpace: full } };
    this.ok({ type: "brickSpace", number, ...space, health: noHealth });
  }

  /** Makes the brick report this share of its capacity as used. */
  fill(number: number, share: number): void {
    const { capacityBytes } = this.state.bricks[number]!;
    const space = { capacityBytes, usedBytes: Math.floor(capacityBytes * share), full: false };
    this.run({ type: "brickSpace", number, ...space, pressure: noPressure, health: noHealth });
  }

  /** The shards of a volume. */
  shardsOf(name: string): ShardRecord[] {
    const numbers = this.state.volumes[name]!.shards;
    return numbers.map((number) => this.state.shards[number]!);
  }

  settle(): void {
    for (let round = 0, quiet = 0; round < 800; round += 1) {
      this.transfer();
      quiet = this.plan() === 0 ? quiet + 1 : 0;
      if (quiet === 2) return;
    }
    assert.fail("the plans do not come to an end");
  }

  assertWhole(): void {
    for (const [number, shard] of this.state.shards.entries()) {
      const what = `shard ${number}: ${JSON.stringify(shard)}`;
      assert.equal(shard.members.length, replicasNow(this.state)(number), what);
      assert.deepEqual([...shard.candidates, ...shard.chain], [], what);
      assert.equal(shard.shortSinceMs, 0, what);
      const pins = pinsWithSpace(this.state, number);
      assert.ok(
        pins.every((pin) => shard.members.includes(pin)),
        `${what}; pinned bricks ${pins}`,
      );
      assert.ok(this.isComplete(number, shard.primary), what);
      const before = this.committed[number]!;
      this.write(number);
      assert.equal(this.committed[number], before + 1, `it takes writes; ${what}`);
    }
  }
}

/** A cluster with only empty shards, in which the planner has nothing left to do. */
export function emptyModel(brickCount: number, shardCount: number, shardSpan = 1): Model {
  const cluster = new Model(brickCount, shardCount, shardSpan);
  cluster.settle();
  return cluster;
}

export function model(brickCount: number, shardCount = 4, shardSpan = 1): Model {
  const made = emptyModel(brickCount, shardCount, shardSpan);
  made.assertWhole();
  return made;
}

export function writeAll(cluster: Model): void {
  for (const number of cluster.state.shards.keys()) cluster.write(number);
}

export function ledBy(cluster: Model, number: number): number {
  return cluster.state.shards.filter((shard) => shard.primary === number).length;
}

/** Random cluster events for property tests. */
export const event = fc.oneof(
  { weight: 6, arbitrary: fc.record({ kind: fc.constant("write" as const), at: fc.nat(3) }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant("down" as const), at: fc.nat(4) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("up" as const), at: fc.nat(4) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("restart" as const), at: fc.nat(4) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("cut" as const), at: fc.nat(4) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("wait" as const), at: fc.nat(2) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("transfer" as const), at: fc.nat(2) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("attach" as const), at: fc.nat(14) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("pin" as const), at: fc.nat(14) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("full" as const), at: fc.nat(4) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("stand" as const), at: fc.nat(2) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("fill" as const), at: fc.nat(14) }) },
  { weight: 6, arbitrary: fc.record({ kind: fc.constant("plan" as const), at: fc.nat(2) }) },
);

export function happen(cluster: Model, { kind, at }: { kind: string; at: number }): void {
  const bricks = Object.values(cluster.state.bricks);
  const brick = bricks[at % bricks.length]!;
  if (kind === "write") cluster.write(at % cluster.state.shards.length);
  if (kind === "down" && brick.reachable) cluster.down(brick.number);
  if (kind === "up" && !brick.reachable) cluster.up(brick.number);
  if (kind === "restart") cluster.announce(brick.number, brick.boot + 1);
  if (kind === "attach" && brick.reachable) cluster.attach(`disk${at % 3}`, brick.number);
  if (kind === "pin") {
    // `run` tolerates the refusal if the volume does not exist yet or nothing changes.
    cluster.run({ type: "pinVolume", name: `disk${at % 3}`, brick: at < 3 ? null : brick.number });
  }
  if (kind === "stand")
    for (const uuid of Object.keys(cluster.state.attachments)) cluster.stableVolumes.add(uuid);
  if (kind === "full") cluster.setFull(brick.number, !brick.full);
  if (kind === "fill") cluster.fill(brick.number, (at % 3) / 2);
  if (kind === "cut") cut(cluster, brick.number);
  if (kind === "wait") cluster.nowMs += (transferAfterMs / 2) * at;
  if (kind === "transfer") cluster.transfer();
  if (kind === "plan") cluster.plan();
}

/** Restarts the brick with a truncated log, if the shard's other replicas hold the lost ops. */
function cut(cluster: Model, number: number): void {
  for (const [at, bricks] of cluster.held.entries()) {
    const chain = chainBricks(cluster.state.shards[at]!);
    const ops = [...(bricks.get(number) ?? [])].sort((a, b) => b - a);
    for (const op of ops.slice(0, 3)) {
      const elsewhere = chain.some((brick) => brick !== number && cluster.holds(at, brick).has(op));
      if (!elsewhere) break;
      bricks.get(number)!.delete(op);
    }
  }
  cluster.announce(number, cluster.state.bricks[number]!.boot + 1, { cut: true });
}
