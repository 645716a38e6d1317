import {
  type ClusterState,
  shardSetFrom,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import type { Platform } from "../../../brick/platform/platform.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { FakeTime } from "../../../brick/platform/testing/fake-time.ts";
import {
  type CallReply,
  Calls,
  type DataHandler,
  Received,
  type Reply,
} from "../../../brick/rpc/calls.ts";
import type { MessageKind } from "../../../brick/rpc/message.ts";
import type { Attachments } from "../../../brick/volume/attach/attachments.ts";
import { type SnapshotTaken, SnapshotTaker } from "../../../brick/volume/attach/snapshot-taker.ts";
import type { Submitted } from "../../../brick/volume/attach/unit-coordinator.ts";
import { AnswerHold } from "../../../brick/volume/gateway/answer-hold.ts";
import type { AttachedVolume } from "../../../brick/volume/gateway/attached-volume.ts";
import type { CrossShardWrites } from "../../../brick/volume/gateway/cross-shard-writes.ts";
import type { Gateway } from "../../../brick/volume/gateway/gateway.ts";
import type { ShardLink } from "../../../brick/volume/gateway/shard-link.ts";
import { VolumeCut } from "../../../brick/volume/gateway/volume-cut.ts";
import type { Command } from "../../../control/state/commands.ts";
import { green, red, SnapshotScene } from "../../../control/state/testing/snapshot-scene.ts";

/** A minimal shard for snapshots: it fences older attachments, and its generation only grows. */
interface Shard {
  epoch: number;
  generation: number;
}

interface Served {
  readonly epoch: number;
  readonly hold: AnswerHold;
  readonly gateway: Gateway;
  isLeased: boolean;
}

/** A write in the model. A snapshot includes it if it committed in an earlier generation. */
interface Write {
  readonly startedAt: number;
  answeredAt: number;
  /** The generation in which each shard committed the write. An atomic write may span two. */
  readonly landed: number[];
}

const runMs = 6_000;
const writers = 4;
const snapshotIds = 6;

/**
 * Runs the real snapshot coordinator and the gateways' reply delays over minimal shards, under
 * concurrent writes. It checks that each snapshot is crash-consistent across both volumes.
 */
export class CutScene {
  readonly violations: string[] = [];
  taken = 0;
  readonly #time = new FakeTime();
  readonly #prng: Prng;
  readonly #cluster = new SnapshotScene();
  readonly #shards = new Map<string, Shard>();
  readonly #served = new Map<string, Served>();
  readonly #writes: Write[] = [];
  readonly #taker: SnapshotTaker;
  #serve: DataHandler = () => {};
  #tick = 0;
  /** The number of cross-shard writes in flight. */
  #crossing = 0;

  constructor(seed: number) {
    this.#prng = new Prng(seed);
    const shards = this.#cluster.state.shards.map((shard) => {
      return { ...shard, primary: 1, primaryBoot: 1 };
    });
    const volumes = Object.values(this.#cluster.state.volumes).map(({ isNew: _new, ...volume }) => {
      return [volume.name, { ...volume, shards: shardSetFrom((2 * volume.family) % 4, 2) }];
    });
    this.#cluster.state = { ...this.#cluster.state, shards, volumes: Object.fromEntries(volumes) };
    for (const uuid of [red, green]) this.#attach(uuid);
    const { clock } = this;
    this.#taker = new SnapshotTaker({
      platform: { clock, trace: () => {} } as unknown as Platform,
      calls: this.#calls(),
      self: 1,
      attachments: {
        locateOrAttach: (uuid: string) => ({ at: this.#state.attachments[uuid]! }),
        serving: (uuid: string, epoch: number) => this.#served.get(`${uuid}/${epoch}`)?.gateway,
      } as unknown as Attachments,
      boot: () => 1,
      state: () => this.#state,
      submit: (command) => this.#submit(command),
      changed: () => this.#pause(20),
    });
  }

  get clock(): Platform["clock"] {
    const after = (delayMs: number, action: () => void) => {
      const event = this.#time.after(delayMs, action);
      return {
        cancel: () => {
          event.run = null;
        },
      };
    };
    const nowMs = () => this.#time.nowMs;
    return { nowMs, wallMs: nowMs, after, soon: (action) => void after(0, action) };
  }

  get #state(): ClusterState {
    return this.#cluster.state;
  }

  async run(): Promise<void> {
    const endMs = this.#time.nowMs + runMs;
    const isOver = () => this.#time.nowMs >= endMs;
    const work = Array.from({ length: writers }, async () => {
      while (!isOver()) await this.#write();
    });
    const take = async () => {
      for (let at = 1; at <= snapshotIds && !isOver(); at += 1) await this.#take(at);
    };
    const takeOver = async () => {
      while (!isOver()) {
        await this.#pause(1500);
        if (this.#crossing === 0) this.#attach(this.#prng.pick([red, green]));
      }
    };
    await this.#time.until(Promise.all([...work, take(), takeOver()]));
  }

  /** Requests a snapshot like an impatient user: with retries, and sometimes twice at once. */
  async #take(at: number): Promise<void> {
    const id = at.toString(16).padStart(32, "0");
    const request = { id, name: `number${at}`, kind: "named", uuids: [red, green] } as const;
    const askedAt = this.#next();
    for (;;) {
      const asked = [this.#taker.take(request)];
      if (this.#prng.chance(0.3)) {
        await this.#pause(200);
        asked.push(this.#taker.take(request));
      }
      const answers: SnapshotTaken[] = await Promise.all(asked);
      if (answers.every(({ ok }) => ok)) break;
    }
    this.taken += 1;
    const { generation } = this.#cluster.pointOf(id, red);
    const wrong = this.#wrong(generation, askedAt, this.#next());
    if (wrong !== null) this.violations.push(`snapshot ${at}: ${wrong}`);
  }

  #wrong(generation: number, askedAt: number, readyAt: number): string | null {
    let known = askedAt;
    const isIn = ({ landed }: Write) => landed.some((its) => its < generation);
    for (const write of this.#writes.filter(isIn)) {
      if (write.landed.some((its) => its >= generation)) return "it has half an atomic write";
      if (write.startedAt > readyAt) return "a write that was sent after it was ready";
      known = Math.max(known, write.startedAt);
    }
    const isLacking = this.#writes.some((write) => !isIn(write) && write.answeredAt < known);
    return isLacking ? "it lacks a write that was answered before another one that it has" : null;
  }

  async #write(): Promise<void> {
    await this.#pause(10);
    const uuid = this.#prng.pick([red, green]);
    const served = this.#served.get(`${uuid}/${this.#state.attachments[uuid]!.epoch}`)!;
    const shards = this.#shardsOf(uuid);
    const isCrossing = this.#prng.chance(0.2);
    const write: Write = { startedAt: this.#next(), answeredAt: Infinity, landed: [] };
    this.#writes.push(write);
    if (isCrossing) {
      await new Promise<void>((resolve) => served.hold.cross(resolve));
      this.#crossing += 1;
    }
    for (const shard of isCrossing ? shards : [this.#prng.pick(shards)]) {
      await this.#pause(5);
      if (this.#isFenced(shard, served)) return;
      write.landed.push(shard.generation);
    }
    if (isCrossing) {
      served.hold.endCrossing();
      this.#crossing -= 1;
    }
    await new Promise<void>((resolve) => served.hold.answer(resolve));
    write.answeredAt = this.#next();
  }

  /** Whether a newer gateway has fenced the shard. If not, this call fences older ones. */
  #isFenced(shard: Shard, { epoch }: Served): boolean {
    if (epoch < shard.epoch) return true;
    shard.epoch = epoch;
    return false;
  }

  #shardsOf(uuid: string): Shard[] {
    const { shards } = volumeByUuid(this.#state, uuid)!;
    return shards.map((number) => this.#shardOf(uuid, number));
  }

  #shardOf(uuid: string, number: number): Shard {
    const name = `${uuid}/${number}`;
    const shard = this.#shards.get(name) ?? { epoch: 0, generation: 1 };
    this.#shards.set(name, shard);
    return shard;
  }

  /** Attaches the volume to a new gateway, as if the old gateway's lease had expired. */
  #attach(uuid: string): void {
    const present = this.#state.attachments[uuid];
    const expectEpoch = present?.epoch ?? 0;
    const by = { brick: 1, boot: 1 };
    const epoch = this.#cluster.ok({ type: "attach", uuid, ...by, expectEpoch, by });
    const before = this.#served.get(`${uuid}/${expectEpoch}`);
    if (before !== undefined) before.isLeased = false;
    const hold = new AnswerHold(this.clock);
    const attached = {
      hold,
      record: volumeByUuid(this.#state, uuid)!,
      state: () => this.#state,
      leaseValid: () => served.isLeased,
      linkTo: (number: number) => this.#linkTo(uuid, number, served),
    } as unknown as AttachedVolume;
    const debts = { whenAllClear: (settled: () => void) => settled() };
    const cut = new VolumeCut(attached, debts as CrossShardWrites);
    const served: Served = {
      epoch,
      hold,
      isLeased: true,
      gateway: { epoch, cut, attached } as Gateway,
    };
    this.#served.set(`${uuid}/${epoch}`, served);
  }

  #linkTo(uuid: string, number: number, served: Served): ShardLink {
    const shard = this.#shardOf(uuid, number);
    const cut = async (generation: number, isWanted: () => boolean, done: () => void) => {
      await this.#pause(this.#prng.chance(0.2) ? 500 : 5);
      if (!isWanted() || this.#isFenced(shard, served)) return;
      shard.generation = Math.max(shard.generation, generation);
      await this.#pause(5);
      if (isWanted()) done();
    };
    return { cut } as unknown as ShardLink;
  }

  /** A fake network that delays messages and loses some replies. */
  #calls(): Calls {
    const call = async (
      _to: number,
      _kind: MessageKind,
      parts: readonly Buffer[],
      timeoutMs: number,
      done: (reply: CallReply) => void,
    ) => {
      const body = Buffer.concat(parts);
      let isOver = false;
      const end = (answer: CallReply) => {
        if (!isOver) done(answer);
        isOver = true;
      };
      this.clock.after(timeoutMs, () => end({ ok: false, fault: { code: "timeout" } }));
      await this.#pause(this.#prng.chance(0.1) ? 700 : 5);
      const reply = async (answer: readonly Buffer[]) => {
        await this.#pause(5);
        if (!this.#prng.chance(0.05)) end(new Received(answer));
      };
      this.#serve(1, new Received([body]), reply as Reply, 1);
    };
    const serveData = (_kind: MessageKind, handler: DataHandler) => {
      this.#serve = handler;
    };
    const { request, handle } = Calls.prototype;
    return { call, serveData, request, handle } as unknown as Calls;
  }

  /** Submits a command unreliably: either the command or its answer may be lost. */
  async #submit(command: Command): Promise<Submitted> {
    await this.#pause(5);
    const result = this.#prng.chance(0.1) ? null : this.#cluster.run(command);
    await this.#pause(5);
    if (result !== null && !this.#prng.chance(0.1)) return result;
    return { ok: false, fault: { code: "unavailable", message: "no leader answered" } };
  }

  #pause(msMax: number): Promise<void> {
    return new Promise((resolve) => void this.#time.after(this.#prng.unit() * msMax, resolve));
  }

  #next(): number {
    this.#tick += 1;
    return this.#tick;
  }
}
