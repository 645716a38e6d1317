import {
  chunkPutMessage,
  decodeChunkPutReply,
  encodeChunkPut,
  type PutStatus,
} from "../../chunk/chunk-messages.ts";
import {
  chunkPassedPutsMessage,
  encodePassedPuts,
  passedPutsSealedParts,
} from "../../chunk/passed-puts-messages.ts";
import {
  chunkPutsMessage,
  decodeChunkPutsReply,
  encodeChunkPuts,
  putsBytesMax,
  putsMax,
} from "../../chunk/puts-messages.ts";
import { isInWritePath } from "../../cluster/placement/bypass.ts";
import { shareMachine } from "../../cluster/placement/machines.ts";
import { paceOf } from "../../cluster/space/brick-space.ts";
import type { CallReply } from "../../rpc/calls.ts";
import { hasFeature } from "../../rpc/feature-level.ts";
import type { BrickNumber } from "../../sizes.ts";
import { Backlogs } from "./backlogs.ts";
import type { ChunkContext } from "./chunk-context.ts";
import type { LocalCopyPolicy } from "./local-copy-policy.ts";
import type { Asked, Storing } from "./storing.ts";

/** After a passed-on chunk has not arrived, its brick gets chunks directly for this long. */
const directForMs = 5000;

export interface Put {
  readonly storing: Storing;
  readonly asked: Asked;
}

/** One brick's answer to the puts of one message. */
export interface PutsReply {
  readonly brick: BrickNumber;
  readonly puts: readonly Put[];
  readonly sinceMs: number;
  readonly inTime: boolean;
  /** Another brick was to pass the chunks on, so silence says nothing about this one. */
  readonly isPassedOn: boolean;
  readonly statuses: readonly PutStatus[] | null;
}

/** The puts of one chunk that share a message, in the order in which it reaches their bricks. */
type Chain = readonly Put[];

/**
 * Sends the puts of one event-loop turn in as few messages as possible. A chunk for several other
 * machines would fill this one's link several times. So it is sent once, and each holder passes it
 * on to the next (docs/internals/data-path.md).
 */
export class PutSender {
  readonly backlogs: Backlogs;
  readonly #context: ChunkContext;
  readonly #localCopyPolicy: LocalCopyPolicy;
  readonly #answered: (reply: PutsReply) => void;
  readonly #directUntilMs = new Map<BrickNumber, number>();
  #queued: Put[] = [];

  constructor(
    context: ChunkContext,
    localCopyPolicy: LocalCopyPolicy,
    answered: (reply: PutsReply) => void,
  ) {
    this.backlogs = new Backlogs(context.self);
    this.#context = context;
    this.#localCopyPolicy = localCopyPolicy;
    this.#answered = answered;
  }

  queue(put: Put): void {
    const { storing, asked } = put;
    if (storing.send !== undefined) {
      const { brick, sinceMs } = asked;
      storing.send(brick, storing.gcEpoch, (status) => {
        const statuses = status === null ? null : [status];
        const inTime = status !== null;
        this.#answered({ brick, puts: [put], sinceMs, inTime, isPassedOn: false, statuses });
      });
      return;
    }
    if (this.#queued.length === 0) this.#context.platform.clock.soon(() => this.#flush());
    this.#queued.push(put);
  }

  /** Repeats a put that was to be passed on. Only this one can show that its brick is at fault. */
  resendDirectly(put: Put): void {
    const { asked } = put;
    asked.sinceMs = this.#context.platform.clock.nowMs();
    asked.movedMs = asked.sinceMs;
    asked.via = [];
    asked.isResent = true;
    this.#directUntilMs.set(asked.brick, asked.sinceMs + directForMs);
    this.queue(put);
  }

  #flush(): void {
    // Skip abandoned chunks, whose memory may have been reused.
    const puts = this.#queued.filter(({ storing }) => !storing.ended);
    this.#queued = [];
    for (const put of puts) if (put.asked.alone) this.#sendAlone(put);
    const chains = this.#chainsOf(puts.filter(({ asked }) => !asked.alone));
    for (const alike of Map.groupBy(chains, (chain) => bricksOf(chain).join()).values()) {
      for (const batch of batchesOf(alike)) this.#sendBatch(batch);
    }
  }

  /**
   * Chains go round the bricks by number, from this one on. So with a volume on each machine, each
   * link carries the same.
   */
  #chainsOf(puts: readonly Put[]): Chain[] {
    const { self } = this.#context;
    const placeOf = ({ asked }: Put) => (asked.brick - self) >>> 0;
    const chains = Map.groupBy(puts, (put) => (this.#mayChain(put.asked) ? put.storing : put));
    return [...chains.values()].map((chain) => chain.sort((a, b) => placeOf(a) - placeOf(b)));
  }

  #mayChain({ brick }: Asked): boolean {
    const { health, platform, self } = this.#context;
    const state = this.#context.state();
    if (!hasFeature(state, "passedOnCopies") || shareMachine(state, self, brick)) return false;
    // A chunk that such a brick holds back could not be told from one that was lost on the way.
    if (paceOf(state.bricks[brick]) === "throttled") return false;
    const nowMs = platform.clock.nowMs();
    const isInDoubt = health.isSlow(brick, nowMs) || nowMs < (this.#directUntilMs.get(brick) ?? 0);
    return isInWritePath(state.bricks[brick]) && !isInDoubt;
  }

  /** Sends chunks that all go to the same bricks. */
  #sendBatch(batch: readonly Chain[]): void {
    const { calls, options } = this.#context;
    const { chunkTimeoutMs } = options;
    const bricks = bricksOf(batch[0]!);
    const chunks = batch.map(([put]) => put!.storing);
    // Send the batch's newest GC epoch, so that every chunk is protected for long enough.
    const gcEpoch = Math.max(...chunks.map((storing) => storing.gcEpoch));
    const [first, ...further] = bricks.map((brick, at) => {
      const puts = batch.map((chain) => chain[at]!);
      if (at > 0) for (const { asked } of puts) asked.via = bricks.slice(0, at);
      return { brick, done: this.#awaitReply(puts, decodeChunkPutsReply) };
    });
    const { brick, done } = first!;
    if (further.length === 0) {
      // The checksum covers only the header. The receiver verifies each chunk by its key.
      const body = encodeChunkPuts(chunks, gcEpoch);
      calls.call(brick, chunkPutsMessage, body, chunkTimeoutMs, done, holdMemory(chunks), 1);
      return;
    }
    const kind = chunkPassedPutsMessage;
    const hops = further.map((hop) => ({
      brick: hop.brick,
      request: calls.expectReply(hop.brick, kind, chunkTimeoutMs, hop.done),
    }));
    const body = encodePassedPuts({ writer: null, hops }, chunks, gcEpoch);
    calls.call(brick, kind, body, chunkTimeoutMs, done, holdMemory(chunks), passedPutsSealedParts);
  }

  #sendAlone(put: Put): void {
    const { calls, options } = this.#context;
    const { key, origin, data, gcEpoch, purpose, owner } = put.storing;
    const body = encodeChunkPut(key, origin, data, gcEpoch, purpose, owner);
    const done = this.#awaitReply([put], decodeSingleStatus);
    const release = holdMemory([put.storing]);
    calls.call(put.asked.brick, chunkPutMessage, body, options.chunkTimeoutMs, done, release);
  }

  /** Notes that these puts for one brick are on their way, and returns the reply's callback. */
  #awaitReply(puts: readonly Put[], decode: (body: Buffer) => PutStatus[] | null) {
    const { platform, self } = this.#context;
    const { brick, via } = puts[0]!.asked;
    const sinceMs = platform.clock.nowMs();
    const bytes = puts.reduce((sum, { storing }) => sum + storing.lengthBytes, 0);
    const localBytes = brick === self ? bytes : 0;
    this.backlogs.add(brick, bytes);
    this.#localCopyPolicy.putSent(localBytes);
    return (reply: CallReply) => {
      this.backlogs.add(brick, -bytes);
      this.#localCopyPolicy.putAnswered(localBytes);
      const statuses = reply.ok ? decode(reply.body) : null;
      const isPassedOn = via.length > 0;
      this.#answered({ brick, puts, sinceMs, inTime: reply.ok, isPassedOn, statuses });
    };
  }
}

function bricksOf(chain: Chain): BrickNumber[] {
  return chain.map(({ asked }) => asked.brick);
}

/** Cuts the chains into as many as one message can hold. */
function batchesOf(chains: readonly Chain[]): Chain[][] {
  const batches: Chain[][] = [[]];
  let bytes = 0;
  for (const chain of chains) {
    const { lengthBytes } = chain[0]!.storing;
    if (batches.at(-1)!.length === putsMax || bytes + lengthBytes > putsBytesMax) {
      batches.push([]);
      bytes = 0;
    }
    batches.at(-1)!.push(chain);
    bytes += lengthBytes;
  }
  return batches;
}

/** Holds the chunks' memory until the result is called. */
function holdMemory(chunks: readonly Storing[]): () => void {
  for (const { memory } of chunks) memory?.hold();
  return () => {
    for (const { memory } of chunks) memory?.release();
  };
}

function decodeSingleStatus(body: Buffer): PutStatus[] | null {
  const status = decodeChunkPutReply(body);
  return status === null ? null : [status];
}
