import { decodeChunkHasReply } from "../../chunk/chunk-messages.ts";
import { encodeChunkMark } from "../../chunk/mark-messages.ts";
import { brickOf, type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import {
  decodeMapReply,
  encodeMapRehint,
  type MapStatus,
} from "../../map/messages/map-messages.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { holdersMax } from "../../map/table/grain.ts";
import type { Calls } from "../../rpc/calls.ts";
import { messageType } from "../../rpc/message-types.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { CopyUrgency } from "./copy-budget.ts";
import { decodeChunkCopyReply, encodeChunkCopy } from "./copy-messages.ts";

const copyTimeoutMs = 10_000;
const askTimeoutMs = 3000;
const rehintTimeoutMs = 2000;

/** A plan to copy a chunk to other bricks and record its new locations in the address map. */
export interface Relocation {
  readonly key: Buffer;
  /** Bricks that get a new copy. Empty if there are enough copies and only the map must change. */
  readonly targets: readonly BrickNumber[];
  /** The bricks to copy the chunk from, in order of preference. */
  readonly sources: readonly BrickNumber[];
  /** The bricks that keep their existing copy. */
  readonly kept: readonly BrickNumber[];
  /** True if the chunk will have all its copies, so that the map can drop its other locations. */
  readonly full: boolean;
  readonly urgency: CopyUrgency;
}

export interface Relocated {
  /** The bytes copied, which may be nonzero even if the relocation failed. */
  readonly bytes: number;
  readonly done: boolean;
}

interface MoverDeps {
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly state: () => ClusterState;
}

/** Has the target bricks copy a chunk, and then records the new copies in the address map. */
export class ChunkMover {
  readonly #deps: MoverDeps;

  constructor(deps: MoverDeps) {
    this.#deps = deps;
  }

  async relocate(replica: Replica, entry: TableEntry, to: Relocation): Promise<Relocated> {
    // Read the GC epoch before any request, so that every brick's protection starts no earlier.
    const { gcEpoch } = this.#deps.state();
    const copied = await Promise.all(to.targets.map((target) => this.#copy(target, to, gcEpoch)));
    const made = to.targets.filter((_, at) => copied[at] !== null);
    const bytes = copied.reduce<number>((sum, copiedBytes) => sum + (copiedBytes ?? 0), 0);
    const failed = { bytes, done: false };
    if (made.length === 0 && to.targets.length > 0) return failed;
    const kept = await this.#protect(to.kept, to.key, gcEpoch);
    if (kept === null) return failed;
    const complete = kept.length === to.kept.length && made.length === to.targets.length;
    const enough = to.full && complete;
    const holders = new Set([...kept, ...made]);
    // Until the chunk has all its copies, keep draining bricks in the map: reads may need them.
    const others = enough ? [] : await this.#protect(to.sources, to.key, gcEpoch);
    for (const source of others ?? []) holders.add(source);
    const named = [...holders].slice(0, holdersMax);
    const status = await this.#rehint(replica, entry, { key: to.key, holders: named, gcEpoch });
    return { bytes, done: status === "ok" && enough };
  }

  /**
   * Has the bricks protect the chunk from GC as of `gcEpoch`, and returns those that have it. A
   * brick that is down counts as having it. Returns null if a reachable brick did not answer.
   */
  async #protect(
    bricks: readonly BrickNumber[],
    key: Buffer,
    gcEpoch: number,
  ): Promise<BrickNumber[] | null> {
    const isHere = (brick: BrickNumber) => isReachable(brickOf(this.#deps.state(), brick));
    const answers = await Promise.all(
      bricks.map((brick) => (isHere(brick) ? this.#ask(brick, key, gcEpoch) : true)),
    );
    if (answers.includes(null)) return null;
    return bricks.filter((_, at) => answers[at]);
  }

  #ask(brick: BrickNumber, key: Buffer, gcEpoch: number): Promise<boolean | null> {
    const body = encodeChunkMark({ gcEpoch, source: "other", keys: [key] });
    return new Promise((resolve) => {
      this.#deps.calls.call(brick, messageType.chunkMark, body, askTimeoutMs, (reply) => {
        resolve(reply.ok ? (decodeChunkHasReply(reply.body)?.[0] ?? null) : null);
      });
    });
  }

  /** Resolves to the bytes that the target fetched, or null if it did not get a copy. */
  #copy(
    target: BrickNumber,
    { key, sources, urgency }: Relocation,
    gcEpoch: number,
  ): Promise<number | null> {
    const body = encodeChunkCopy({ key, sources, gcEpoch, urgency });
    return new Promise((resolve) => {
      this.#deps.calls.call(target, messageType.chunkCopy, body, copyTimeoutMs, (reply) => {
        resolve(reply.ok ? decodeChunkCopyReply(reply.body) : null);
      });
    });
  }

  #rehint(
    replica: Replica,
    { branch, grain, generation }: TableEntry,
    hints: { key: Buffer; holders: readonly BrickNumber[]; gcEpoch: number },
  ): Promise<MapStatus | null> {
    const view = replica.view?.view ?? 0;
    const { shard } = replica;
    const { calls, self } = this.#deps;
    const body = encodeMapRehint({ shard, view, branch, generation, grain, ...hints });
    return new Promise((resolve) => {
      calls.call(self, messageType.mapRehint, body, rehintTimeoutMs, (reply) => {
        resolve(reply.ok ? (decodeMapReply(reply.body)?.status ?? null) : null);
      });
    });
  }
}
