import { putStatus } from "../../chunk/chunk-messages.ts";
import { cutChunk, fragmentName } from "../../chunk/fragment.ts";
import type { ChunkOrigin } from "../../chunk/key.ts";
import { grainTagOf } from "../../chunk/owner.ts";
import {
  type ChunkToPut,
  chunkPutsMessage,
  decodeChunkPutsReply,
  encodeChunkPuts,
  putsMax,
} from "../../chunk/puts-messages.ts";
import { brickOf, type ClusterState } from "../../cluster/cluster-state.ts";
import type { Wanted } from "../../cluster/placement/device-classes.ts";
import { isOpenForUpkeep } from "../../cluster/placement/placement.ts";
import { type Code, fragmentBricks } from "../../cluster/volume-codes.ts";
import { LentMemory } from "../../memory/lent-memory.ts";
import type { Clock } from "../../platform/platform.ts";
import type { CallReply, Calls } from "../../rpc/calls.ts";
import type { BrickNumber } from "../../sizes.ts";
import { ByBrick } from "../../volume/chunks/by-brick.ts";

/** If the new chunks are not stored after this time, the rewrite ends and GC frees them. */
export const storeTimeoutMs = 10_000;

interface Put extends ChunkToPut {
  readonly gcEpoch: number;
  readonly memory: LentMemory;
  done(isStored: boolean): void;
}

/** Stores fragments. Those that one turn makes for one brick share their messages. */
export class FragmentWriter {
  readonly #calls: Calls;
  readonly #clock: Clock;
  readonly #outgoing = new ByBrick<Put>();

  constructor(calls: Calls, clock: Clock) {
    this.#calls = calls;
    this.#clock = clock;
  }

  /**
   * Cuts a chunk, and stores each fragment on its brick, protected from garbage collection as of
   * the epoch of `state`. Resolves to the holders once all fragments are durable, or else to null.
   * `near` are the bricks that have the data now.
   */
  async store(
    state: ClusterState,
    code: Code & Wanted,
    { key, origin, content }: { key: Buffer; origin: ChunkOrigin; content: Buffer },
    near: readonly BrickNumber[],
    mayTake: (brick: BrickNumber) => boolean,
  ): Promise<BrickNumber[] | null> {
    const canTake = (brick: BrickNumber) =>
      isOpenForUpkeep(brickOf(state, brick)!) && mayTake(brick);
    const holders = fragmentBricks(state, code, key, [], canTake, near);
    if (holders.includes(0)) return null;
    const dataFragments = code.dataFragments!;
    const owner = grainTagOf(origin);
    if (this.#outgoing.isEmpty) this.#clock.soon(() => this.#flush());
    const memory = new LentMemory();
    const fragments = cutChunk(key, content, dataFragments, holders.length, memory);
    const puts = fragments.map((bytes, index) => {
      memory.hold();
      const { promise, resolve: done } = Promise.withResolvers<boolean>();
      this.#outgoing.add(holders[index]!, {
        key: fragmentName(key, dataFragments, index),
        owner,
        origin,
        data: [bytes],
        lengthBytes: bytes.length,
        purpose: "new",
        gcEpoch: state.gcEpoch,
        memory,
        done,
      });
      return promise;
    });
    memory.release();
    return (await Promise.all(puts)).includes(false) ? null : holders;
  }

  #flush(): void {
    for (const { brick, items } of this.#outgoing.takeAll()) {
      while (items.length > 0) this.#send(brick, items.splice(0, putsMax));
    }
  }

  #send(brick: BrickNumber, puts: readonly Put[]): void {
    const body = encodeChunkPuts(puts, Math.max(...puts.map(({ gcEpoch }) => gcEpoch)));
    const answered = (reply: CallReply) => {
      const statuses = (reply.ok && decodeChunkPutsReply(reply.body)) || [];
      for (const [at, { done }] of puts.entries()) {
        done(statuses[at] === putStatus.stored || statuses[at] === putStatus.deduplicated);
      }
    };
    const release = () => {
      for (const { memory } of puts) memory.release();
    };
    // The checksum covers only the header. The receiver verifies each fragment by its hash.
    this.#calls.call(brick, chunkPutsMessage, body, storeTimeoutMs, answered, release, 1);
  }
}
