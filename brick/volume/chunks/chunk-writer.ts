import {
  chunkPutMessage,
  decodeChunkPutReply,
  encodeChunkPut,
  type PutStatus,
  putStatus,
} from "../../chunk/chunk-messages.ts";
import type { ChunkOrigin, PutPurpose } from "../../chunk/key.ts";
import { chunkReleaseMessage, encodeChunkRelease } from "../../chunk/mark-messages.ts";
import type { OwnedKey, Owner } from "../../chunk/owner.ts";
import {
  chunkPutsMessage,
  decodeChunkPutsReply,
  encodeChunkPuts,
  putsBytesMax,
  putsMax,
} from "../../chunk/puts-messages.ts";
import { brickOf, type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import { areTogether, inOtherDomains } from "../../cluster/placement/failure-domain.ts";
import {
  localCopyPlacement,
  type Placement,
  reservePlacement,
  stays,
  writePlacement,
} from "../../cluster/placement/placement.ts";
import {
  canTakeWrite,
  copiesNeeded,
  isWriteUnsafe,
  missingPin,
  writingCount,
} from "../../cluster/placement/redundancy.ts";
import { paceOf } from "../../cluster/space/brick-space.ts";
import { runSlots, slotBytes } from "../../log/slot-table.ts";
import type { LentMemory } from "../../memory/lent-memory.ts";
import type { TimerHandle } from "../../platform/platform.ts";
import type { CallReply } from "../../rpc/calls.ts";
import type { BrickNumber } from "../../sizes.ts";
import { ByBrick } from "./by-brick.ts";
import type { ChunkContext } from "./chunk-context.ts";
import { type Guarded, type GuardedSource, guardChunk } from "./chunk-guard.ts";
import { LocalCopyPolicy } from "./local-copy-policy.ts";
import { StoreWindow } from "./store-window.ts";

/** How often requests in flight are checked for slow ones. */
const sweepEveryMs = 50;
const retryEveryMs = 200;

export type StoreOutcome =
  /** On success, the chunk is protected from GC since `gcEpoch`, which began before any request. */
  { ok: true; holders: readonly BrickNumber[]; gcEpoch: number } | { ok: false; fault: "no_space" };

interface Copies {
  readonly copies: number;
  readonly degradedWrites: boolean;
  /** The brick with the volume's pinned copy. It gets every chunk while it is up and has space. */
  readonly pin?: BrickNumber;
}

/**
 * A brick that was asked to store a chunk:
 *
 *     waiting ──slow──▶ hedged      another brick is asked in its place; it may still answer
 *        └───────┬────────┘
 *                ├──▶ refused       it cannot: no_space, bad
 *                └──▶ late          it did not answer, or is busy: asked again after a while
 */
interface Asked {
  readonly brick: BrickNumber;
  readonly sinceMs: number;
  state: "waiting" | "hedged" | "refused" | "late";
  /**
   * Set after a `bad` reply. The chunk is then sent in its own message, whose checksum covers the
   * data. So a second `bad` is the brick's fault, not the network's.
   */
  alone: boolean;
}

export interface ChunkToStore extends OwnedKey {
  readonly origin: ChunkOrigin;
  readonly data: readonly Buffer[];
  readonly lengthBytes: number;
  /** Pooled memory of `data`. The caller holds it until the chunk is stored or abandoned. */
  readonly memory: LentMemory | null;
  /** Decides how much of a brick's space reserve the chunk may use. Defaults to "new". */
  readonly purpose?: PutPurpose;
  /** Bricks to try before those in the key's placement order, best first. */
  readonly preferred?: readonly BrickNumber[];
  /** The chunk was stored before, and only needs new protection from GC. */
  readonly isRenewal?: boolean;
  /** Has a brick store the chunk by other means than a put. No answer in time gives null. */
  readonly send?: (
    brick: BrickNumber,
    gcEpoch: number,
    answered: (status: PutStatus | null) => void,
  ) => void;
}

class Storing {
  readonly key: Buffer;
  readonly owner: Owner;
  readonly origin: ChunkOrigin;
  readonly data: readonly Buffer[];
  readonly lengthBytes: number;
  /** The pooled memory of `data`, held by each message in flight that carries it. */
  readonly memory: LentMemory | null;
  readonly purpose: PutPurpose;
  readonly preferred: readonly BrickNumber[] | undefined;
  /** The GC epoch before the first request. */
  gcEpoch: number;
  readonly volume: () => Copies;
  /** Whether the local brick should take a copy, regardless of the key's placement. */
  readonly withLocalCopy: boolean;
  /** The key that places the chunk, if it is a part of a run; see `runKeyOf`. */
  runKey: Buffer | null = null;
  send: ChunkToStore["send"];
  readonly done: (outcome: StoreOutcome) => void;
  readonly stored: BrickNumber[] = [];
  /** Those of `stored` that did not have the chunk before. */
  readonly written: BrickNumber[] = [];
  asked: Asked[] = [];
  retryAtMs = 0;
  ended = false;
  /** Its index in the writer's `#active`. */
  activeAt = -1;

  constructor(
    { key, owner, origin, data, lengthBytes, memory, purpose = "new", preferred }: ChunkToStore,
    { gcEpoch, withLocalCopy }: { gcEpoch: number; withLocalCopy: boolean },
    volume: () => Copies,
    done: (outcome: StoreOutcome) => void,
  ) {
    this.key = key;
    this.owner = owner;
    this.origin = origin;
    this.data = data;
    this.lengthBytes = lengthBytes;
    this.memory = memory;
    this.purpose = purpose;
    this.preferred = preferred;
    this.gcEpoch = gcEpoch;
    this.volume = volume;
    this.withLocalCopy = withLocalCopy;
    this.done = done;
  }

  get isInFlight(): boolean {
    return this.asked.some(({ state }) => state === "waiting" || state === "hedged");
  }

  isLate(): boolean {
    return this.asked.some(({ state }) => state === "late");
  }

  forget(state: Asked["state"]): void {
    this.asked = this.asked.filter((asked) => asked.state !== state);
  }
}

interface Put {
  readonly storing: Storing;
  readonly asked: Asked;
}

export interface StoreHandle {
  /** Stops storing the chunk. `done` will not be called. */
  abandon(): void;
}

/**
 * Replicates chunks in parallel to as many bricks as the volume requires: usually the local brick
 * and the first ones in the key's placement order, each in a different failure domain. Full,
 * failing and slow bricks are skipped. The exception is a volume's pinned brick, which is awaited
 * unless it is full or down: it holds a replica of the map, so the write waits for it anyway.
 *
 * Chunks started in the same event-loop turn share one message per brick, but complete separately.
 */
export class ChunkWriter {
  readonly #context: ChunkContext;
  readonly #active: Storing[] = [];
  readonly #window = new StoreWindow<Storing>();
  readonly #outgoing = new ByBrick<Put>();
  readonly #localCopyPolicy = new LocalCopyPolicy();
  #sweep: TimerHandle | null = null;
  /** The cluster state at the last periodic check for slow requests. */
  #stateSeen: ClusterState | null = null;
  #closed = false;

  constructor(context: ChunkContext) {
    this.#context = context;
  }

  /** Whether this brick is asked to keep a copy of new chunks now. */
  get wantsLocalCopy(): boolean {
    return this.#localCopyPolicy.isWanted;
  }

  store(
    chunk: ChunkToStore,
    volume: () => Copies,
    done: (outcome: StoreOutcome) => void,
  ): StoreHandle {
    const { gcEpoch } = this.#context.state();
    const storing = new Storing(
      chunk,
      { gcEpoch, withLocalCopy: this.#localCopyPolicy.isWanted },
      volume,
      done,
    );
    storing.runKey = runKeyOf(chunk, this.#active.at(-1));
    storing.send = chunk.send;
    storing.activeAt = this.#active.length;
    this.#active.push(storing);
    this.#window.enter(
      this.#context.state(),
      storing,
      chunk.isRenewal || chunk.purpose === "upkeep",
    );
    this.#advance(storing);
    if (!storing.ended) this.#startSweep();
    return { abandon: () => this.#giveUp(storing) };
  }

  /** The bricks that have yet to store a chunk of these grains. Null if none is being stored. */
  awaitedBricks(branch: number, pieces: readonly { grain: number }[]): BrickNumber[] | null {
    const own = this.#active.find(
      ({ origin }) =>
        origin.branch === branch && pieces.some(({ grain }) => grain === origin.grain),
    );
    // A chunk that waits for its turn waits for the same bricks as the chunks before it.
    const isWaiting = own !== undefined && this.#window.isWaiting(own);
    const storing = isWaiting ? this.#active.find(({ asked }) => asked.length > 0) : own;
    return storing?.asked.flatMap(({ brick, state }) => (state === "refused" ? [] : brick)) ?? null;
  }

  /** Protects an existing chunk before a new reference to it is made (see `guardChunk`). */
  guard(
    source: GuardedSource,
    done: (guarded: Guarded) => void,
    missed?: () => boolean,
  ): StoreHandle {
    return guardChunk(this.#context, source, done, missed);
  }

  close(): void {
    this.#closed = true;
    for (const storing of this.#active) storing.ended = true;
    this.#active.length = 0;
    this.#outgoing.takeAll();
    this.#sweep?.cancel();
    this.#sweep = null;
  }

  /** Completes the store if there are enough copies, or else sends the chunk to more bricks. */
  #advance(storing: Storing): void {
    if (storing.ended || this.#window.isWaiting(storing)) return;
    const state = this.#context.state();
    const volume = storing.volume();
    const pin = this.#missingPin(storing);
    const isEnough = (bricks: readonly BrickNumber[]) =>
      canTakeWrite(state, volume, bricks) && !this.#lacksDomain(storing, bricks);
    if (isEnough(storing.stored) && pin === null) {
      this.#end(storing);
      storing.done({ ok: true, holders: storing.stored, gcEpoch: storing.gcEpoch });
      return;
    }
    if (pin !== null && !storing.asked.some(({ brick }) => brick === pin)) {
      this.#ask(storing, pin);
    }
    const expected = this.#expected(storing);
    // Do not start if too few bricks have space: the partial copies would only be garbage.
    const isHopeless =
      storing.asked.length === 0 && !canTakeWrite(state, volume, this.#placementOf(storing).bricks);
    while (!isEnough(expected) && !isHopeless) {
      const next = this.#nextBrick(storing, expected);
      if (next === null) break;
      this.#ask(storing, next);
      expected.push(next);
    }
    if (!isEnough(expected)) this.#exhausted(storing, copiesNeeded(state, volume));
    else if (pin !== null && storing.isLate()) this.#askAgainSoon(storing);
  }

  /** The bricks that have the chunk or are expected to. Those replaced by a hedge do not count. */
  #expected({ stored, asked }: Storing): BrickNumber[] {
    const { bricks } = this.#context.state();
    const expected = [...stored];
    for (const { brick, state } of asked) {
      if (state === "waiting" && isReachable(bricks[String(brick)])) expected.push(brick);
    }
    return expected;
  }

  /**
   * Whether these bricks leave out a failure domain that could take a copy. The write waits for a
   * slow domain. It does without one that is down or full, as far as `canTakeWrite` allows.
   */
  #lacksDomain(storing: Storing, holders: readonly BrickNumber[]): boolean {
    const state = this.#context.state();
    const { copies } = storing.volume();
    if (!areTogether(state, holders, copies)) return false;
    const open = this.#placementOf(storing).without(refusersOf(storing));
    return inOtherDomains(state, holders, copies, open).length > 0;
  }

  /** The volume's pinned brick if it still has to store the chunk, or else null. */
  #missingPin(storing: Storing): BrickNumber | null {
    const pin = missingPin(this.#context.state(), storing.volume(), storing.stored);
    if (pin === null) return null;
    const hasRefused = storing.asked.some(({ brick, state }) => {
      return brick === pin && state === "refused";
    });
    return hasRefused ? null : pin;
  }

  #askAgainSoon(storing: Storing): void {
    storing.retryAtMs ||= this.#context.platform.clock.nowMs() + retryEveryMs;
  }

  /** Whether the brick is short of space and may throttle puts, which is no sign of ill health. */
  #mayHoldBack(brick: BrickNumber): boolean {
    return paceOf(brickOf(this.#context.state(), brick)) !== "free";
  }

  #placementOf({ purpose, withLocalCopy, volume }: Storing): Placement {
    const state = this.#context.state();
    const { copies } = volume();
    if (purpose !== "new") return reservePlacement(state, copies);
    if (!withLocalCopy) return writePlacement(state, copies);
    return localCopyPlacement(state, copies, this.#context.self);
  }

  /** The bricks that may take the chunk, the best first. */
  #orderOf(storing: Storing): readonly BrickNumber[] {
    const order = this.#placementOf(storing).orderNear(storing.runKey ?? storing.key);
    const preferred = storing.preferred?.filter((brick) => order.includes(brick));
    return preferred === undefined ? order : [...new Set([...preferred, ...order])];
  }

  /** The next brick to send the chunk to, besides those that are `expected` to store it. */
  #nextBrick(storing: Storing, expected: readonly BrickNumber[]): BrickNumber | null {
    const { health, platform } = this.#context;
    const nowMs = platform.clock.nowMs();
    const state = this.#context.state();
    const { copies } = storing.volume();
    let slow: BrickNumber | null = null;
    let order = this.#orderOf(storing);
    if (this.#lacksDomain(storing, expected)) {
      const open = order.filter((brick) => !refusersOf(storing).includes(brick));
      order = inOtherDomains(state, expected, copies, open);
    } else if (isWriteUnsafe(state, expected, copies) && expected.some((it) => stays(state, it))) {
      // If the other domains have refused, ask nobody: more copies here would only be garbage.
      order = order.filter((brick) => !isWriteUnsafe(state, [...expected, brick], copies));
    }
    for (const brick of order) {
      if (storing.stored.includes(brick)) continue;
      if (storing.asked.some((asked) => asked.brick === brick)) continue;
      const { isBypassed } = brickOf(state, brick)!;
      if (!isBypassed && !health.isSlow(brick, nowMs)) return brick;
      slow ??= brick;
    }
    return slow;
  }

  /** Handles running out of bricks: retries if some may recover, or else fails with `no_space`. */
  #exhausted(storing: Storing, needed: number): void {
    if (storing.isInFlight) return;
    if (storing.isLate()) {
      this.#askAgainSoon(storing);
      return;
    }
    if (writingCount(this.#context.state()) < needed) {
      storing.forget("refused");
      this.#askAgainSoon(storing);
      return;
    }
    // New data get a second try as an overwrite, which finds the copies that were made.
    if (storing.purpose === "new") this.#end(storing);
    else this.#giveUp(storing);
    storing.done({ ok: false, fault: "no_space" });
  }

  #ask(storing: Storing, brick: BrickNumber): void {
    const { clock } = this.#context.platform;
    const asked: Asked = { brick, sinceMs: clock.nowMs(), state: "waiting", alone: false };
    storing.asked.push(asked);
    this.#queue({ storing, asked });
  }

  #queue(put: Put): void {
    const { storing, asked } = put;
    if (storing.send !== undefined) {
      storing.send(asked.brick, storing.gcEpoch, (status) => {
        const statuses = status === null ? null : [status];
        this.#handleReply(asked.brick, [put], asked.sinceMs, status !== null, statuses);
      });
      return;
    }
    if (this.#outgoing.isEmpty) this.#context.platform.clock.soon(() => this.#flush());
    this.#outgoing.add(put.asked.brick, put);
  }

  /** Packs the queued chunks into as few messages as possible. */
  #flush(): void {
    for (const { brick, items } of this.#outgoing.takeAll()) {
      // Skip abandoned chunks, whose memory may have been reused.
      const wanted = items.filter(({ storing }) => !storing.ended);
      for (const put of wanted) if (put.asked.alone) this.#send(brick, [put]);
      const puts = wanted.filter(({ asked }) => !asked.alone);
      if (puts.length === 0) continue;
      let from = 0;
      let bytes = 0;
      for (const [at, { storing }] of puts.entries()) {
        bytes += storing.lengthBytes;
        if (at - from < putsMax && bytes <= putsBytesMax) continue;
        this.#send(brick, puts.slice(from, at));
        from = at;
        bytes = storing.lengthBytes;
      }
      this.#send(brick, puts.slice(from));
    }
  }

  #send(brick: BrickNumber, puts: readonly Put[]): void {
    const { calls, platform, options, self } = this.#context;
    if (this.#closed) return;
    const sinceMs = platform.clock.nowMs();
    const chunks = puts.map(({ storing }) => storing);
    // Send the batch's newest GC epoch, so that every chunk is protected for long enough.
    const gcEpoch = Math.max(...chunks.map((storing) => storing.gcEpoch));
    const alone = puts[0]!.asked.alone ? chunks[0]! : null;
    const type = alone === null ? chunkPutsMessage : chunkPutMessage;
    const body =
      alone === null
        ? encodeChunkPuts(chunks, gcEpoch)
        : encodeChunkPut(alone.key, alone.origin, alone.data, gcEpoch, alone.purpose, alone.owner);
    for (const { memory } of chunks) memory?.hold();
    const localBytes =
      brick === self ? chunks.reduce((sum, { lengthBytes }) => sum + lengthBytes, 0) : 0;
    this.#localCopyPolicy.putSent(localBytes);
    const answered = (reply: CallReply) => {
      this.#localCopyPolicy.putAnswered(localBytes);
      const statuses = alone === null ? batchStatuses(reply) : singleStatus(reply);
      this.#handleReply(brick, puts, sinceMs, reply.ok, statuses);
    };
    const release = () => {
      for (const { memory } of chunks) memory?.release();
    };
    // In a batch, the checksum covers only the header. The receiver verifies each chunk by its key.
    const sealedParts = alone === null ? 1 : undefined;
    calls.call(brick, type, body, options.chunkTimeoutMs, answered, release, sealedParts);
  }

  #handleReply(
    brick: BrickNumber,
    puts: readonly Put[],
    sinceMs: number,
    inTime: boolean,
    statuses: readonly PutStatus[] | null,
  ): void {
    const { health, platform } = this.#context;
    const nowMs = platform.clock.nowMs();
    if (!inTime) health.timedOut(brick, nowMs);
    else if (!this.#mayHoldBack(brick)) health.answered(brick, nowMs - sinceMs);
    const fit = statuses?.length === puts.length ? statuses : null;
    let garbageBytes = 0;
    for (const [at, { storing, asked }] of puts.entries()) {
      if (!storing.ended) this.#handleStatus(storing, asked, inTime, fit?.[at] ?? null);
      else if (fit?.[at] === putStatus.stored) garbageBytes += storing.lengthBytes;
    }
    if (garbageBytes > 0) this.#reportGarbage(brick, garbageBytes);
    this.#beginWaiting();
  }

  /** Reports copies that the map will not list, so that no release would ever reach them. */
  #reportGarbage(brick: BrickNumber, garbageBytes: number): void {
    const body = encodeChunkRelease({ gcEpoch: 0, chunks: [], garbageBytes, historyBytes: 0 });
    this.#context.calls.tell(brick, chunkReleaseMessage, body);
  }

  #beginWaiting(): void {
    const state = this.#context.state();
    for (const storing of this.#window.admit(state)) {
      storing.gcEpoch = state.gcEpoch;
      this.#advance(storing);
    }
  }

  #handleStatus(storing: Storing, asked: Asked, inTime: boolean, status: PutStatus | null): void {
    if (status === putStatus.stored || status === putStatus.deduplicated) {
      storing.asked.splice(storing.asked.indexOf(asked), 1);
      storing.stored.push(asked.brick);
      const { self } = this.#context;
      const isDuplicate = status === putStatus.deduplicated;
      if (asked.brick !== self) this.#localCopyPolicy.recordRemoteCopy(isDuplicate);
      if (!isDuplicate) storing.written.push(asked.brick);
    } else if (status === putStatus.bad && !asked.alone) {
      asked.alone = true;
      this.#queue({ storing, asked });
      return;
    } else asked.state = !inTime || status === putStatus.busy ? "late" : "refused";
    this.#advance(storing);
  }

  #giveUp(storing: Storing): void {
    if (storing.ended) return;
    this.#end(storing);
    for (const brick of storing.written) this.#reportGarbage(brick, storing.lengthBytes);
  }

  #end(storing: Storing): void {
    if (storing.ended) return;
    storing.ended = true;
    this.#window.leave(storing);
    const last = this.#active.pop()!;
    if (last === storing) return;
    this.#active[storing.activeAt] = last;
    last.activeAt = storing.activeAt;
  }

  #startSweep(): void {
    this.#sweep ??= this.#context.platform.clock.after(sweepEveryMs, () => {
      this.#sweep = null;
      this.#checkDeadlines();
      this.#beginWaiting();
      if (this.#active.length > 0) this.#startSweep();
    });
  }

  #isOverdue({ brick, sinceMs }: Asked, nowMs: number): boolean {
    if (brickOf(this.#context.state(), brick)?.isBypassed) return true;
    // Do not hedge a throttled put: an extra copy would take space just when it is scarce.
    if (this.#mayHoldBack(brick)) return false;
    return nowMs - sinceMs >= this.#context.health.writeHedgeAfterMs(brick);
  }

  #checkDeadlines(): void {
    const nowMs = this.#context.platform.clock.nowMs();
    const state = this.#context.state();
    // Recheck all stores after a state change: the copies needed or the live bricks may differ.
    const stateIsNew = state !== this.#stateSeen;
    this.#stateSeen = state;
    for (const storing of [...this.#active]) {
      let mustAdvance = stateIsNew;
      for (const asked of storing.asked) {
        if (asked.state !== "waiting") continue;
        if (!this.#isOverdue(asked, nowMs)) continue;
        // No other brick can take the place of a pinned brick.
        if (asked.brick === this.#missingPin(storing)) continue;
        // Without another brick to ask, keep waiting for this one.
        const others = this.#expected(storing).filter((brick) => brick !== asked.brick);
        if (this.#nextBrick(storing, others) === null) break;
        asked.state = "hedged";
        this.#context.stats.writeHedges += 1;
        this.#context.platform.trace("chunk.hedged", { brick: asked.brick });
        mustAdvance = true;
      }
      if (storing.retryAtMs > 0 && storing.retryAtMs <= nowMs) {
        storing.retryAtMs = 0;
        storing.forget("late");
        mustAdvance = true;
      }
      if (mustAdvance) this.#advance(storing);
    }
  }
}

/** The chunks of an aligned MiB follow its first one, so that one disk read gets them all. */
function runKeyOf({ key, origin, lengthBytes }: ChunkToStore, before?: Storing): Buffer | null {
  if (lengthBytes < slotBytes) return null;
  if (origin.grain % runSlots === 0) return key;
  return before?.origin.grain === origin.grain - 1 ? before.runKey : null;
}

function singleStatus(reply: CallReply): PutStatus[] | null {
  const status = reply.ok ? decodeChunkPutReply(reply.body) : null;
  return status === null ? null : [status];
}

function batchStatuses(reply: CallReply): PutStatus[] | null {
  return reply.ok ? decodeChunkPutsReply(reply.body) : null;
}

function refusersOf({ asked }: Storing): BrickNumber[] {
  return asked.flatMap(({ brick, state }) => (state === "refused" ? brick : []));
}
