import {
  grainsPerShardRun,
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
/** Several parts of a volume may be compared at once, each in a stretch of its own. */
const stretchesKept = 32;

/** Runs a step of reading, and may rest after it. */
export type Pace = <T>(step: () => Promise<T>) => Promise<T>;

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
  /** The stretches that each shard has last reported. They stay true, as snapshots never change. */
  readonly #stretches = new Map<number, Stretch[]>();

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
  async changes(range: GrainRange, since: number, pace: Pace): Promise<Uint8Array> {
    const states = new Uint8Array(range.grainCount);
    const shard = shardOf(this.#volume, range.firstGrain);
    for (let done = 0; done < states.length;) {
      const left = { firstGrain: range.firstGrain + done, grainCount: states.length - done };
      const known = this.#stretchAt(left.firstGrain, since);
      if (known !== undefined) {
        const end = Math.min(states.length, known.endGrain - range.firstGrain);
        states.fill(known.state, done, end);
        done = end;
        continue;
      }
      const reply = await pace(() => this.#ask(mapChangesMessage, left, since, decodeChangesReply));
      const count = Math.min(reply.states.length, left.grainCount);
      states.set(reply.states.subarray(0, count), done);
      done += count;
      const firstGrain = left.firstGrain + reply.states.length - 1;
      if (reply.repeatsToGrain <= firstGrain + 1) continue;
      const state = reply.states.at(-1)!;
      const stretch = { since, firstGrain, endGrain: reply.repeatsToGrain, state };
      const older = this.#stretches.get(shard) ?? [];
      this.#stretches.set(shard, [stretch, ...older].slice(0, stretchesKept));
    }
    return states;
  }

  /**
   * The first of the runs that may have a grain in another `grainState`, or `end`. With null,
   * each shard may stay in a state of its own. It asks each shard once at most.
   */
  async skip(
    runs: { first: number; end: number },
    state: number | null,
    since: number,
    pace: Pace,
  ): Promise<number> {
    let { first, end } = runs;
    for (let run = first; run < Math.min(end, first + this.#volume.shards.length); run += 1) {
      const firstGrain = run * grainsPerShardRun;
      await this.changes({ firstGrain, grainCount: 1 }, since, pace);
      const stretch = this.#stretchAt(firstGrain, since);
      const isSkipped = stretch !== undefined && (state === null || stretch.state === state);
      end = Math.min(end, isSkipped ? runOf(stretch.endGrain) : run);
    }
    return Math.max(first, end);
  }

  #stretchAt(grain: number, since: number): Stretch | undefined {
    const known = this.#stretches.get(shardOf(this.#volume, grain));
    return known?.find((stretch) => stretch.since === since && isWithin(stretch, grain));
  }

  /** Looks up the extents in the range, keyed by grain. Unmapped grains are omitted. */
  async extents({ firstGrain, grainCount }: GrainRange): Promise<Map<number, readonly Extent[]>> {
    const found = new Map<number, readonly Extent[]>();
    for (let done = 0; done < grainCount;) {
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
