import {
  isReachable,
  type Point,
  runOf,
  shardOf,
  type VolumeRecord,
} from "../../cluster/cluster-state.ts";
import {
  decodeLookupReply,
  type MapLookupReply,
  type MapStatus,
} from "../../map/messages/map-messages.ts";
import {
  decodeChangesReply,
  encodeMapPast,
  mapChangesMessage,
  mapPastMessage,
} from "../../map/messages/past-messages.ts";
import type { Extent } from "../../map/table/grain.ts";
import { backoffMs, pauseFor } from "../../platform/pause.ts";
import type { MessageKind } from "../../rpc/message.ts";
import type { ChunkContext } from "../chunks/chunk-context.ts";
import { SnapshotFault } from "./snapshot-fault.ts";

const againMsFirst = 5;
const againMsMax = 250;

/** Consecutive grains that all belong to one map shard. */
export interface GrainRange {
  readonly firstGrain: number;
  readonly grainCount: number;
}

/** A stretch in which all grains of one shard have the same `grainState`. */
interface Stretch {
  readonly since: number;
  readonly firstGrain: number;
  readonly endGrain: number;
  readonly state: number;
}

/** Returns null if the reply is malformed or covers no grain. */
function decodeExtents(body: Buffer): MapLookupReply | null {
  const reply = decodeLookupReply(body);
  return reply?.status === "ok" && reply.coveredCount === 0 ? null : reply;
}

/** Looks up a snapshot's map at the shards' primaries, with retries until a deadline. */
export class SnapshotMap {
  readonly #context: ChunkContext;
  readonly #volume: Pick<VolumeRecord, "shards">;
  readonly #points: readonly Point[];
  /** Throws if the snapshot is no longer readable. */
  readonly #checkIsThere: () => void;
  /** The stretch that each shard has last reported. A snapshot never changes, so it stays true. */
  readonly #stretches = new Map<number, Stretch>();

  constructor(
    context: ChunkContext,
    volume: Pick<VolumeRecord, "shards">,
    points: readonly Point[],
    checkIsThere: () => void,
  ) {
    this.#context = context;
    this.#volume = volume;
    this.#points = points;
    this.#checkIsThere = checkIsThere;
  }

  /** Reports each grain's `grainState` relative to an older snapshot of generation `since`. */
  async changes(range: GrainRange, since: number): Promise<Uint8Array> {
    const states = new Uint8Array(range.grainCount);
    const shard = shardOf(this.#volume, range.firstGrain);
    for (let done = 0; done < states.length; ) {
      const left = { firstGrain: range.firstGrain + done, grainCount: states.length - done };
      const known = this.#stretches.get(shard);
      if (known?.since === since && isWithin(known, left.firstGrain)) {
        const end = Math.min(states.length, known.endGrain - range.firstGrain);
        states.fill(known.state, done, end);
        done = end;
        continue;
      }
      const reply = await this.#ask(mapChangesMessage, left, since, decodeChangesReply);
      const count = Math.min(reply.states.length, left.grainCount);
      states.set(reply.states.subarray(0, count), done);
      done += count;
      const firstGrain = left.firstGrain + reply.states.length;
      const state = reply.states.at(-1)!;
      this.#stretches.set(shard, { since, firstGrain, endGrain: reply.repeatsToGrain, state });
    }
    return states;
  }

  /** Looks up the extents in the range, keyed by grain. Unmapped grains are omitted. */
  async extents({ firstGrain, grainCount }: GrainRange): Promise<Map<number, readonly Extent[]>> {
    const found = new Map<number, readonly Extent[]>();
    for (let done = 0; done < grainCount; ) {
      const left = { firstGrain: firstGrain + done, grainCount: grainCount - done };
      const reply = await this.#ask(mapPastMessage, left, 0, decodeExtents);
      for (const [grain, extents] of reply.grains) found.set(grain, extents);
      done += reply.coveredCount;
    }
    return found;
  }

  async #ask<Reply extends { readonly status: MapStatus }>(
    type: MessageKind,
    range: GrainRange,
    since: number,
    decode: (body: Buffer) => Reply | null,
  ): Promise<Reply> {
    const { platform, options } = this.#context;
    const deadlineMs = platform.clock.nowMs() + options.operationDeadlineMs;
    for (let attempt = 1; ; attempt += 1) {
      this.#checkIsThere();
      const body = await this.#askOnce(type, range, since);
      const reply = body === null ? null : decode(body);
      if (reply?.status === "ok") return reply;
      if (platform.clock.nowMs() >= deadlineMs) {
        const run = runOf(range.firstGrain);
        const message = `no brick answers for part ${run} of the volume's address map`;
        throw new SnapshotFault("unavailable", message);
      }
      await pauseFor(platform.clock, backoffMs(attempt, againMsFirst, againMsMax));
    }
  }

  /** Sends one request. Returns null if the primary is unreachable or times out. */
  #askOnce(type: MessageKind, range: GrainRange, since: number): Promise<Buffer | null> {
    const { calls, options } = this.#context;
    const state = this.#context.state();
    const shard = shardOf(this.#volume, range.firstGrain);
    const { primary } = state.shards[shard]!;
    if (!isReachable(state.bricks[String(primary)])) return Promise.resolve(null);
    const body = encodeMapPast({ shard, points: this.#points, ...range, since });
    return new Promise((resolve) => {
      calls.call(primary, type, body, options.mapTimeoutMs, (reply) => {
        resolve(reply.ok ? reply.body : null);
      });
    });
  }
}

function isWithin({ firstGrain, endGrain }: Stretch, grain: number): boolean {
  return grain >= firstGrain && grain < endGrain;
}
