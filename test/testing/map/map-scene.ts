import assert from "node:assert/strict";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { noOwner } from "../../../brick/chunk/owner.ts";
import {
  decodeLookupReply,
  decodeMapReply,
  encodeMapCancel,
  encodeMapFence,
  encodeMapLookup,
  encodeMapWrite,
  type MapStatus,
  mapCancelMessage,
  mapFenceMessage,
  mapLookupMessage,
  mapWriteMessage,
} from "../../../brick/map/messages/map-messages.ts";
import type { ReplicaReport } from "../../../brick/map/replica/merge-plan.ts";
import type { Replica } from "../../../brick/map/replica/replica-state.ts";
import type { MessageKind } from "../../../brick/rpc/message.ts";
import { type BrickNumber, sectorBytes } from "../../../brick/sizes.ts";
import { branch, MapCluster, type TestNode } from "./map-cluster.ts";

const sectorCount = 8;
/** Longer than any request takes on a healthy network and disk. */
const soonMs = 300;
const answerMsMax = 60_000;

/** The replies received so far for one request to the shard. */
export interface Post {
  readonly statuses: MapStatus[];
  /** The bricks that store the chunk, according to the last reply. */
  holders: readonly BrickNumber[];
}

/** The numbers that identify a gateway's request. The scene supplies any that are omitted. */
interface Numbers {
  epoch?: number;
  sequence?: number;
  lowWater?: number;
}

/**
 * One shard on bricks 1 to 3. The test sets the views by hand and acts as the gateway, which sends
 * each message only once.
 */
export class MapScene extends MapCluster {
  readonly #texts = new Map<string, string>();

  /** Starts a shard on `members`, with the first as primary, and attaches a gateway to it. */
  static async begin(
    members: readonly BrickNumber[] = [1, 2],
    leaseMs = Number.POSITIVE_INFINITY,
    seed = 1,
  ): Promise<MapScene> {
    const scene = new MapScene(seed);
    for (const brick of [1, 2, 3]) await scene.start(brick, leaseMs);
    scene.view({ primary: members[0]!, members: [...members].sort() });
    assert.equal((await scene.fence(1)).status, "ok");
    return scene;
  }

  /** Sends one write of a grain without waiting for the reply. A null text unmaps the range. */
  post(grain: number, text: string | null, numbers: Numbers = {}): Post {
    const bytes = text === null ? null : Buffer.alloc(sectorCount * sectorBytes, text);
    const key = bytes === null ? null : chunkKey(bytes);
    if (key !== null) this.#texts.set(key.toString("hex"), text!);
    const request = {
      ...this.#named(numbers),
      grain,
      grainCount: 0,
      firstSector: 0,
      sectorCount,
      key,
      part: null,
      owner: noOwner,
      holders: [],
      inline: bytes === null ? null : [bytes],
      gcEpoch: 0,
    };
    return this.#post(mapWriteMessage, encodeMapWrite(request));
  }

  postCancel(sequence: number): Post {
    return this.#post(mapCancelMessage, encodeMapCancel(this.#named({ sequence })));
  }

  postFence(epoch: number, generation = 0): Post {
    const { view } = this.shard;
    const body = encodeMapFence({ shard: 0, view, branch, epoch, generation });
    return this.#post(mapFenceMessage, body);
  }

  /** Repeats a write until it is applied. */
  async put(grain: number, text: string | null, numbers: Numbers = {}): Promise<void> {
    const { sequence } = this.#named(numbers);
    for (let attempt = 0; attempt < 20; attempt += 1) {
      const post = this.post(grain, text, { ...numbers, sequence });
      await this.run();
      if (post.statuses.includes("ok")) return;
    }
    throw new Error(`a write of grain ${grain} never lands`);
  }

  /** The grain's content, as the primary reports it. */
  async at(grain: number): Promise<string | null> {
    const { grains } = await this.lookup(grain, 1);
    const [extent] = grains.get(grain) ?? [];
    return extent === undefined ? null : (this.#texts.get(extent.key.toString("hex")) ?? "?");
  }

  /** Sends one lookup and returns its status, or null if the reply carried none. */
  async peek(grain: number): Promise<MapStatus | null> {
    const { view } = this.shard;
    const place = { firstGrain: grain, grainCount: 1, isHandoff: false };
    const body = encodeMapLookup({ shard: 0, view, branch, epoch: this.epoch, ...place });
    let status: MapStatus | null = null;
    this.gateway.call(this.shard.primary, mapLookupMessage, body, answerMsMax, (answer) => {
      status = answer.ok ? (decodeLookupReply(answer.body)?.status ?? null) : null;
    });
    await this.run();
    return status;
  }

  /** Runs long enough for everything in flight to complete. */
  run(ms = soonMs): Promise<void> {
    return this.world.runFor(ms);
  }

  cut(a: BrickNumber, b: BrickNumber): void {
    this.world.network.partition([a], [b]);
  }

  /** Delays the messages from one brick to another, or delivers them. */
  hold(from: BrickNumber, to: BrickNumber, clogged = true): void {
    this.world.network.set(from, to, { clogged });
  }

  heal(): void {
    this.world.network.heal();
  }

  slowDisk(brick: BrickNumber, slowness: number): void {
    this.world.machine(brick).disk.dials.slowness = slowness;
  }

  /** Cuts the power of these bricks and starts them again. */
  async restart(...bricks: BrickNumber[]): Promise<void> {
    for (const brick of bricks) this.crash(brick);
    for (const brick of bricks) await this.start(brick);
  }

  /** The current view and its predecessors, as the cluster state keeps them. */
  get chain() {
    return [...this.shard.chain, this.shard];
  }

  node(brick: BrickNumber): TestNode {
    return this.nodes.get(brick)!;
  }

  replica(brick: BrickNumber): Replica {
    const [replica] = this.node(brick).map.replicas();
    return replica!;
  }

  /** Whether the logs of these bricks alone are enough to recover the shard. */
  async mayRecover(
    bricks: readonly BrickNumber[],
    everyoneReported = false,
    damaged: readonly BrickNumber[] = [],
  ): Promise<boolean> {
    const reports = new Map<BrickNumber, ReplicaReport>();
    for (const brick of bricks) {
      const { map } = this.node(brick);
      const report = await this.world.complete(map.report(0, this.shard.view + 1), answerMsMax);
      if (report !== null) reports.set(brick, report);
    }
    const { map } = this.node(bricks[0]!);
    return map.planMerge({ chain: this.chain, reports, everyoneReported, damaged }).ok;
  }

  #named({ epoch = this.epoch, sequence, lowWater = 1 }: Numbers) {
    const { view } = this.shard;
    const { branch } = this;
    if (sequence === undefined) this.sequence += 1;
    return { shard: 0, view, branch, epoch, sequence: sequence ?? this.sequence, lowWater };
  }

  #post(type: MessageKind, body: Buffer[]): Post {
    const post: Post = { statuses: [], holders: [] };
    this.gateway.call(this.shard.primary, type, body, answerMsMax, (answer) => {
      const reply = answer.ok ? decodeMapReply(answer.body) : null;
      if (reply === null) return;
      post.statuses.push(reply.status);
      post.holders = reply.holders;
    });
    return post;
  }
}
