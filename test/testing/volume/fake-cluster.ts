import { assert } from "../../../brick/assert.ts";
import { cutChunk, fragmentName } from "../../../brick/chunk/fragment.ts";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { noOwner } from "../../../brick/chunk/owner.ts";
import { handoffBranch } from "../../../brick/cluster/branch-numbers.ts";
import type {
  BrickStatus,
  ClusterState,
  ShardRecord,
  VolumeRecord,
} from "../../../brick/cluster/cluster-state.ts";
import { shardOf } from "../../../brick/cluster/cluster-state.ts";
import { isTooOld } from "../../../brick/cluster/epochs.ts";
import type { MapChange } from "../../../brick/map/messages/group.ts";
import {
  decodeMapGroup,
  type MapGroupRequest,
  mapGroupMessage,
} from "../../../brick/map/messages/group-messages.ts";
import {
  decodeMapCancel,
  decodeMapFence,
  decodeMapLookup,
  decodeMapWrite,
  encodeLookupReply,
  encodeMapReply,
  type MapReply,
  type MapStatus,
  mapCancelMessage,
  mapFenceMessage,
  mapLookupMessage,
  mapWriteMessage,
} from "../../../brick/map/messages/map-messages.ts";
import { type Extent, withKeyDomain } from "../../../brick/map/table/grain.ts";
import type { Message, Platform } from "../../../brick/platform/platform.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { FakeTime } from "../../../brick/platform/testing/fake-time.ts";
import { type BrickNumber, GiB, grainBytes, sectorsPerGrain } from "../../../brick/sizes.ts";
import { newBrick } from "../../../control/state/bricks/brick-commands.ts";
import { emptyClusterState } from "../../../control/state/cluster-machine.ts";
import { firstView } from "../../../control/state/shards/first-view.ts";
import { FakeBrick } from "./fake-brick.ts";

/**
 * A fake cluster for tests. Its bricks store chunks and map shards, in simulated time, on a seeded
 * network that loses, duplicates, delays and reorders messages.
 */

export interface FakeFaults {
  lossShare: number;
  doubleShare: number;
  delayMsMax: number;
}

/** The state of one shard, which only its current primary may touch. */
class FakeShard {
  fenceEpoch = 0;
  generation = 1;
  lowWater = 1;
  readonly executed = new Map<number, readonly BrickNumber[]>();
  readonly cancelled = new Set<number>();
  readonly grains = new Map<string, (Sector | undefined)[]>();
}

interface Sector {
  key: Buffer;
  chunkSector: number;
  chunkSectors: number;
  keyDomain: number | undefined;
  dataFragments?: number;
  holders: readonly BrickNumber[];
}

export class FakeCluster {
  readonly time = new FakeTime();
  readonly prng: Prng;
  readonly bricks = new Map<BrickNumber, FakeBrick>();
  readonly shards: FakeShard[];
  faults: FakeFaults = { lossShare: 0, doubleShare: 0, delayMsMax: 1 };
  state: ClusterState;
  readonly violations: string[] = [];
  readonly onState = new Set<(state: ClusterState) => void>();
  mapWrites = 0;
  mapLookups = 0;
  noSpaceOnWrite = false;
  /** Counts map writes refused because their chunk's GC protection had expired. */
  staleWrites = 0;
  /** If set, this rewrites the body of each message in transit. */
  onTheWay: ((to: BrickNumber, body: Buffer) => Buffer) | null = null;
  /** If set, replies to map look-ups are queued here instead of being sent. */
  heldLookups: (() => void)[] | null = null;
  /** If set, map look-ups are queued here instead of being executed. */
  lateLookups: (() => void)[] | null = null;

  constructor(options: {
    seed: number;
    bricks: number;
    shards: number;
    volume: Partial<VolumeRecord>;
  }) {
    this.prng = new Prng(options.seed);
    this.state = makeState(options.bricks, options.shards, options.volume);
    this.shards = this.state.shards.map(() => new FakeShard());
    for (let number = 1; number <= options.bricks; number += 1) {
      const brick = new FakeBrick(number, (brick) => this.platformOf(brick));
      this.bricks.set(number, brick);
      this.#serve(brick);
    }
  }

  brick(number: BrickNumber): FakeBrick {
    return this.bricks.get(number)!;
  }

  get volume(): VolumeRecord {
    return this.state.volumes.disk!;
  }

  /** Rewrites a chunk as fragments, of which `holders[i]` gets the i-th, and drops its copies. */
  code(chunk: Buffer, dataFragments: number, holders: readonly BrickNumber[]): void {
    const key = chunkKey(chunk);
    for (const brick of this.bricks.values()) brick.chunks.delete(key.toString("hex"));
    for (const [index, bytes] of cutChunk(key, chunk, dataFragments, holders.length).entries()) {
      const name = fragmentName(key, dataFragments, index).toString("hex");
      this.brick(holders[index]!).chunks.set(name, bytes);
    }
    for (const sector of this.shards.flatMap(({ grains }) => [...grains.values()].flat())) {
      if (sector?.key.equals(key)) Object.assign(sector, { dataFragments, holders });
    }
  }

  shardRecordOf(offsetBytes: number): ShardRecord {
    const grain = Math.floor(offsetBytes / grainBytes);
    return this.state.shards[shardOf(this.volume, grain)]!;
  }

  setState(change: Partial<ClusterState>): void {
    this.state = { ...this.state, ...change, version: this.state.version + 1 };
    for (const listener of this.onState) listener(this.state);
  }

  setBrick(number: BrickNumber, change: object): void {
    const brick = { ...this.state.bricks[String(number)]!, ...change };
    this.setState({ bricks: { ...this.state.bricks, [String(number)]: brick } });
  }

  setShard(shard: number, change: Partial<ShardRecord>): void {
    const shards = [...this.state.shards];
    shards[shard] = { ...shards[shard]!, ...change, view: shards[shard]!.view + 1 };
    this.setState({ shards });
  }

  /** Kills a brick. After a detection delay it is marked down and its shards fail over. */
  kill(number: BrickNumber): void {
    this.brick(number).alive = false;
    this.time.after(this.prng.between(50, 400), () => this.#setStatus(number, "down"));
  }

  revive(number: BrickNumber): void {
    this.brick(number).alive = true;
    this.#setStatus(number, "up");
  }

  movePrimary(shard: number): void {
    const up = this.#upBricks();
    const primary = this.prng.pick(up);
    const members = up.slice(0, 3);
    if (!members.includes(primary)) members[0] = primary;
    this.setShard(shard, { primary, members });
  }

  #setStatus(number: BrickNumber, status: BrickStatus): void {
    if (this.brick(number).alive !== (status === "up")) return;
    this.setBrick(number, { status, reachable: status === "up" });
    for (const [shard, record] of this.state.shards.entries()) {
      if (status === "up" || record.members.includes(number)) this.movePrimary(shard);
    }
  }

  #upBricks(): BrickNumber[] {
    return Object.values(this.state.bricks)
      .filter((brick) => brick.status === "up")
      .map((brick) => brick.number);
  }

  platformOf(brick: { number: BrickNumber; alive: boolean }): Platform {
    const { time } = this;
    const timer = (delayMs: number, action: () => void) => {
      const event = time.after(delayMs, action);
      return {
        cancel: () => {
          event.run = null;
        },
      };
    };
    return {
      clock: {
        nowMs: () => time.nowMs,
        wallMs: () => time.nowMs,
        after: timer,
        soon: (action) => void timer(0, action),
      },
      network: {
        send: (to, message) => this.#send(brick as FakeBrick, to, message),
        onMessage: (receiver) => {
          (brick as FakeBrick).receive = receiver;
        },
        setPeers: () => {},
      },
      disk: undefined as never,
      prng: this.prng.fork(),
      log: () => {},
      trace: () => {},
      crash: (reason): never => {
        throw reason;
      },
    };
  }

  #send(from: FakeBrick, to: BrickNumber, message: Message): void {
    const target = this.bricks.get(to);
    if (target === undefined) return;
    const { lossShare, doubleShare, delayMsMax } = this.faults;
    const local = from === target;
    if (!local && this.prng.chance(lossShare)) return;
    const times = !local && this.prng.chance(doubleShare) ? 2 : 1;
    const sent = Buffer.concat(message.body);
    // Like a slow socket, the network holds the sender's buffers for the longest delay.
    this.time.after(delayMsMax, () => {
      const same = Buffer.concat(message.body).equals(sent);
      assert(same, `brick ${from.number} changed buffers that it had sent`);
      message.release?.();
    });
    const body = [this.onTheWay?.(to, sent) ?? sent];
    for (let index = 0; index < times; index += 1) {
      this.time.after(this.prng.unit() * delayMsMax, () => {
        if (!from.alive || !target.alive || target.frozen) return;
        const { release: _, ...received } = message;
        target.receive(from.number, { ...received, boot: 1, body });
      });
    }
  }

  // Registers a fake brick's message handlers.

  #serve(brick: FakeBrick): void {
    const { calls } = brick;
    calls.serve(mapFenceMessage, (_from, body, reply) => {
      const request = decodeMapFence(body)!;
      this.#asPrimary(brick, { ...request, sequence: 0 }, reply, (shard) => {
        if (request.epoch < shard.fenceEpoch) return "fenced";
        if (request.epoch > shard.fenceEpoch) {
          shard.fenceEpoch = request.epoch;
          shard.lowWater = 1;
          shard.executed.clear();
          shard.cancelled.clear();
        }
        shard.generation = Math.max(shard.generation, request.generation);
        return "ok";
      });
    });
    calls.serve(mapCancelMessage, (_from, body, reply) => {
      const request = decodeMapCancel(body)!;
      this.#asPrimary(brick, request, reply, (shard) => {
        if (request.epoch !== shard.fenceEpoch) return "fenced";
        if (shard.executed.has(request.sequence)) return "ok";
        shard.cancelled.add(request.sequence);
        return "cancelled";
      });
    });
    calls.serve(mapWriteMessage, (_from, body, reply) => this.#mapWrite(brick, body, reply));
    calls.serve(mapGroupMessage, (_from, body, reply) => this.#mapGroup(brick, body, reply));
    calls.serve(mapLookupMessage, (_from, body, reply) => this.#lookup(brick, body, reply));
  }

  #asPrimary(
    brick: FakeBrick,
    request: { shard: number; sequence: number },
    reply: (parts: readonly Buffer[]) => void,
    act: (shard: FakeShard) => MapStatus,
  ): void {
    const { view, primary } = this.state.shards[request.shard]!;
    if (primary !== brick.number) {
      reply(encodeReply("not_now", view));
      return;
    }
    const shard = this.shards[request.shard]!;
    const status = act(shard);
    const holders = shard.executed.get(request.sequence) ?? [];
    reply(encodeMapReply({ status, view, holders }));
  }

  #mapWrite(brick: FakeBrick, body: Buffer, reply: (parts: readonly Buffer[]) => void): void {
    const request = decodeMapWrite(body)!;
    const { inline, key } = request;
    const record = this.state.shards[request.shard]!;
    const changes = (): MapChange[] => {
      if (inline !== null) this.#keepInline(record.members, Buffer.concat(inline));
      const holders = inline === null ? request.holders : record.members;
      const { sectorCount, part } = request;
      const { chunkSector, chunkSectors } = part ?? { chunkSector: 0, chunkSectors: sectorCount };
      return [{ ...request, chunkSector, chunkSectors, holders }];
    };
    this.#change(brick, request, key !== null && inline === null, changes, reply);
  }

  #mapGroup(brick: FakeBrick, body: Buffer, reply: (parts: readonly Buffer[]) => void): void {
    const request = decodeMapGroup(body)!;
    const stored = request.parts.some((part) => part.key !== null);
    this.#change(brick, request, stored, () => request.parts, reply);
  }

  /** `stored` is true if the change refers to chunks that were stored beforehand. */
  #change(
    brick: FakeBrick,
    request: Omit<MapGroupRequest, "parts">,
    stored: boolean,
    changes: () => readonly MapChange[],
    reply: (parts: readonly Buffer[]) => void,
  ): void {
    const record = this.state.shards[request.shard]!;
    const { view, primary } = record;
    if (primary !== brick.number) {
      reply(encodeReply("not_now", view));
      return;
    }
    // Commit after a random delay, unless the shard's view has changed by then.
    this.time.after(this.prng.unit() * 2 * this.faults.delayMsMax, () => {
      const now = this.state.shards[request.shard]!;
      if (now.view !== view || !brick.alive) return;
      const shard = this.shards[request.shard]!;
      if (request.epoch !== shard.fenceEpoch) {
        reply(encodeReply("fenced", view));
        return;
      }
      const { sequence } = request;
      shard.lowWater = Math.max(shard.lowWater, request.lowWater);
      if (sequence < shard.lowWater) return;
      if (shard.cancelled.has(sequence)) {
        reply(encodeReply("cancelled", view));
        return;
      }
      if (this.noSpaceOnWrite) {
        reply(encodeReply("no_space", view));
        return;
      }
      let holders = shard.executed.get(sequence);
      const isNew = holders === undefined;
      if (stored && isNew && isTooOld(request.gcEpoch, this.state.gcEpoch)) {
        this.staleWrites += 1;
        reply(encodeReply("stale", view));
        return;
      }
      if (holders === undefined) {
        const all = changes();
        this.mapWrites += 1;
        for (const change of all) this.#execute(shard, request, change);
        holders = all.length === 1 ? all[0]!.holders : [];
        shard.executed.set(sequence, holders);
      }
      reply(encodeMapReply({ status: "ok", view, holders }));
    });
  }

  #keepInline(holders: readonly BrickNumber[], bytes: Buffer): void {
    const name = chunkKey(bytes).toString("hex");
    for (const holder of holders) this.brick(holder).chunks.set(name, Buffer.from(bytes));
  }

  #execute(
    shard: FakeShard,
    request: { branch: number; shard: number },
    { grain, grainCount, firstSector, sectorCount, key, holders, isHandoff, ...part }: MapChange,
  ): void {
    const branch = isHandoff ? handoffBranch(request.branch) : request.branch;
    const { volumes } = this.state;
    const volume = Object.values(volumes).find(({ branch }) => branch === request.branch)!;
    const isForeign = shardOf(volume, grain) !== request.shard;
    if (isForeign !== (isHandoff ?? false)) {
      this.violations.push("a change of a grain of another shard");
    }
    if (grainCount > 0) {
      for (let index = 0; index < grainCount; index += 1) {
        // Skip empty shards, or unmapping a whole volume would build a million keys for nothing.
        if (shard.grains.size > 0) shard.grains.delete(`${branch}/${grain + index}`);
        const at = shardOf(volume, grain + index);
        if (at !== request.shard) this.violations.push("a run of grains leaves its shard");
      }
      return;
    }
    if (key !== null) {
      for (const holder of holders) {
        if (!this.brick(holder).chunks.has(key.toString("hex"))) {
          this.violations.push(`a record names brick ${holder}, which lacks the chunk`);
        }
      }
      if (holders.length === 0) this.violations.push("a record without holders");
    }
    const name = `${branch}/${grain}`;
    const sectors = shard.grains.get(name) ?? [];
    shard.grains.set(name, sectors);
    for (let index = 0; index < sectorCount; index += 1) {
      const at = firstSector + index;
      const chunkSector = part.chunkSector + index;
      const { chunkSectors, keyDomain } = part;
      const chunk = { chunkSector, chunkSectors, keyDomain, holders };
      sectors[at] = key === null ? undefined : { key, ...chunk };
    }
  }

  #lookup(brick: FakeBrick, body: Buffer, reply: (parts: readonly Buffer[]) => void): void {
    const request = decodeMapLookup(body)!;
    if (this.lateLookups !== null) {
      this.lateLookups.push(() => this.#lookup(brick, body, reply));
      return;
    }
    const { view, primary } = this.state.shards[request.shard]!;
    const shard = this.shards[request.shard]!;
    const { generation } = shard;
    const empty = { view, generation, coveredCount: 0, grains: new Map() };
    if (primary !== brick.number) {
      reply(encodeLookupReply({ status: "not_now", ...empty }));
      return;
    }
    if (request.epoch !== shard.fenceEpoch) {
      reply(encodeLookupReply({ status: "fenced", ...empty }));
      return;
    }
    if (request.isHandoff) {
      const grains = this.#handoffsIn(shard, handoffBranch(request.branch));
      const coveredCount = request.grainCount;
      reply(encodeLookupReply({ status: "ok", view, generation, coveredCount, grains }));
      return;
    }
    this.mapLookups += 1;
    const coveredCount = Math.min(request.grainCount, this.prng.between(1, 80));
    const grains = new Map<number, Extent[]>();
    for (let index = 0; index < coveredCount; index += 1) {
      const grain = request.firstGrain + index;
      const extents = extentsOf(shard.grains.get(`${request.branch}/${grain}`) ?? []);
      if (extents.length > 0) grains.set(grain, extents);
    }
    const answer = encodeLookupReply({ status: "ok", view, generation, coveredCount, grains });
    if (this.heldLookups === null) reply(answer);
    else this.heldLookups.push(() => reply(answer));
  }

  /** The extents of cross-shard writes that this shard has committed for other shards. */
  #handoffsIn(shard: FakeShard, branch: number): Map<number, Extent[]> {
    const grains = new Map<number, Extent[]>();
    for (const [name, sectors] of shard.grains) {
      const [of, grain] = name.split("/").map(Number);
      const extents = extentsOf(sectors);
      if (of === branch && extents.length > 0) grains.set(grain!, extents);
    }
    return new Map([...grains].sort(([a], [b]) => a - b));
  }
}

function encodeReply(status: MapStatus, view: number): Buffer[] {
  const reply: MapReply = { status, view, holders: [] };
  return encodeMapReply(reply);
}

function extentsOf(sectors: (Sector | undefined)[]): Extent[] {
  const extents: Extent[] = [];
  for (let at = 0; at < sectorsPerGrain; at += 1) {
    const here = sectors[at];
    if (here === undefined) continue;
    const last = extents.at(-1);
    const continues =
      last !== undefined &&
      last.firstSector + last.sectorCount === at &&
      last.key.equals(here.key) &&
      last.chunkSector + last.sectorCount === here.chunkSector;
    if (continues) {
      extents[extents.length - 1] = { ...last, sectorCount: last.sectorCount + 1 };
    } else {
      const { keyDomain, ...chunk } = here;
      extents.push(
        withKeyDomain({ firstSector: at, sectorCount: 1, owner: noOwner, ...chunk }, keyDomain),
      );
    }
  }
  return extents;
}

function makeState(
  brickCount: number,
  shardCount: number,
  volume: Partial<VolumeRecord>,
): ClusterState {
  const numbers = Array.from({ length: brickCount }, (_, index) => index + 1);
  const bricks = Object.fromEntries(
    numbers.map((number) => [
      String(number),
      {
        ...newBrick(number, {
          uuid: String(number).padStart(32, "0"),
          peerAddress: `peer${number}:1`,
          portalAddress: `portal${number}:3260`,
          apiAddress: `api${number}:1`,
          domain: "",
          capacityBytes: 100 * GiB,
        }),
        status: "up" as const,
        reachable: true,
        boot: 1,
        voter: true,
      },
    ]),
  );
  const shards = Array.from({ length: shardCount }, (_, shard) => {
    const members = numbers.slice(0, 3);
    return firstView(bricks[members[shard % members.length]!]!, members);
  });
  const record: VolumeRecord = {
    wwn: "6".repeat(32),
    name: "disk",
    uuid: "d".repeat(32),
    sizeBytes: GiB,
    copies: 2,
    degradedWrites: true,
    branch: 7,
    family: 7,
    shards: fakeShards(7, shardCount),
    generation: 1,
    origins: [],
    readOnly: false,
    access: {},
    open: false,
    loopback: true,
    ...volume,
  };
  return {
    ...emptyClusterState,
    version: 1,
    bricks,
    brickNumberNext: brickCount + 1,
    shards,
    volumes: { disk: record },
    branchNext: 8,
    gcEpoch: 1,
  };
}

/** The shards of a volume: several, and different families begin at different ones. */
export function fakeShards(family: number, shardCount: number): number[] {
  const span = Math.max(1, shardCount - 1);
  return Array.from({ length: span }, (_, run) => (family * span + run) % shardCount);
}
