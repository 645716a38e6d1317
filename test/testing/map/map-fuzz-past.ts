import { strict as check } from "node:assert";
import { grainsPerShardRun, type Point } from "../../../brick/cluster/cluster-state.ts";
import { decodeLookupReply } from "../../../brick/map/messages/map-messages.ts";
import {
  decodeChangesReply,
  encodeMapPast,
  mapChangesMessage,
  mapPastMessage,
} from "../../../brick/map/messages/past-messages.ts";
import type { Platform } from "../../../brick/platform/platform.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import type { Calls } from "../../../brick/rpc/calls.ts";
import type { MessageKind } from "../../../brick/rpc/message.ts";
import { type FuzzWorld, fuzzGrains } from "./map-fuzz-gateway.ts";

/** Reads snapshots from the shards, and checks every answer against the reference model. */
export class FuzzPastReader {
  readonly #world: FuzzWorld;
  readonly #platform: Platform;
  readonly #calls: Calls;
  readonly #prng: Prng;

  constructor(world: FuzzWorld, platform: Platform, calls: Calls, prng: Prng) {
    this.#world = world;
    this.#platform = platform;
    this.#calls = calls;
    this.#prng = prng;
    this.#tick();
  }

  #tick(): void {
    this.#platform.clock.after(this.#prng.between(5, 40), () => this.#tick());
    const readers = this.#world.volumes.snapshotReaders();
    if (readers.length === 0) return;
    const points = this.#prng.pick(readers);
    const shard = this.#prng.between(0, this.#world.histories.length - 1);
    if (this.#prng.chance(0.5)) this.#askPast(shard, points);
    else this.#askChanges(shard, points, this.#prng.pick([0, ...this.#olderThan(points)]));
  }

  /** The generations of this snapshot and of the earlier snapshots in the same line of history. */
  #olderThan(points: readonly Point[]): number[] {
    const { branch, generation } = points[0]!;
    const firsts = this.#world.volumes.snapshotReaders().map(([first]) => first!);
    const older = firsts.filter((first) => first.branch === branch);
    return older.map((first) => first.generation).filter((since) => since <= generation);
  }

  #askPast(shard: number, points: readonly Point[]): void {
    this.#ask(mapPastMessage, shard, points, 0, (body, grains, history) => {
      const reply = decodeLookupReply(body);
      if (reply?.status !== "ok") return;
      check.equal(reply.coveredCount, fuzzGrains);
      history.checkPast(points, grains, reply.grains);
    });
  }

  #askChanges(shard: number, points: readonly Point[], since: number): void {
    this.#ask(mapChangesMessage, shard, points, since, (body, grains, history) => {
      const reply = decodeChangesReply(body);
      if (reply?.status !== "ok") return;
      check.equal(reply.states.length, fuzzGrains);
      history.checkChanges(points, since, grains, reply.states);
    });
  }

  #ask(
    type: MessageKind,
    shard: number,
    points: readonly Point[],
    since: number,
    examine: (
      body: Buffer,
      grains: readonly number[],
      history: FuzzWorld["histories"][number],
    ) => void,
  ): void {
    const firstGrain = shard * grainsPerShardRun;
    const grains = Array.from({ length: fuzzGrains }, (_, at) => firstGrain + at);
    const body = encodeMapPast({ shard, points, firstGrain, grainCount: fuzzGrains, since });
    const { brick } = this.#world.primaryOf(shard);
    this.#calls.call(brick, type, body, 250, (reply) => {
      // Records of a snapshot that was deleted meanwhile may be gone.
      const exists = this.#world.volumes.snapshotReaders().some((others) => isSame(others, points));
      if (reply.ok && exists) examine(reply.body, grains, this.#world.histories[shard]!);
    });
  }
}

function isSame([a]: readonly Point[], [b]: readonly Point[]): boolean {
  return a!.branch === b!.branch && a!.generation === b!.generation;
}
