import { strict as check } from "node:assert";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { noOwner } from "../../../brick/chunk/owner.ts";
import {
  grainsPerShardRun,
  type Point,
  type VolumeRecord,
} from "../../../brick/cluster/cluster-state.ts";
import type { GroupPart } from "../../../brick/map/messages/group.ts";
import { encodeMapGroup, mapGroupMessage } from "../../../brick/map/messages/group-messages.ts";
import {
  decodeLookupReply,
  decodeMapReply,
  encodeMapCancel,
  encodeMapFence,
  encodeMapLookup,
  encodeMapWrite,
  type MapReply,
  mapCancelMessage,
  mapFenceMessage,
  mapLookupMessage,
  mapWriteMessage,
} from "../../../brick/map/messages/map-messages.ts";
import type { Platform } from "../../../brick/platform/platform.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import type { Calls } from "../../../brick/rpc/calls.ts";
import type { MessageKind } from "../../../brick/rpc/message.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { sectorBytes, sectorsPerGrain } from "../../../brick/sizes.ts";
import type { Dials } from "./map-fuzz-dials.ts";
import type { ShardHistory } from "./map-history.ts";

export const fuzzGrains = 10;
const inFlightMax = 8;

export interface FuzzWorld {
  readonly dials: Dials;
  readonly histories: readonly ShardHistory[];
  /** The primary as a gateway knows it, which may be out of date. */
  primaryOf(shard: number): { brick: BrickNumber; view: number };
  readonly tag: { next: number };
  /** The generation that the volume's pending snapshot starts, or 0 if none is pending. */
  cutting(branch: number): number;
  readonly volumes: {
    /** For each existing snapshot, the layers (branch and generation) that a read goes through. */
    snapshotReaders(): readonly (readonly Point[])[];
    attach(volume: VolumeRecord, epoch: number): void;
  };
}

interface Operation {
  readonly shard: number;
  readonly sequence: number;
  readonly grains: readonly number[];
  readonly type: MessageKind;
  readonly body: (view: number, lowWater: number) => Buffer[];
  cancelling: boolean;
}

/** One attachment of a gateway. It has several requests in flight, at most one for each grain. */
export class FuzzGateway {
  readonly epoch: number;
  readonly branch: number;
  /** The layers that a read goes through: the volume's own data, then its clone origins. */
  readonly #points: readonly Point[];
  readonly counts = { landed: 0, cancelled: 0, lookups: 0 };
  issuing = true;
  /** A newer attachment has begun, so this one may be fenced. */
  superseded = false;
  readonly #world: FuzzWorld;
  readonly #platform: Platform;
  readonly #calls: Calls;
  readonly #prng: Prng;
  readonly #fenced = new Set<number>();
  readonly #next: number[];
  readonly #running = new Map<string, Operation>();
  readonly #busy = new Set<number>();
  #stopped = false;

  constructor(
    world: FuzzWorld,
    platform: Platform,
    calls: Calls,
    prng: Prng,
    epoch: number,
    points: readonly Point[],
  ) {
    this.#world = world;
    this.#platform = platform;
    this.#calls = calls;
    this.#prng = prng;
    this.epoch = epoch;
    this.branch = points[0]!.branch;
    this.#points = points;
    this.#next = world.histories.map(() => 1);
    for (const shard of world.histories.keys()) this.#fence(shard);
    this.#tick();
  }

  get idle(): boolean {
    return this.#stopped || (this.#running.size === 0 && this.#fenced.size === this.#next.length);
  }

  #again(action: () => void): void {
    if (!this.#stopped) this.#platform.clock.after(this.#prng.between(2, 40), action);
  }

  #ask(
    shard: number,
    type: MessageKind,
    body: (view: number) => Buffer[],
    take: (bytes: Buffer | null) => void,
  ) {
    if (this.#stopped) return;
    const { brick, view } = this.#world.primaryOf(shard);
    this.#calls.call(brick, type, body(view), this.#prng.between(60, 250), (reply) => {
      if (!this.#stopped) take(reply.ok ? reply.body : null);
    });
  }

  stop(): void {
    this.#stopped = true;
  }

  #fence(shard: number): void {
    const { branch, epoch } = this;
    const body = (view: number) => encodeMapFence({ shard, view, branch, epoch, generation: 0 });
    this.#ask(shard, mapFenceMessage, body, (bytes) => {
      const reply = bytes === null ? null : decodeMapReply(bytes);
      if (reply?.status === "ok") {
        this.#world.histories[shard]!.noteFenced(branch, epoch, 0);
        this.#fenced.add(shard);
        this.#lookUp(shard);
      } else if (reply?.status === "fenced") this.#refused();
      else this.#again(() => this.#fence(shard));
    });
  }

  /** Takes a snapshot in this shard by starting a generation. The next tick retries a failure. */
  #cut(shard: number, generation: number): void {
    const { branch, epoch } = this;
    const body = (view: number) => encodeMapFence({ shard, view, branch, epoch, generation });
    this.#ask(shard, mapFenceMessage, body, (bytes) => {
      const reply = bytes === null ? null : decodeMapReply(bytes);
      if (reply?.status === "fenced") this.#refused();
      if (reply?.status !== "ok") return;
      this.#world.histories[shard]!.noteFenced(branch, epoch, generation);
    });
  }

  #refused(): void {
    check.ok(this.superseded, `epoch ${this.epoch} was fenced by nobody`);
    this.#stopped = true;
  }

  /** The last chunk written. Later requests may reference it instead of sending new data. */
  #chunk: { key: Buffer; sectors: number } | null = null;

  #tick(): void {
    if (this.#stopped) return;
    this.#platform.clock.after(this.#prng.between(1, 12), () => this.#tick());
    if (!this.issuing) return;
    const shard = this.#prng.between(0, this.#next.length - 1);
    if (!this.#fenced.has(shard)) return;
    const generation = this.#world.cutting(this.branch);
    const isCut = this.#world.histories[shard]!.generationOf(this.branch) >= generation;
    if (!isCut && this.#prng.chance(0.3)) this.#cut(shard, generation);
    if (this.#prng.chance(0.15)) this.#lookUp(shard);
    else if (this.#running.size < inFlightMax) this.#issue(shard);
    for (const operation of this.#running.values()) {
      if (!operation.cancelling && this.#prng.chance(0.004)) operation.cancelling = true;
    }
  }

  /** Sends a random change to this grain now, unless the gateway is stopped or not yet attached. */
  change(shard: number, grain: number): void {
    if (!this.#stopped && this.issuing && this.#fenced.has(shard)) this.#issueAt(shard, grain);
  }

  #issue(shard: number): void {
    const prng = this.#prng;
    if (prng.chance(0.3)) this.#issueGroup(shard);
    else this.#issueAt(shard, shard * grainsPerShardRun + prng.between(0, fuzzGrains - 1));
  }

  #issueAt(shard: number, grain: number): void {
    const prng = this.#prng;
    if (prng.chance(this.#world.dials.wholeGrainChance)) {
      const isUnmap = prng.chance(0.5);
      this.#beginGroup(shard, [this.#part(grain, 0, sectorsPerGrain, isUnmap)]);
      return;
    }
    const base = shard * grainsPerShardRun;
    const writes = ["write", "write", "write", "write", "write"] as const;
    const kind = prng.pick([...writes, "refer", "part", "run"] as const);
    const runLength = Math.min(prng.between(1, 4), base + fuzzGrains - grain);
    const grains = Array.from({ length: kind === "run" ? runLength : 1 }, (_, at) => grain + at);
    if (grains.some((wanted) => this.#busy.has(wanted))) return;
    const sectorCount = prng.pick([1, 1, 2, 4, 8, 16]);
    const firstSector = prng.between(0, 12) * 4;
    const bytes = kind === "write" ? this.#bytes(sectorCount) : null;
    const refers = kind === "refer" ? this.#chunk : null;
    const key = bytes === null ? (refers?.key ?? null) : chunkKey(bytes);
    if (bytes !== null) this.#chunk = { key: key!, sectors: sectorCount };
    const length = refers === null ? sectorCount : prng.between(1, refers.sectors);
    const part =
      refers === null
        ? null
        : { chunkSector: prng.between(0, refers.sectors - length), chunkSectors: refers.sectors };
    const sequence = this.#next[shard]!;
    this.#next[shard] = sequence + 1;
    const whole = kind === "run";
    const request = {
      shard,
      branch: this.branch,
      epoch: this.epoch,
      sequence,
      grain,
      grainCount: whole ? runLength : 0,
      firstSector: whole ? 0 : firstSector,
      sectorCount: whole ? 0 : Math.min(length, sectorsPerGrain - firstSector),
      key,
      part,
      owner: noOwner,
      holders: [],
      inline: bytes === null ? null : [bytes],
      gcEpoch: 0,
    };
    this.#begin({
      shard,
      sequence,
      grains,
      type: mapWriteMessage,
      body: (view, lowWater) => encodeMapWrite({ ...request, view, lowWater }),
      cancelling: false,
    });
  }

  #begin(operation: Operation): void {
    for (const grain of operation.grains) this.#busy.add(grain);
    this.#running.set(`${operation.shard}.${operation.sequence}`, operation);
    this.#send(operation);
  }

  /** Sends an atomic change of several grains. Sometimes the last ones belong to another shard. */
  #issueGroup(shard: number): void {
    const prng = this.#prng;
    const grains: number[] = [];
    for (let at = 0; at < fuzzGrains; at += 1) {
      if (prng.chance(0.4)) grains.push(shard * grainsPerShardRun + at);
    }
    if (grains.length === 0) return;
    const owedFrom = prng.chance(0.2) ? prng.between(0, grains.length - 1) : grains.length;
    const parts = grains.map((grain, at) => {
      const firstSector = prng.between(0, 12) * 4;
      const sectorCount = prng.pick([1, 4, 16, sectorsPerGrain - firstSector]);
      const part = this.#part(grain, firstSector, sectorCount, prng.chance(0.25));
      return { ...part, isHandoff: at >= owedFrom };
    });
    this.#beginGroup(shard, parts);
  }

  #beginGroup(shard: number, parts: readonly GroupPart[]): void {
    const grains = parts.map(({ grain }) => grain);
    if (grains.some((wanted) => this.#busy.has(wanted))) return;
    const sequence = this.#next[shard]!;
    this.#next[shard] = sequence + 1;
    const { branch, epoch } = this;
    const numbers = { shard, branch, epoch, sequence, gcEpoch: 0 };
    this.#begin({
      shard,
      sequence,
      grains,
      type: mapGroupMessage,
      body: (view, lowWater) => encodeMapGroup({ ...numbers, view, lowWater, parts }),
      cancelling: false,
    });
  }

  #part(grain: number, firstSector: number, sectorCount: number, isUnmap: boolean): GroupPart {
    const chunk = { chunkSector: 0, chunkSectors: sectorCount, isHandoff: false };
    const where = { grain, grainCount: 0 as const, firstSector, sectorCount, ...chunk };
    if (isUnmap) return { ...where, key: null, owner: noOwner, holders: [] };
    return { ...where, key: chunkKey(this.#bytes(sectorCount)), owner: noOwner, holders: [1, 2] };
  }

  /** Generates a write's data: usually unique, sometimes a duplicate of other writes. */
  #bytes(sectorCount: number): Buffer {
    const { tag } = this.#world;
    tag.next += 1;
    const said = this.#prng.chance(0.1) ? this.#prng.between(0, 2) : 1000 + tag.next;
    const bytes = Buffer.alloc(sectorCount * sectorBytes, said % 251);
    bytes.writeUInt32BE(said, 0);
    return bytes;
  }

  #lowWater(shard: number): number {
    let low = this.#next[shard]!;
    for (const operation of this.#running.values())
      if (operation.shard === shard) low = Math.min(low, operation.sequence);
    return low;
  }

  #send(operation: Operation): void {
    const { shard, sequence } = operation;
    const lowWater = this.#lowWater(shard);
    const cancel = operation.cancelling;
    const type = cancel ? mapCancelMessage : operation.type;
    const body = (view: number) =>
      cancel
        ? encodeMapCancel({
            shard,
            view,
            branch: this.branch,
            epoch: this.epoch,
            sequence,
            lowWater,
          })
        : operation.body(view, lowWater);
    this.#ask(shard, type, body, (bytes) => {
      const reply = bytes === null ? null : decodeMapReply(bytes);
      if (reply === null || reply.status === "not_now") this.#again(() => this.#send(operation));
      else this.#settle(operation, reply);
    });
  }

  #settle(operation: Operation, reply: MapReply): void {
    const { shard, sequence, grains } = operation;
    const { status } = reply;
    if (status === "fenced") {
      this.#refused();
      return;
    }
    const history = this.#world.histories[shard]!;
    const name = `shard ${shard}, sequence ${this.epoch}.${sequence}`;
    const settled = history.settled(this.epoch, sequence);
    if (status === "ok") {
      check.equal(settled, "landed", `${name} was acknowledged`);
      history.acknowledge(this.branch, this.epoch, sequence, grains);
      this.counts.landed += 1;
    } else {
      check.equal(status, "cancelled", `${name} was answered ${status}`);
      check.ok(operation.cancelling, `${name} was cancelled by nobody`);
      check.equal(settled, "cancelled", `${name} was said to be cancelled`);
      this.counts.cancelled += 1;
    }
    for (const grain of grains) this.#busy.delete(grain);
    this.#running.delete(`${shard}.${sequence}`);
  }

  #lookUp(shard: number): void {
    const history = this.#world.histories[shard]!;
    const firstGrain = shard * grainsPerShardRun;
    const grains = Array.from({ length: fuzzGrains }, (_, at) => firstGrain + at);
    const { branch, epoch } = this;
    const since = grains.map((grain) => history.shown(branch, grain));
    const body = (view: number) =>
      encodeMapLookup({
        shard,
        view,
        branch,
        epoch,
        firstGrain,
        isHandoff: false,
        grainCount: fuzzGrains,
      });
    this.#ask(shard, mapLookupMessage, body, (bytes) => {
      const reply = bytes === null ? null : decodeLookupReply(bytes);
      if (reply?.status !== "ok") return;
      check.equal(reply.coveredCount, fuzzGrains);
      history.seen(this.#points, Math.max(...since), grains, reply.grains);
      this.counts.lookups += 1;
    });
  }
}
