import assert from "node:assert/strict";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import type { ReplicaReport } from "../../brick/map/replica/merge-plan.ts";
import { Calls } from "../../brick/rpc/calls.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { noLineage, withStart } from "../../brick/store/lineage.ts";
import type { SnapshotRequest, SnapshotTaken } from "../../brick/volume/attach/snapshot-taker.ts";
import { SimWorld } from "../../test/sim/platform/sim-platform.ts";
import { Control } from "../control.ts";
import type { ShardStatus } from "../membership/keepalive.ts";
import type { MapControl } from "../membership/map-control.ts";
import type { RaftCallbacks, RaftPort } from "../raft/raft-port.ts";
import type { Configuration, MembershipChange } from "../raft/raft-types.ts";
import { noHealth } from "../state/bricks/brick-commands.ts";
import { emptyClusterState } from "../state/cluster-machine.ts";
import { uuid } from "../state/testing/test-cluster.ts";

const clusterId = uuid(1000);

/** A fake Raft: one shared log, and a leader that needs a majority of the voters. */
class LogOracle {
  readonly world: SimWorld;
  readonly log: Buffer[] = [];
  readonly nodes = new Map<BrickNumber, OracleNode>();
  readonly isolated = new Set<BrickNumber>();
  members: Configuration = { voters: [1], learners: [] };
  leader: BrickNumber = 0;
  term = 0;
  #leaderlessRounds = 0;

  constructor(world: SimWorld) {
    this.world = world;
    this.#round();
  }

  /** Whether the brick is running and can reach a majority of the voters. */
  hasQuorum(brick: BrickNumber): boolean {
    const { voters } = this.members;
    if (!this.nodes.has(brick)) return false;
    const reached = voters.filter(
      (voter) =>
        this.nodes.has(voter) &&
        (voter === brick || (!this.isolated.has(brick) && !this.isolated.has(voter))),
    );
    return reached.length * 2 > voters.length;
  }

  deliver(): void {
    for (const node of this.nodes.values()) {
      if (this.leader === 0) continue;
      if (node.brick === this.leader) node.catchUp(this.log);
      else this.world.after(this.world.prng.between(1, 120), () => this.#follow(node));
    }
  }

  /** Each follower learns of commits after its own random delay. */
  #follow(node: OracleNode): void {
    const { brick } = node;
    if (this.leader === 0 || this.nodes.get(brick) !== node) return;
    if (!this.isolated.has(brick) && !this.isolated.has(this.leader)) node.catchUp(this.log);
  }

  #round(): void {
    if (this.leader !== 0 && !this.hasQuorum(this.leader)) this.leader = 0;
    if (this.leader !== 0) this.#leaderlessRounds = 0;
    else if ((this.#leaderlessRounds += 1) >= 6) {
      this.leader = this.members.voters.find((voter) => this.hasQuorum(voter)) ?? 0;
      const node = this.nodes.get(this.leader);
      this.term += 1;
      node?.catchUp(this.log);
      node?.setRole(true);
    }
    this.deliver();
    this.world.after(50, () => this.#round());
  }
}

class OracleNode implements RaftPort {
  readonly brick: BrickNumber;
  readonly #oracle: LogOracle;
  readonly #callbacks: RaftCallbacks;
  /** Whether this node believes that it leads. It may already have been deposed. */
  #leads = false;
  #applied = 0;

  constructor(oracle: LogOracle, brick: BrickNumber, callbacks: RaftCallbacks) {
    this.#oracle = oracle;
    this.brick = brick;
    this.#callbacks = callbacks;
    oracle.nodes.set(brick, this);
  }

  setRole(leads: boolean): void {
    this.#leads = leads;
    this.#callbacks.onRoleChange(leads, this.#oracle.term);
  }

  catchUp(log: readonly Buffer[]): void {
    if (this.brick !== this.#oracle.leader && this.#leads) this.setRole(false);
    const fresh = log.slice(this.#applied);
    this.#applied = log.length;
    if (fresh.length > 0) this.#callbacks.apply(fresh);
  }

  propose(payload: Buffer): Promise<{ ok: boolean }> {
    return this.#inQuorum(() => {
      this.#oracle.log.push(payload);
      this.#oracle.deliver();
    });
  }

  readBarrier(): Promise<{ ok: boolean }> {
    return this.#inQuorum(() => {});
  }

  receive(): void {}

  leader(): BrickNumber {
    return this.#leads
      ? this.brick
      : this.#oracle.isolated.has(this.brick)
        ? 0
        : this.#oracle.leader;
  }

  isLeader(): boolean {
    return this.#leads;
  }

  term(): number {
    return this.#oracle.term;
  }

  members(): Configuration {
    return this.#oracle.members;
  }

  async change({ type, brick }: MembershipChange): Promise<boolean> {
    const { ok } = await this.#inQuorum(() => {});
    if (!ok) return false;
    const without = (list: readonly BrickNumber[]) => list.filter((member) => member !== brick);
    let { voters, learners } = this.#oracle.members;
    [voters, learners] = [without(voters), without(learners)];
    if (type === "promote") voters = [...voters, brick];
    else if (type !== "remove") learners = [...learners, brick];
    this.#oracle.members = { voters, learners };
    return true;
  }

  transferLeadership(): void {}

  resign(): void {}

  /** This fake Raft has no per-brick log, so it does not support forcing a quorum. */
  logEnd = () => ({ lastTerm: 0, lastIndex: 0, isWhole: false });
  storedIndex = () => 0;
  unapplied = () => [];
  force(): void {
    throw new Error("the oracle's quorum cannot be forced");
  }

  async close(): Promise<void> {
    this.#oracle.nodes.delete(this.brick);
  }

  #inQuorum(then: () => void): Promise<{ ok: boolean }> {
    return new Promise((resolve) => {
      this.#oracle.world.after(2, () => {
        const leads = this.#leads && this.#oracle.leader === this.brick;
        if (!leads || !this.#oracle.hasQuorum(this.brick)) {
          this.#oracle.world.after(500, () => resolve({ ok: false }));
          return;
        }
        then();
        resolve({ ok: true });
      });
    });
  }
}

/** Fake map replicas without data: a candidate is complete as soon as its transfer is allowed. */
class EmptyMap implements MapControl {
  state: ClusterState | null = null;
  readonly brick: BrickNumber;
  readonly released = new Map<number, number>();
  assembled = 0;

  constructor(brick: BrickNumber) {
    this.brick = brick;
  }

  shardStatus(): ShardStatus[] {
    const statuses: ShardStatus[] = [];
    for (const [shard, { view, primary, candidates, transfer }] of (
      this.state?.shards ?? []
    ).entries()) {
      if (candidates.includes(this.brick) && transfer)
        statuses.push({ shard, view, complete: true });
      if (primary !== this.brick) continue;
      const released = this.released.get(shard) === view;
      statuses.push({ shard, view, empty: true, ...(released ? { released } : {}) });
    }
    return statuses;
  }

  release(shard: number, view: number): void {
    this.released.set(shard, view);
  }

  async discardReplicas(): Promise<void> {}

  keepReadersOf(): void {}

  async report(_shard: number, view: number): Promise<ReplicaReport> {
    const ops = { baseOp: 0, commitOp: 0, lastOp: 0, pendingFrom: 1 };
    return { ...emptyLog, ...ops, brick: 1, promised: view, overlays: [], damaged: false };
  }

  planMerge({ chain, reports }: Parameters<MapControl["planMerge"]>[0]) {
    const covered = chain.every(({ members, candidates }) =>
      [...members, ...candidates].some((replica) => reports.has(replica)),
    );
    const [brick] = reports.keys();
    if (!covered || brick === undefined)
      return { ok: false as const, reason: "a view without a reporter" };
    const plan = { ...emptyLog, leader: brick, endOp: 0, steps: [], windowsOp: 0 };
    return { ok: true as const, brick, plan };
  }

  async mergeLogs(): Promise<boolean> {
    this.assembled += 1;
    return true;
  }
}

const emptyLog = { accepted: 0, windows: "", starts: [] };

interface Brick {
  control: Control;
  map: EmptyMap;
  leaseUntilMs: number;
}

export function addressesOf(number: BrickNumber) {
  const host = `10.0.0.${number}`;
  return { peer: `${host}:1`, portal: `${host}:2`, api: `${host}:3` };
}

/** Simulated bricks with the real control plane, a fake Raft and no data. */
export class ControlCluster {
  readonly world: SimWorld;
  readonly oracle: LogOracle;
  readonly bricks = new Map<BrickNumber, Brick>();
  readonly #boots = new Map<BrickNumber, number>();
  /** Whether every brick reports itself full. */
  full = false;
  readonly changed = new Set<string>();
  /** Volumes whose snapshots currently fail. */
  readonly stuck = new Set<string>();
  /** How far the bricks' wall clocks have been set forward. */
  wallAheadMs = 0;
  /** A starting brick's Raft log opens only once this has finished. */
  whileRaftOpens = async () => {};

  constructor(seed: number) {
    this.world = new SimWorld(seed);
    this.oracle = new LogOracle(this.world);
  }

  async start(number: BrickNumber, cut = false, addresses = addressesOf(number)): Promise<Brick> {
    const platform = this.world.platform(number);
    const boot = (this.#boots.get(number) ?? 0) + 1;
    this.#boots.set(number, boot);
    platform.network.setBoot(boot);
    const map = new EmptyMap(number);
    const brick = { map, leaseUntilMs: Number.NEGATIVE_INFINITY } as Brick;
    const { clock } = platform;
    const wallMs = () => clock.wallMs() + this.wallAheadMs;
    const seeds = new Map([...this.bricks.keys()].map((number) => [number, `10.0.0.${number}:1`]));
    const opening = Control.open({
      platform: Object.create(platform, {
        clock: { value: Object.create(clock, { wallMs: { value: wallMs } }) },
      }),
      calls: new Calls(platform),
      refuse: (why) => platform.crash(new Error(why)),
      superblock: {
        clusterId,
        brick: number,
        uuid: uuid(number),
        boot,
        lineage: withStart(noLineage, platform.prng.fill(Buffer.alloc(8)).toString("hex")),
      },
      addresses,
      ...(number === 1 && boot === 1 ? { bootstrap: { shardCount: 8, shardSpan: 2 } } : {}),
      seeds,
      cut,
      map,
      space: () => ({ capacityBytes: 2 ** 30, usedBytes: 0, full: this.full }),
      health: () => noHealth,
      changedVolumes: () => [...this.changed],
      takeSnapshot: (request) => this.#takeSnapshot({ brick: number, boot }, request),
      onState: (state) => {
        map.state = state;
      },
      onLease: (untilMs) => {
        brick.leaseUntilMs = untilMs;
      },
      openRaft: async (_bootstrap, callbacks) => {
        await this.whileRaftOpens();
        return new OracleNode(this.oracle, number, callbacks);
      },
    });
    brick.control = await this.world.complete(opening);
    this.bricks.set(number, brick);
    return brick;
  }

  /** Takes a snapshot of volumes without data. */
  async #takeSnapshot(
    by: { brick: BrickNumber; boot: number },
    request: SnapshotRequest,
  ): Promise<SnapshotTaken> {
    const { control } = this.bricks.get(by.brick)!;
    const begun = await control.submit({ type: "beginSnapshot", ...request, by });
    if (!begun.ok) return begun;
    const ok = !request.uuids.some((uuid) => this.stuck.has(uuid));
    const ended = await control.submit({ type: "endSnapshot", id: request.id, ok });
    if (ok) return ended;
    return { ok, fault: { code: "unavailable", message: "a volume is stuck" } };
  }

  crash(number: BrickNumber): void {
    this.world.machine(number).crash();
    this.oracle.nodes.delete(number);
    if (this.oracle.leader === number) this.oracle.leader = 0;
    this.bricks.delete(number);
  }

  isolate(number: BrickNumber): void {
    this.oracle.isolated.add(number);
    this.world.network.partition(
      [number],
      [1, 2, 3, 4, 5].filter((other) => other !== number),
    );
  }

  heal(): void {
    this.oracle.isolated.clear();
    this.world.network.heal();
  }

  async join(number: BrickNumber): Promise<void> {
    const { control } = this.bricks.get(1)!;
    const id = `t${number}`;
    const hash = "a".repeat(64);
    const minted = control.submit({ type: "addJoinToken", id, hash, lifeMs: 60_000 });
    assert.equal((await this.world.complete(minted)).ok, true);
    const joined = control.submit({
      type: "joinBrick",
      spare: false,
      tokenId: id,
      tokenHash: hash,
      uuid: uuid(number),
      peerAddress: `10.0.0.${number}:1`,
      portalAddress: `10.0.0.${number}:2`,
      apiAddress: `10.0.0.${number}:3`,
      domain: "",
      capacityBytes: 2 ** 30,
    });
    assert.deepEqual(await this.world.complete(joined), { ok: true, value: number });
    await this.start(number);
  }

  /** The cluster state as the current leader sees it. */
  state(): ClusterState {
    const brick = this.bricks.get(this.oracle.leader) ?? [...this.bricks.values()][0];
    return brick?.control.state() ?? emptyClusterState;
  }

  isWhole(replicas: number): boolean {
    const { shards } = this.state();
    return (
      shards.length > 0 &&
      shards.every(
        ({ members, candidates, chain }) =>
          members.length === replicas && candidates.length === 0 && chain.length === 0,
      )
    );
  }

  isUp(number: BrickNumber): boolean {
    return this.state().bricks[number]?.status === "up";
  }

  holdsLease(number: BrickNumber): boolean {
    const { control } = this.bricks.get(number)!;
    return control.leaseValid(this.world.machine(number).clock.nowMs());
  }

  async three(): Promise<void> {
    await this.start(1);
    for (const number of [2, 3]) await this.join(number);
    await this.world.runUntil(() => this.isWhole(2), 30_000);
    await this.world.runUntil(() => this.oracle.members.voters.length === 3, 5000);
  }

  /** Whether the brick may serve the shard as primary, according to its own state and lease. */
  mayAnswer(number: BrickNumber, shard: number): boolean {
    const { control, map } = this.bricks.get(number)!;
    const record = control.state().shards[shard];
    return (
      record?.primary === number &&
      record.primaryBoot === this.#boots.get(number) &&
      map.released.get(shard) !== record.view &&
      this.holdsLease(number)
    );
  }

  assertOnePrimary(): void {
    for (const shard of this.state().shards.keys()) {
      const answering = [...this.bricks.keys()].filter((number) => this.mayAnswer(number, shard));
      assert.ok(answering.length <= 1, `bricks ${answering} answer for shard ${shard}`);
    }
  }

  leads(number: BrickNumber): number {
    return this.state().shards.filter((shard) => shard.primary === number).length;
  }
}
