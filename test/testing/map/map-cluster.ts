import { strict as check } from "node:assert";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { noOwner } from "../../../brick/chunk/owner.ts";
import type {
  ClusterState,
  ShardRecord,
  VolumeRecord,
} from "../../../brick/cluster/cluster-state.ts";
import { MapService } from "../../../brick/map/map-service.ts";
import type { Hint } from "../../../brick/map/messages/entry-tail.ts";
import type { GroupPart } from "../../../brick/map/messages/group.ts";
import { encodeMapGroup, mapGroupMessage } from "../../../brick/map/messages/group-messages.ts";
import {
  decodeLookupReply,
  decodeMapReply,
  encodeMapCancel,
  encodeMapFence,
  encodeMapLookup,
  encodeMapWrite,
  type MapLookupReply,
  type MapReply,
  mapCancelMessage,
  mapFenceMessage,
  mapLookupMessage,
  mapWriteMessage,
} from "../../../brick/map/messages/map-messages.ts";
import type { ReplicaReport } from "../../../brick/map/replica/merge-plan.ts";
import {
  decodeReplicaHead,
  mapReplicaMessage,
} from "../../../brick/map/replica/replica-messages.ts";
import type { Replica } from "../../../brick/map/replica/replica-state.ts";
import { proposeHints } from "../../../brick/map/replica/upkeep-changes.ts";
import { memoryPartsDefault } from "../../../brick/memory/memory-budget.ts";
import type { Message, Platform } from "../../../brick/platform/platform.ts";
import { Calls } from "../../../brick/rpc/calls.ts";
import type { MessageKind } from "../../../brick/rpc/message.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { MiB, sectorBytes } from "../../../brick/sizes.ts";
import { Store } from "../../../brick/store/store.ts";
import { firstView } from "../../../control/state/shards/first-view.ts";
import { SimWorld } from "../../sim/platform/sim-platform.ts";

/** The most bricks in a test cluster. */
const bricksMax = 9;
export const gatewayBrick = 10;
export const branch = 1;
const clusterId = "00".repeat(16);

export interface TestNode {
  platform: Platform;
  calls: Calls;
  store: Store;
  map: MapService;
}

type View = Partial<ShardRecord> & { primary: BrickNumber };

/** Simulated bricks with a store and a map service each. Tests set the views and act as gateway. */
export class MapCluster {
  readonly world: SimWorld;
  readonly nodes = new Map<BrickNumber, TestNode>();
  readonly #boots = new Map<BrickNumber, number>();
  /** The gateway's connection. It runs on a separate machine, which is not a brick. */
  readonly gateway: Calls;
  shard: ShardRecord;
  volumes: ClusterState["volumes"] = volumesOf([branch]);
  snapshots: ClusterState["snapshots"] = [];
  journals: ClusterState["journals"] = {};
  flattenings: NonNullable<ClusterState["flattenings"]> = [];
  branchNext = 2;
  /** For the bricks that start from now on. */
  memory = memoryPartsDefault;
  /** The branch (one line of a volume's history) to which the test's requests are addressed. */
  branch = branch;
  epoch = 0;
  sequence = 0;

  constructor(seed: number) {
    this.world = new SimWorld(seed);
    const platform = this.world.platform(gatewayBrick);
    platform.network.setBoot(1);
    this.gateway = new Calls(platform);
    platform.network.setPeers(peersTo(bricksMax));
    this.shard = { ...firstView({ number: 0, boot: 0 }, []), view: 0 };
  }

  async start(brick: BrickNumber, leaseMs = Number.POSITIVE_INFINITY): Promise<TestNode> {
    const platform = this.world.platform(brick);
    platform.network.setPeers(peersTo(gatewayBrick));
    const opened = (async () => {
      const calls = new Calls(platform);
      const map = new MapService(platform, calls, brick, this.memory);
      const identity = { clusterId, brick, uuid: String(brick).padStart(32, "0") };
      const store = await Store.open(platform, {
        capacityBytes: 256 * MiB,
        segmentBytes: 4 * MiB,
        participants: [map.log],
        identity,
      });
      await map.log.attach(store);
      platform.network.setBoot(store.superblock.boot);
      return { platform, calls, store, map };
    })();
    const node = await this.world.complete(opened);
    this.#boots.set(brick, node.store.superblock.boot);
    this.nodes.set(brick, node);
    node.map.setLease(node.platform.clock.nowMs() + leaseMs);
    if (this.shard.view > 0) node.map.onState(this.state());
    return node;
  }

  crash(brick: BrickNumber): void {
    this.world.machine(brick).crash();
    this.nodes.delete(brick);
  }

  /** Begins the next view. */
  view(view: View): void {
    this.shard = {
      ...this.shard,
      transfer: false,
      candidates: [],
      ...view,
      view: this.shard.view + 1,
      primaryBoot: this.#boots.get(view.primary) ?? 0,
    };
    this.tell();
  }

  tell(): void {
    for (const node of this.nodes.values()) node.map.onState(this.state());
  }

  state(): ClusterState {
    const { shard, volumes, snapshots, journals, flattenings, branchNext } = this;
    const state = { shards: [shard], shardSpan: 1, bricks: {}, volumes, snapshots, branchNext };
    const gc = { marked: 0 };
    return {
      ...state,
      deleted: {},
      pendingSnapshots: {},
      journals,
      flattenings,
      gc,
    } as unknown as ClusterState;
  }

  async #ask(type: MessageKind, body: Buffer[]): Promise<Buffer | null> {
    const reply = await this.world.complete(
      new Promise<Buffer | null>((resolve) => {
        this.gateway.call(this.shard.primary, type, body, 400, (answer) =>
          resolve(answer.ok ? answer.body : null),
        );
      }),
    );
    return reply;
  }

  async #until(type: MessageKind, body: () => Buffer[], limit = 40): Promise<MapReply> {
    for (let attempt = 0; attempt < limit; attempt += 1) {
      const bytes = await this.#ask(type, body());
      const reply = bytes === null ? null : decodeMapReply(bytes);
      if (reply !== null && reply.status !== "not_now") return reply;
      await this.world.runFor(50);
    }
    throw new Error("no answer that counts");
  }

  /** Sends a fence, which starts a new attachment epoch or a new snapshot generation. */
  async fence(epoch: number, generation = 0): Promise<MapReply> {
    if (epoch !== this.epoch) this.sequence = 0;
    this.epoch = epoch;
    const { branch } = this;
    const { view } = this.shard;
    return this.#until(mapFenceMessage, () =>
      encodeMapFence({ shard: 0, view, branch, epoch, generation }),
    );
  }

  /** Writes sectors of a grain inline. The data is derived from `tag`, to identify the write. */
  async write(
    grain: number,
    firstSector: number,
    sectorCount: number,
    tag: number,
  ): Promise<MapReply> {
    const bytes = Buffer.alloc(sectorCount * sectorBytes, tag % 251);
    bytes.writeUInt32BE(tag, 0);
    this.sequence += 1;
    return this.send(this.sequence, grain, firstSector, sectorCount, bytes);
  }

  /** Unmaps whole grains. */
  unmapRun(grain: number, grainCount: number): Promise<MapReply> {
    this.sequence += 1;
    return this.send(this.sequence, grain, 0, 0, null, grainCount);
  }

  send(
    sequence: number,
    grain: number,
    firstSector: number,
    sectorCount: number,
    bytes: Buffer | null,
    grainCount = 0,
  ) {
    const request = {
      shard: 0,
      view: this.shard.view,
      branch: this.branch,
      epoch: this.epoch,
      sequence,
      lowWater: sequence,
      grain,
      grainCount,
      firstSector,
      sectorCount,
      key: bytes === null ? null : chunkKey(bytes),
      part: null,
      owner: noOwner,
      holders: [],
      inline: bytes === null ? null : [bytes],
      gcEpoch: 0,
    };
    return this.#until(mapWriteMessage, () => encodeMapWrite(request));
  }

  group(parts: readonly GroupPart[]): Promise<MapReply> {
    this.sequence += 1;
    const { branch, sequence, epoch } = this;
    const numbers = { sequence, lowWater: sequence, epoch, branch, gcEpoch: 0 };
    return this.#until(mapGroupMessage, () =>
      encodeMapGroup({ shard: 0, view: this.shard.view, ...numbers, parts }),
    );
  }

  /** Has the primary record where chunks are, in one entry, and waits for the commit. */
  async rehint(...hints: Hint[]): Promise<void> {
    let isCommitted = false;
    const committed = () => void (isCommitted = true);
    const propose = (replica: Replica) =>
      proposeHints(replica, { branch: this.branch, hints, hasAnswered: () => true }, 0, committed);
    await this.world.runUntil(() => this.nodes.get(this.shard.primary)!.map.led().some(propose));
    await this.world.runUntil(() => isCommitted);
  }

  cancel(sequence: number): Promise<MapReply> {
    const { view } = this.shard;
    const { branch, epoch } = this;
    const request = { shard: 0, view, branch, epoch, sequence, lowWater: sequence };
    return this.#until(mapCancelMessage, () => encodeMapCancel(request));
  }

  async lookup(firstGrain: number, grainCount: number, isHandoff = false): Promise<MapLookupReply> {
    const { view } = this.shard;
    const { branch, epoch } = this;
    const body = encodeMapLookup({
      shard: 0,
      view,
      branch,
      epoch,
      firstGrain,
      grainCount,
      isHandoff,
    });
    for (let attempt = 0; attempt < 40; attempt += 1) {
      const bytes = await this.#ask(mapLookupMessage, body);
      const reply = bytes === null ? null : decodeLookupReply(bytes);
      if (reply?.status === "ok") return reply;
      await this.world.runFor(50);
    }
    throw new Error("no look-up succeeded");
  }

  /** The chunk key that the primary now maps to each sector of the grain. */
  async sectors(grain: number): Promise<(string | null)[]> {
    const { grains } = await this.lookup(grain, 1);
    const keys = new Array<string | null>(128).fill(null);
    for (const extent of grains.get(grain) ?? []) {
      for (let at = 0; at < extent.sectorCount; at += 1) {
        keys[extent.firstSector + at] = extent.key.toString("hex");
      }
    }
    return keys;
  }

  async complete(brick: BrickNumber): Promise<void> {
    const { view } = this.shard;
    await this.world.runUntil(() =>
      Boolean(
        this.nodes
          .get(brick)
          ?.map.shardStatus()
          .some((status) => status.view === view && status.complete),
      ),
    );
  }

  /** Runs a recovery as the control plane would, and returns the new primary. */
  async recover(bricks: BrickNumber[], everyoneReported: boolean): Promise<BrickNumber> {
    const view = this.shard.view + 1;
    const reports = new Map<BrickNumber, ReplicaReport>();
    for (const brick of bricks) {
      const report = await this.world.complete(this.nodes.get(brick)!.map.report(0, view));
      if (report !== null) reports.set(brick, report);
    }
    const chain = [...this.shard.chain, this.shard];
    const plan = this.nodes.get(bricks[0]!)!.map.planMerge({
      chain,
      reports,
      everyoneReported,
      damaged: [],
    });
    check.ok(plan.ok, plan.ok ? "" : plan.reason);
    const made = this.nodes.get(plan.brick)!.map.mergeLogs(0, view, plan.plan);
    check.equal(await this.world.complete(made), true);
    const others = bricks.filter((brick) => brick !== plan.brick);
    this.view({
      primary: plan.brick,
      members: [plan.brick],
      candidates: others,
      transfer: true,
      chain,
    });
    return plan.brick;
  }
}

/** Volume records for these branches, without origins or snapshots. */
export function volumesOf(branches: readonly number[]): ClusterState["volumes"] {
  const volumeOf = (branch: number) => {
    const uuid = `volume${branch}`;
    const facts = {
      uuid,
      name: uuid,
      branch,
      family: branch,
      shards: [0],
      copies: 2,
      generation: 1,
      origins: [],
    };
    return [uuid, facts as Partial<VolumeRecord> as VolumeRecord] as const;
  };
  return Object.fromEntries(branches.map(volumeOf));
}

/** The brick's replica of the only shard. */
export function replicaOf(cluster: MapCluster, brick: number): Replica {
  const [replica] = cluster.nodes.get(brick)!.map.replicas();
  return replica!;
}

/** The kind of a message between replicas, or undefined for any other message. */
export function kindOf({ type, body }: Message) {
  return type === mapReplicaMessage.type ? decodeReplicaHead(Buffer.concat(body))?.kind : undefined;
}

/** The addresses of the machines numbered 1 to `last`. */
function peersTo(last: BrickNumber): Map<BrickNumber, string> {
  return new Map(Array.from({ length: last }, (_, at) => [at + 1, `sim:${at + 1}`]));
}
