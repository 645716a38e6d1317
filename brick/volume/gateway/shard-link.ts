import { assert } from "../../assert.ts";
import { noOwner, type Owner } from "../../chunk/owner.ts";
import {
  type ClusterState,
  isReachable,
  replicasOf,
  type ShardRecord,
} from "../../cluster/cluster-state.ts";
import { spaceInView } from "../../cluster/placement/full-bricks.ts";
import type { GroupPart } from "../../map/messages/group.ts";
import { encodeMapGroup, mapGroupMessage } from "../../map/messages/group-messages.ts";
import {
  decodeLookupReply,
  encodeMapCancel,
  encodeMapFence,
  encodeMapLookup,
  type MapLookupReply,
  type MapReply,
  mapCancelMessage,
  mapFenceMessage,
  mapLookupMessage,
  mapReplyWire,
  mapWriteMessage,
  mapWriteWire,
} from "../../map/messages/map-messages.ts";
import { windowSpanMax } from "../../map/replica/windows.ts";
import { LocalMessage } from "../../platform/codec.ts";
import { backoffMs } from "../../platform/pause.ts";
import type { Platform, TimerHandle } from "../../platform/platform.ts";
import type { CallReply, Calls } from "../../rpc/calls.ts";
import type { MessageKind } from "../../rpc/message.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { VolumeOptions } from "../options.ts";
import type { Piece } from "../piece.ts";
import type { VolumeStats } from "../stats.ts";

const retryMsFirst = 5;
const retryMsMax = 250;

/** The attachment on whose behalf a link sends requests. */
export interface ShardLinkDeps {
  readonly platform: Platform;
  readonly calls: Calls;
  readonly options: VolumeOptions;
  readonly stats: VolumeStats;
  readonly branch: number;
  readonly epoch: number;
  state(): ClusterState;
  /** Called when a shard rejects this attachment epoch because a newer attachment exists. */
  fenced(): void;
}

export type MapOutcome =
  | { code: "done"; holders: readonly BrickNumber[] }
  | { code: "no_space" }
  /** The operation will never commit: its chunk's GC protection expired, so store it again. */
  | { code: "stale" }
  | { code: "cancelled" }
  /** The attachment has ended, and it is unknown whether the operation committed. */
  | { code: "ended" };

/** The chunk, or the group of chunks, that a map operation references. */
export interface CommittedChunk {
  /** Null for a group of chunks. */
  readonly key: Buffer | null;
  /** Only a chunk that this operation has stored, or carries inline, has an owner. */
  readonly owner?: Owner;
  /** The bricks that hold the chunk, unless it is inline. */
  readonly holders: readonly BrickNumber[];
  /** The chunk's data if it is small enough to travel inside the map operation, or else null. */
  readonly inline: readonly Buffer[] | null;
  /** The garbage-collection epoch in which storing the chunk began. */
  readonly gcEpoch: number;
  readonly parts?: readonly GroupPart[];
}

/**
 * One map operation on its way to a shard.
 *
 *     queued ──window open──▶ sent ──committed──▶ settled
 *        │                     └──cancel, no space──▶ cancelling ──logged, or landed──▶ settled
 *        └──cancel──▶ settled
 */
export class MapOperation {
  readonly piece: Piece;
  readonly key: Buffer | null;
  readonly owner: Owner;
  readonly holders: readonly BrickNumber[];
  readonly inline: readonly Buffer[] | null;
  readonly gcEpoch: number;
  /** The chunks of a multi-grain write. Empty for any other operation. */
  readonly parts: readonly GroupPart[];
  readonly settled: (outcome: MapOutcome) => void;
  state: "queued" | "sent" | "cancelling" | "settled" = "queued";
  sequence = 0;
  /** Counts transmissions. Only the latest one may trigger a retry. */
  attempt = 0;
  /** The outcome to report once the shard has logged the cancel. */
  cancelOutcome: MapOutcome = { code: "cancelled" };

  constructor(piece: Piece, chunk: CommittedChunk | null, settled: (outcome: MapOutcome) => void) {
    this.piece = piece;
    this.key = chunk === null ? null : chunk.key;
    this.owner = chunk?.owner ?? noOwner;
    this.holders = chunk === null ? [] : chunk.holders;
    this.inline = chunk === null ? null : chunk.inline;
    this.gcEpoch = chunk === null ? 0 : chunk.gcEpoch;
    this.parts = chunk?.parts ?? [];
    this.settled = settled;
  }
}

/** A look-up in flight; `wanted` says whether its command still waits. */
export class Lookup {
  readonly firstGrain: number;
  readonly grainCount: number;
  readonly wanted: () => boolean;
  readonly done: (reply: MapLookupReply | null) => void;
  /** True to look up unfinished cross-shard writes that this shard holds for another one. */
  readonly isHandoff: boolean;
  /** See `MapLookupRequest`. */
  readonly stateVersionMin: number;
  attempt = 0;
  finished = false;

  constructor(
    firstGrain: number,
    grainCount: number,
    wanted: () => boolean,
    done: (reply: MapLookupReply | null) => void,
    { isHandoff = false, stateVersionMin = 0 } = {},
  ) {
    this.stateVersionMin = stateVersionMin;
    this.isHandoff = isHandoff;
    this.firstGrain = firstGrain;
    this.grainCount = grainCount;
    this.wanted = wanted;
    this.done = done;
  }
}

/**
 * An attachment's link to the primary of one map shard. It first fences the shard, then sends
 * operations with consecutive sequence numbers. Each is resent under the same number until the
 * shard reports its outcome, so retries are idempotent, even across a failover.
 */
export class ShardLink {
  readonly #deps: ShardLinkDeps;
  readonly #shard: number;
  #fence: "none" | "asked" | "fenced" = "none";
  /** Counts transmissions of the fence. Only the latest one may trigger a retry. */
  #fenceAttempt = 0;
  #ended = false;
  #viewNewest = 0;
  /** Every operation with a lower sequence number has a final outcome. */
  #lowWater = 1;
  #sequenceNext = 1;
  /** The operations in flight, in a ring indexed by sequence number. */
  readonly #window: (MapOperation | null)[];
  #queued: MapOperation[] = [];
  /** Unanswered look-ups, whether sent or still waiting for the fence. */
  readonly #lookups = new Set<Lookup>();
  #retries: (() => void)[] = [];
  #retryTimer: TimerHandle | null = null;
  #attempt = 1;

  constructor(deps: ShardLinkDeps, shard: number) {
    this.#deps = deps;
    this.#shard = shard;
    // The shard must track twice the operations in flight: it learns late which ones have finished.
    assert(2 * deps.options.shardWindowMax <= windowSpanMax);
    this.#window = new Array<MapOperation | null>(deps.options.shardWindowMax).fill(null);
  }

  get shard(): number {
    return this.#shard;
  }

  submit(operation: MapOperation): void {
    assert(operation.state === "queued");
    if (this.#ended) {
      this.#finish(operation, { code: "ended" });
      return;
    }
    if (this.#fence !== "fenced" || this.#queued.length > 0 || !this.#windowOpen()) {
      this.#queued.push(operation);
      this.#fenceFirst();
      return;
    }
    this.#begin(operation);
  }

  /** Requests a cancel. The operation either commits anyway, or the shard logs it as cancelled. */
  cancel(operation: MapOperation, outcome: MapOutcome = { code: "cancelled" }): void {
    if (operation.state === "queued") {
      const at = this.#queued.indexOf(operation);
      if (at >= 0) this.#queued.splice(at, 1);
      this.#finish(operation, outcome);
    } else if (operation.state === "sent") {
      operation.state = "cancelling";
      operation.cancelOutcome = outcome;
      this.#sendCancel(operation);
    }
  }

  lookup(lookup: Lookup): void {
    if (this.#ended) {
      lookup.done(null);
      return;
    }
    this.#lookups.add(lookup);
    if (this.#fence === "fenced") this.#sendLookup(lookup);
    else this.#fenceFirst();
  }

  /** Makes the shard start a new generation for a snapshot. Retries while `wanted` holds. */
  cut(generation: number, wanted: () => boolean, done: () => void): void {
    if (this.#ended || !wanted()) return;
    const { branch, epoch } = this.#deps;
    const view = this.#viewNewest;
    const body = encodeMapFence({ shard: this.#shard, view, branch, epoch, generation });
    const again = () => this.cut(generation, wanted, done);
    this.#send(mapFenceMessage, body, again, (reply) => {
      if (this.#answer(reply, again)?.status === "ok" && wanted()) done();
    });
  }

  /** After a view change, resends everything in flight to the new primary. */
  onState(): void {
    const { view } = this.#record();
    if (view <= this.#viewNewest) return;
    this.#viewNewest = view;
    this.#attempt = 1;
    // Resend now, instead of waiting for the requests to the old primary to time out.
    for (let sequence = this.#lowWater; sequence < this.#sequenceNext; sequence += 1) {
      const operation = this.#window[sequence % this.#window.length];
      if (operation) this.#again(operation);
    }
    if (this.#fence === "fenced") for (const lookup of this.#lookups) this.#sendLookup(lookup);
    if (this.#fence === "asked") this.#sendFence();
    this.#retryNow();
  }

  /** Closes the link when the attachment ends. It sends nothing more, and ends all waits. */
  end(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#retryTimer?.cancel();
    this.#retryTimer = null;
    this.#retries = [];
    const waiting = this.#window.filter((operation) => operation !== null);
    const operations = [...waiting, ...this.#queued];
    this.#window.fill(null);
    this.#queued = [];
    for (const operation of operations) this.#finish(operation, { code: "ended" });
    for (const lookup of this.#lookups) this.#endLookup(lookup, null);
  }

  #record(): ShardRecord {
    return this.#deps.state().shards[this.#shard]!;
  }

  #windowOpen(): boolean {
    return this.#sequenceNext - this.#lowWater < this.#window.length;
  }

  #begin(operation: MapOperation): void {
    // Refuse before assigning a sequence number, or the full shard would have to log a cancel.
    if (takesSpace(operation) && this.#isFull()) {
      this.#finish(operation, { code: "no_space" });
      return;
    }
    operation.sequence = this.#sequenceNext;
    this.#sequenceNext += 1;
    operation.state = "sent";
    this.#window[operation.sequence % this.#window.length] = operation;
    this.#sendWrite(operation);
  }

  #isFull(): boolean {
    return spaceInView(this.#deps.state(), replicasOf(this.#record())) === "none";
  }

  #drain(): void {
    while (this.#fence === "fenced" && this.#queued.length > 0 && this.#windowOpen()) {
      this.#begin(this.#queued.shift()!);
    }
  }

  #finish(operation: MapOperation, outcome: MapOutcome): void {
    operation.state = "settled";
    operation.settled(outcome);
  }

  #settle(operation: MapOperation, outcome: MapOutcome): void {
    const size = this.#window.length;
    assert(this.#window[operation.sequence % size] === operation);
    this.#window[operation.sequence % size] = null;
    while (this.#lowWater < this.#sequenceNext && this.#window[this.#lowWater % size] === null) {
      this.#lowWater += 1;
    }
    if (outcome.code === "stale")
      this.#deps.platform.trace("gateway.stale", { shard: this.#shard });
    this.#finish(operation, outcome);
    this.#drain();
  }

  // Sending requests. Each is resent until it is answered; a reply to any copy of it is accepted.

  #fenceFirst(): void {
    if (this.#fence !== "none") return;
    this.#fence = "asked";
    this.#sendFence();
  }

  #sendFence(): void {
    const { branch, epoch } = this.#deps;
    // Generation 0 changes nothing: only a snapshot starts a new generation.
    const request = { shard: this.#shard, view: this.#viewNewest, branch, epoch, generation: 0 };
    const body = encodeMapFence(request);
    const attempt = (this.#fenceAttempt += 1);
    const again = () => {
      if (this.#fenceAttempt === attempt) this.#sendFence();
    };
    this.#send(mapFenceMessage, body, again, (reply) => {
      if (this.#fence === "fenced") return;
      const answer = this.#answer(reply, again);
      if (answer === null || answer.status !== "ok") return;
      this.#fence = "fenced";
      this.#deps.platform.trace("gateway.fenced", { shard: this.#shard, branch, epoch });
      this.#drain();
      for (const lookup of this.#lookups) this.#sendLookup(lookup);
    });
  }

  #again(operation: MapOperation): void {
    if (this.#ended || operation.state === "settled") return;
    if (operation.state === "sent") this.#sendWrite(operation);
    else this.#sendCancel(operation);
  }

  #sendWrite(operation: MapOperation): void {
    const { branch, epoch } = this.#deps;
    const { piece, key, holders, inline, parts, gcEpoch } = operation;
    const shard = this.#shard;
    const view = this.#viewNewest;
    const { sequence } = operation;
    const lowWater = this.#lowWater;
    if (parts.length > 0) {
      const named = { shard, view, branch, epoch, sequence, lowWater, gcEpoch };
      this.#sendChange(operation, mapGroupMessage, encodeMapGroup({ ...named, parts }));
      return;
    }
    const body = new LocalMessage(mapWriteWire, {
      shard,
      view,
      branch,
      epoch,
      sequence,
      lowWater,
      gcEpoch,
      grain: piece.grain,
      grainCount: piece.grainCount,
      firstSector: piece.firstSector,
      sectorCount: piece.sectorCount,
      part: piece.part ?? null,
      key,
      owner: operation.owner,
      holders,
      keyDomain: piece.keyDomain,
      inline,
    });
    this.#sendChange(operation, mapWriteMessage, body);
  }

  #sendChange(
    operation: MapOperation,
    type: MessageKind,
    body: readonly Buffer[] | LocalMessage,
  ): void {
    const { holders, inline } = operation;
    const attempt = (operation.attempt += 1);
    const again = () => {
      if (operation.attempt === attempt) this.#again(operation);
    };
    this.#send(type, body, again, (reply) => {
      if (operation.state !== "sent" && operation.state !== "cancelling") return;
      const answer = this.#answer(reply, again);
      if (answer === null) return;
      if (answer.status === "ok") {
        const named = inline === null ? holders : answer.holders;
        this.#settle(operation, { code: "done", holders: named });
      } else if (answer.status === "cancelled") {
        this.#settle(operation, operation.cancelOutcome);
      } else if (answer.status === "no_space") {
        // A copy of the request may still be in flight: only a logged cancel is final.
        this.cancel(operation, { code: "no_space" });
      } else if (answer.status === "stale") this.cancel(operation, { code: "stale" });
    });
  }

  #sendCancel(operation: MapOperation): void {
    const { branch, epoch } = this.#deps;
    const { sequence } = operation;
    const shard = this.#shard;
    const view = this.#viewNewest;
    const lowWater = this.#lowWater;
    const body = encodeMapCancel({ shard, view, branch, epoch, sequence, lowWater });
    const attempt = (operation.attempt += 1);
    const again = () => {
      if (operation.attempt === attempt) this.#again(operation);
    };
    this.#send(mapCancelMessage, body, again, (reply) => {
      if (operation.state !== "cancelling") return;
      const answer = this.#answer(reply, again);
      if (answer === null) return;
      if (answer.status === "ok") {
        const holders = operation.inline === null ? operation.holders : answer.holders;
        this.#settle(operation, { code: "done", holders });
      } else if (answer.status === "cancelled") {
        this.#settle(operation, operation.cancelOutcome);
      }
    });
  }

  #sendLookup(lookup: Lookup): void {
    if (this.#ended || !lookup.wanted()) {
      this.#endLookup(lookup, null);
      return;
    }
    const { branch, epoch } = this.#deps;
    const { firstGrain, grainCount, isHandoff } = lookup;
    this.#deps.stats.lookups += 1;
    const shard = this.#shard;
    const view = this.#viewNewest;
    const body = encodeMapLookup({
      shard,
      view,
      branch,
      epoch,
      firstGrain,
      grainCount,
      isHandoff,
      stateVersionMin: lookup.stateVersionMin,
    });
    const attempt = (lookup.attempt += 1);
    const again = () => {
      if (lookup.attempt === attempt && !lookup.finished) this.#sendLookup(lookup);
    };
    this.#send(mapLookupMessage, body, again, (reply) => {
      if (lookup.finished) return;
      const answer = reply.ok ? decodeLookupReply(reply.body) : null;
      if (!this.#accept(answer, again, reply)) return;
      const covered = answer!.coveredCount;
      if (answer!.status !== "ok" || covered < 1 || covered > grainCount) this.#later(again);
      else this.#endLookup(lookup, answer);
    });
  }

  #endLookup(lookup: Lookup, reply: MapLookupReply | null): void {
    if (lookup.finished) return;
    lookup.finished = true;
    this.#lookups.delete(lookup);
    lookup.done(reply);
  }

  #send(
    type: MessageKind,
    body: readonly Buffer[] | LocalMessage,
    again: () => void,
    done: (reply: CallReply) => void,
  ): void {
    const { primary, view } = this.#record();
    if (view > this.#viewNewest) this.#viewNewest = view;
    const { calls, options } = this.#deps;
    if (!isReachable(this.#deps.state().bricks[String(primary)])) {
      this.#later(again);
      return;
    }
    calls.call(primary, type, body, options.mapTimeoutMs, done);
  }

  /** Decodes a reply. Returns null if the request is being retried or the epoch is fenced. */
  #answer(reply: CallReply, again: () => void): MapReply | null {
    const answer = reply.ok ? reply.read(mapReplyWire) : null;
    return this.#accept(answer, again, reply) ? answer : null;
  }

  #accept(
    answer: { status: string; view: number } | null,
    again: () => void,
    reply: CallReply,
  ): boolean {
    if (this.#ended) return false;
    if (!reply.ok && reply.fault.code === "timeout") {
      again();
      return false;
    }
    // A reply from an older view may come from a deposed primary.
    if (answer === null || answer.view < this.#viewNewest || answer.status === "not_now") {
      this.#later(again);
      return false;
    }
    if (answer.view > this.#viewNewest) this.#viewNewest = answer.view;
    if (answer.status === "fenced") {
      this.#deps.fenced();
      return false;
    }
    if (answer.status === "refused") {
      this.#later(again);
      return false;
    }
    this.#attempt = 1;
    return true;
  }

  #later(again: () => void): void {
    if (this.#ended) return;
    this.#retries.push(again);
    const pauseMs = backoffMs(this.#attempt, retryMsFirst, retryMsMax);
    this.#retryTimer ??= this.#deps.platform.clock.after(pauseMs, () => {
      this.#retryTimer = null;
      this.#attempt += 1;
      const { primary, view } = this.#record();
      this.#deps.platform.trace("gateway.retry", { shard: this.#shard, view, primary });
      this.#retryNow();
    });
  }

  #retryNow(): void {
    const retries = this.#retries;
    this.#retries = [];
    for (const again of retries) again();
  }
}

/** Whether the operation adds chunks, and so may be refused for lack of space. */
function takesSpace({ key, parts }: MapOperation): boolean {
  return key !== null || parts.some((part) => part.key !== null);
}
