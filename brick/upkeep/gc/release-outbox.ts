import { chunkReleaseMessage, markKeysMax } from "../../chunk/mark-messages.ts";
import { noOwner, type OwnedKey } from "../../chunk/owner.ts";
import { brickOf, type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import { mayGetReleases } from "../../cluster/epochs.ts";
import { isGone } from "../../cluster/losses.ts";
import type { Calls } from "../../rpc/calls.ts";
import type { BrickNumber } from "../../sizes.ts";

/** The most chunks that wait for all bricks together, and for one of them. */
const queuedMax = 32 * markKeysMax;
const queuedForBrickMax = 8 * markKeysMax;

interface Release extends OwnedKey {
  readonly lengthBytes: number;
}

interface Queue {
  readonly releases: Release[];
  garbageBytes: number;
  historyBytes: number;
  isInFlight: boolean;
}

interface OutboxDeps {
  readonly calls: Calls;
  state(): ClusterState;
}

/**
 * Delivers releases, with one message in flight to each brick. None is sent twice. If a brick is
 * down or too slow, it later learns only how many bytes it has missed, and sweeps them.
 */
export class ReleaseOutbox {
  readonly #deps: OutboxDeps;
  readonly #queues = new Map<BrickNumber, Queue>();
  #queuedCount = 0;

  constructor(deps: OutboxDeps) {
    this.#deps = deps;
  }

  get isEmpty(): boolean {
    return this.#queues.size === 0;
  }

  add(brick: BrickNumber, release: Release): void {
    const { releases } = this.#queueOf(brick);
    if (releases.length >= queuedForBrickMax || this.#queuedCount >= queuedMax) {
      this.addGarbage(brick, release.lengthBytes);
      return;
    }
    releases.push(release);
    this.#queuedCount += 1;
  }

  /** See `ChunkReleases.garbageBytes`. */
  addGarbage(brick: BrickNumber, bytes: number): void {
    this.#queueOf(brick).garbageBytes += bytes;
  }

  /** See `ChunkReleases.historyBytes`. */
  addHistory(brick: BrickNumber, bytes: number): void {
    this.#queueOf(brick).historyBytes += bytes;
  }

  flush(): void {
    for (const [brick, queue] of this.#queues) if (!queue.isInFlight) void this.#send(brick, queue);
  }

  #queueOf(brick: BrickNumber): Queue {
    let queue = this.#queues.get(brick);
    if (queue === undefined) {
      queue = { releases: [], garbageBytes: 0, historyBytes: 0, isInFlight: false };
      this.#queues.set(brick, queue);
    }
    return queue;
  }

  async #send(brick: BrickNumber, queue: Queue): Promise<void> {
    queue.isInFlight = true;
    do {
      const { garbageBytes, historyBytes } = queue;
      const releases = queue.releases.splice(0, markKeysMax);
      this.#queuedCount -= releases.length;
      if (await this.#deliver(brick, releases, { garbageBytes, historyBytes })) {
        queue.garbageBytes -= garbageBytes;
        queue.historyBytes -= historyBytes;
      } else for (const { lengthBytes } of releases) queue.garbageBytes += lengthBytes;
    } while (queue.releases.length > 0);
    queue.isInFlight = false;
    const isTold = queue.garbageBytes === 0 && queue.historyBytes === 0;
    if (isTold || isGone(this.#deps.state(), brick)) this.#queues.delete(brick);
  }

  async #deliver(
    brick: BrickNumber,
    releases: readonly Release[],
    bytes: Pick<Queue, "garbageBytes" | "historyBytes">,
  ) {
    const state = this.#deps.state();
    if (!isReachable(brickOf(state, brick))) return false;
    const chunks = mayGetReleases(state, brick)
      ? releases
      : releases.map(({ key }) => ({ key, owner: noOwner }));
    const gcEpoch = state.gc.marked < state.gcEpoch ? state.gcEpoch : 0;
    const request = { gcEpoch, chunks, ...bytes };
    return (await this.#deps.calls.request(brick, chunkReleaseMessage, request)) !== null;
  }
}
