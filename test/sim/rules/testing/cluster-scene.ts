import assert from "node:assert/strict";
import { chunkKey } from "../../../../brick/chunk/key.ts";
import type { ClusterState, ShardRecord } from "../../../../brick/cluster/cluster-state.ts";
import { isReachable } from "../../../../brick/cluster/cluster-state.ts";
import { repairPlacement } from "../../../../brick/cluster/placement/placement.ts";
import { type BrickNumber, grainBytes, KiB, MiB } from "../../../../brick/sizes.ts";
import type { VolumeDone } from "../../../../brick/volume/volume.ts";
import type { BrickNode } from "../../../../control/node/brick-node.ts";
import {
  decodeRaftMessage,
  encodeRaftMessage,
  raftMessage,
} from "../../../../control/raft/raft-messages.ts";
import { messageType } from "../../../formats/message-table.ts";
import { SimCluster, type SimClusterOptions, volumeName } from "../../sim-cluster.ts";

const smallBytes = 4 * KiB;
const tryAgainMs = 100;
const answerMsMax = 3_000;
const checkEveryMs = 5;
/** The shards are considered settled once no view has changed for this long. */
const calmMs = 1_000;

/** The outcome of a command; null while it is in flight, or if its brick has stopped. */
export interface Asked {
  outcome: string | null;
}

/**
 * A whole cluster without random faults: the test injects each one. A grain's content is a short
 * text. Each helper advances simulated time as far as it needs.
 */
export class ClusterScene {
  readonly cluster: SimCluster;
  /** The times at which a brick still held a lease although the cluster had declared it down. */
  readonly staleLeases: string[] = [];
  #watching = false;
  /** Bytes of map records sent to new replicas by brick processes that have since ended. */
  #transferredBefore = 0;

  private constructor(options: SimClusterOptions) {
    this.cluster = new SimCluster(options);
  }

  static async begin(options: Partial<SimClusterOptions> = {}): Promise<ClusterScene> {
    const volumeBytes = 256 * MiB;
    const sizes = { seed: 1, bricks: 3, shardCount: 1, volumeBytes, copies: 2, ...options };
    const scene = new ClusterScene(sizes);
    await scene.cluster.create();
    await scene.#calm();
    return scene;
  }

  /** Starts a write of the text to the beginning of a grain, by default as 4 KiB. */
  ask(through: BrickNumber, grain: number, text: string, lengthBytes = smallBytes): Asked {
    const bytes = bytesOf(text, lengthBytes);
    return this.#asked(this.#volume(through).write(grain * grainBytes, [bytes]));
  }

  askUnmap(through: BrickNumber, grain: number): Asked {
    return this.#asked(this.#volume(through).unmap(grain * grainBytes, grainBytes));
  }

  /** Starts a read. Its outcome is the grain's text, or "" for zeros. */
  askRead(through: BrickNumber, grain: number): Asked {
    const asked: Asked = { outcome: null };
    this.#volume(through)
      .read(grain * grainBytes, smallBytes)
      .then((result) => {
        if (!result.ok) asked.outcome = `fault: ${result.fault.code}`;
        else {
          const bytes = Buffer.concat(result.buffers);
          asked.outcome = bytes.toString("utf8", 1, 1 + bytes.readUInt8(0));
        }
      });
    return asked;
  }

  /** Retries the write until its status is GOOD. */
  async write(through: BrickNumber, grain: number, text: string, lengthBytes = smallBytes) {
    await this.#good(through, () => this.ask(through, grain, text, lengthBytes));
  }

  async unmap(through: BrickNumber, grain: number): Promise<void> {
    await this.#good(through, () => this.askUnmap(through, grain));
  }

  /** Reads until it succeeds, retrying transient faults. */
  async read(through: BrickNumber, grain: number): Promise<string> {
    for (let attempt = 0; attempt < 100; attempt += 1) {
      await this.until(() => this.cluster.volumeAt(through) !== undefined);
      const outcome = await this.answerTo(this.askRead(through, grain));
      if (outcome !== null && outcome !== "fault: unavailable") return outcome;
      await this.run(tryAgainMs);
    }
    throw new Error(`brick ${through} never reads grain ${grain}`);
  }

  async readEverywhere(grain: number): Promise<Set<string>> {
    const found = new Set<string>();
    for (const brick of this.cluster.nodes.keys()) found.add(await this.read(brick, grain));
    return found;
  }

  /** Waits for the command's outcome. Returns null on timeout. */
  async answerTo(asked: Asked, withinMs = answerMsMax): Promise<string | null> {
    const { clock } = this.cluster.world;
    await clock.run({ until: () => asked.outcome !== null, untilMs: clock.nowMs + withinMs });
    return asked.outcome;
  }

  run(ms: number): Promise<void> {
    return this.cluster.world.runFor(ms);
  }

  until(holds: () => boolean, limitMs = 60_000): Promise<void> {
    return this.cluster.world.runUntil(holds, limitMs);
  }

  get state(): ClusterState {
    return this.cluster.anyNode()!.control.state();
  }

  shard(number = 0): ShardRecord {
    return this.state.shards[number]!;
  }

  node(brick: BrickNumber): BrickNode {
    return this.cluster.nodes.get(brick)!;
  }

  /** The first brick that believes it is the Raft leader. */
  get raftLeader(): BrickNumber {
    for (const [brick, { control }] of this.cluster.nodes) {
      if (control.leader() === brick) return brick;
    }
    throw new Error("nobody leads");
  }

  /** Hands Raft leadership over: the leader asks the brick to stand for election at once. */
  async handOver(to: BrickNumber): Promise<void> {
    const { network } = this.cluster.world;
    const from = this.raftLeader;
    let term = 0;
    network.filter = (sender, _to, { type, body }) => {
      if (sender !== from || type !== messageType.raft) return true;
      const decoded = decodeRaftMessage(Buffer.concat(body as Buffer[]));
      if (decoded.ok && "term" in decoded.message) term = decoded.message.term;
      return true;
    };
    await this.until(() => term > 0);
    network.filter = null;
    const body = encodeRaftMessage({ type: "timeoutNow", term });
    this.node(from).calls.tell(to, raftMessage, body);
    await this.until(() => this.node(to).control.leader() === to);
  }

  /** Whether the brick's lease is valid for at least another `forMs`. */
  isLeased(brick: BrickNumber, forMs = 0): boolean {
    const { control, platform } = this.node(brick);
    return control.leaseValid(platform.clock.nowMs() + forMs);
  }

  /** The first brick that is not in the list. */
  otherThan(...bricks: readonly BrickNumber[]): BrickNumber {
    return this.cluster.bricks.find((brick) => !bricks.includes(brick))!;
  }

  isDown(brick: BrickNumber): boolean {
    return !isReachable(this.state.bricks[brick]);
  }

  crash(...bricks: readonly BrickNumber[]): void {
    for (const brick of bricks) {
      this.#transferredBefore += this.node(brick).map.counters.transferBytes;
      this.cluster.crash(brick);
    }
  }

  /** Kills the process but not the machine; it may be started at once. */
  kill(brick: BrickNumber): void {
    this.#transferredBefore += this.node(brick).map.counters.transferBytes;
    this.cluster.world.machine(brick).kill();
  }

  async start(...bricks: readonly BrickNumber[]): Promise<void> {
    for (const brick of bricks) this.cluster.start(brick);
    await this.until(() => bricks.every((brick) => this.cluster.nodes.has(brick)));
  }

  /** Waits until the cluster knows the brick's current boot and all shards are replicated. */
  async back(brick: BrickNumber): Promise<void> {
    const { boot } = this.node(brick).store.superblock;
    await this.until(() => this.state.bricks[brick]!.boot === boot && !this.isDown(brick));
    await this.cluster.settled();
  }

  /** Cuts these bricks off from all others. */
  isolate(...some: readonly BrickNumber[]): void {
    const others = this.cluster.bricks.filter((brick) => !some.includes(brick));
    this.cluster.world.network.partition(some, others);
  }

  hold(from: BrickNumber, to: BrickNumber, clogged = true): void {
    this.cluster.world.network.set(from, to, { clogged });
  }

  heal(): void {
    this.cluster.world.network.heal();
  }

  /** Drops all messages of this type from one brick, until called with null. */
  lose(from: BrickNumber | null, type = 0): void {
    this.cluster.world.network.filter =
      from === null ? null : (sender, _to, message) => sender !== from || message.type !== type;
  }

  /** The running bricks that store the grain's first chunk, according to their own stores. */
  copiesOf(grain: number): BrickNumber[] {
    const { nodes } = this.cluster;
    for (const { map } of nodes.values()) {
      for (const { role, shard, metadata } of map.replicas()) {
        if (role.is !== "primary") continue;
        const { entries } = map.table.scan("base", shard, metadata.incarnation, null, 10_000);
        const extent = entries.find((entry) => entry.grain === grain)?.value.extents[0];
        if (extent === undefined) continue;
        return [...nodes]
          .filter(([, { store }]) => store.chunks.has(extent.key))
          .map(([brick]) => brick);
      }
    }
    return [];
  }

  /** The bricks that placement would choose for a chunk with this text. */
  holdersFor(text: string, lengthBytes: number): readonly BrickNumber[] {
    const { copies } = this.cluster.options;
    const order = repairPlacement(this.state, copies).order(keyOf(text, lengthBytes));
    return order.slice(0, copies);
  }

  /** Total bytes of map records that primaries have sent to build new replicas. */
  get transferBytes(): number {
    let bytes = this.#transferredBefore;
    for (const { map } of this.cluster.nodes.values()) bytes += map.counters.transferBytes;
    return bytes;
  }

  /** Checks every 5 ms that no brick that the cluster has declared down holds a lease. */
  watchLeases(): void {
    if (this.#watching) return;
    this.#watching = true;
    const check = () => {
      for (const [brick, { control, platform, store }] of this.cluster.nodes) {
        const known = this.state.bricks[brick];
        if (known?.boot !== store.superblock.boot || isReachable(known)) continue;
        const nowMs = platform.clock.nowMs();
        if (control.leaseValid(nowMs)) this.staleLeases.push(`brick ${brick} at ${nowMs}`);
      }
      this.cluster.world.after(checkEveryMs, check);
    };
    check();
  }

  /** Waits until the shards have settled after the bricks joined one by one. */
  async #calm(): Promise<void> {
    for (let before = ""; ; ) {
      const views = this.state.shards.map(({ view }) => view).join();
      if (views === before && this.cluster.isWhole()) return;
      before = views;
      await this.run(calmMs);
    }
  }

  async #good(through: BrickNumber, ask: () => Asked): Promise<void> {
    for (let attempt = 0; attempt < 100; attempt += 1) {
      await this.until(() => this.cluster.volumeAt(through) !== undefined);
      if ((await this.answerTo(ask())) === "good") return;
      await this.run(tryAgainMs);
    }
    throw new Error(`brick ${through} never answers GOOD`);
  }

  #asked(done: Promise<VolumeDone>): Asked {
    const asked: Asked = { outcome: null };
    done.then((result) => {
      asked.outcome = result.ok ? "good" : `fault: ${result.fault.code}`;
    });
    return asked;
  }

  #volume(through: BrickNumber) {
    const volume = this.cluster.volumeAt(through, volumeName);
    assert.ok(volume !== undefined, `brick ${through} does not offer the volume`);
    return volume;
  }
}

/** The key (hash) of the chunk that a write of this text creates. */
export function keyOf(text: string, lengthBytes: number): Buffer {
  return chunkKey(bytesOf(text, lengthBytes));
}

function bytesOf(text: string, lengthBytes: number): Buffer {
  const bytes = Buffer.alloc(lengthBytes);
  bytes.writeUInt8(text.length);
  bytes.write(text, 1);
  return bytes;
}
