import { assert } from "../../assert.ts";
import { chunkKey } from "../../chunk/key.ts";
import { replicasOf, shardOf } from "../../cluster/cluster-state.ts";
import { takeInlineChunks } from "../../cluster/full-bricks.ts";
import { openPin } from "../../cluster/pins.ts";
import type { GroupPart, MapChange } from "../../map/messages/group.ts";
import type { MapLookupReply } from "../../map/messages/map-messages.ts";
import type { LentMemory } from "../../memory/lent-memory.ts";
import { stage } from "../../metrics/stage-times.ts";
import type { BrickNumber } from "../../sizes.ts";
import { copiesNeeded } from "../chunks/chunk-context.ts";
import type { Guarded } from "../chunks/chunk-guard.ts";
import type { StoreHandle, StoreOutcome } from "../chunks/chunk-writer.ts";
import type { Piece, ReferencedPart } from "../piece.ts";
import type { VolumeFault } from "../volume.ts";
import type { AttachedVolume } from "./attached-volume.ts";
import type { CrossShardWrites } from "./cross-shard-writes.ts";
import { type StorePiece, storeGroup } from "./group-store.ts";
import { isRefusalDue, PieceStore, spaceRetryMs } from "./piece-store.ts";
import {
  type CommittedChunk,
  Lookup,
  MapOperation,
  type MapOutcome,
  type ShardLink,
} from "./shard-link.ts";

/** The command that a piece belongs to. */
export interface PieceOwner {
  readonly attached: AttachedVolume;
  readonly crossShardWrites: CrossShardWrites;
  readonly startMs: number;
  /** The memory its data lie in, while only chunk stores have seen them. */
  memory: LentMemory | null;
  /** Whether the command has begun and not settled. */
  holdsRange(): boolean;
  /** Whether the command is being ended early. */
  isCancelled(): boolean;
  /** Brings the whole command to its end. */
  fail(fault: VolumeFault): void;
  /** The piece has landed, in so many copies. */
  pieceLanded(write: PieceWrite, copies: number): void;
  /** The piece has not landed and never will, or the attachment has ended. */
  pieceFailed(write: PieceWrite, fault: VolumeFault): void;
  /** The piece has not landed and has to be written again, as when its chunk is too old. */
  pieceStale(write: PieceWrite): void;
  /** The chunk that the piece refers to is gone; false: wait for it. */
  renewPiece(write: PieceWrite): boolean;
}

/**
 * One piece of a change between its start and its end.
 *
 *     storing its chunk ──durable──▶ telling the map ──committed──▶ landed
 *                                         │                           ▲
 *                                         └──part for another shard───┘ (cross-shard-writes.ts)
 *
 * Small data travel inside the message to the map, and an unmap has none: both go there at once.
 */
export class PieceWrite {
  readonly piece: Piece;
  readonly #owner: PieceOwner;
  #storing: StoreHandle | null = null;
  #link: ShardLink | null = null;
  #mapOperation: MapOperation | null = null;
  /** The parts for another shard are being, or have been, brought there. */
  #isHandedOff = false;
  #ended = false;
  /** When its shard was told, if that is timed. */
  #mapSinceMs = 0;

  constructor(owner: PieceOwner, piece: Piece) {
    this.#owner = owner;
    this.piece = piece;
  }

  start(): void {
    const { piece } = this;
    const { stats, options } = this.#owner.attached;
    if (piece.group !== undefined) {
      stats.piecesGrouped += piece.group.length;
      this.#storeGroup(piece.group);
      return;
    }
    if (piece.part !== undefined) {
      stats.piecesReferenced += 1;
      this.#refer(piece.part);
      return;
    }
    if (piece.data === null) {
      stats.piecesZero += 1;
      // What was never written may still come from a backup, and has to be hidden then.
      const isKnown = this.#owner.attached.restoring === null;
      if (piece.grainCount > 0 && isKnown) this.#unmapRun();
      else this.#commit(null);
      return;
    }
    const hashSinceMs = stats.stages.since(stage.writeHash);
    const key = chunkKey(piece.data);
    stats.stages.took(stage.writeHash, hashSinceMs);
    if (piece.lengthBytes < options.inlineMaxBytes && this.#mayInline()) {
      stats.piecesInline += 1;
      // Nothing tells when the message's bytes are needed no more.
      this.#owner.memory = null;
      this.#commit({ key, holders: [], inline: piece.data, gcEpoch: 0 });
      return;
    }
    stats.piecesStored += 1;
    this.#storeChunk(key, piece.data);
  }

  /**
   * Has the shard settle whether the piece lands. False when the map has not been told of it yet:
   * then it never lands.
   */
  cancelAtShard(): boolean {
    if (this.#mapOperation === null) return false;
    this.#link!.cancel(this.#mapOperation);
    return true;
  }

  get isEnded(): boolean {
    return this.#ended;
  }

  /** From now on no answer counts. */
  end(): void {
    this.#ended = true;
    this.#storing?.abandon();
  }

  /**
   * Whether an inline chunk gets as many copies as it needs now, and one at the volume's pinned
   * brick: every replica of the shard keeps it. None of them may be short of space.
   */
  #mayInline(): boolean {
    const { attached } = this.#owner;
    const state = attached.state();
    const view = state.shards[shardOf(state, attached.record.family, this.piece.grain)]!;
    const replicas = replicasOf(view);
    const pin = openPin(state, attached.record);
    if (pin !== null && !replicas.includes(pin)) return false;
    if (!takeInlineChunks(state, replicas)) return false;
    return replicas.length >= copiesNeeded(state, attached.record);
  }

  // The chunk.

  #storeChunk(key: Buffer, data: Buffer[]): void {
    const { stages } = this.#owner.attached.stats;
    const sinceMs = stages.since(stage.writeStore);
    this.#storing = this.#store(this.piece, key, data, (outcome) => {
      stages.took(stage.writeStore, sinceMs);
      if (this.#ended) return;
      if (!outcome.ok) {
        this.#storing = null;
        this.#owner.fail({ code: outcome.fault });
        return;
      }
      const { holders, gcEpoch } = outcome;
      this.#commit({ key, holders, inline: null, gcEpoch });
    });
    // When it ended within the call, the handle was not known yet.
    if (this.#ended) this.#storing.abandon();
  }

  /** Stores all chunks of a group, however small, before the shard is told of any. */
  #storeGroup(group: readonly Piece[]): void {
    const store: StorePiece = (piece, data, stored) => {
      const key = chunkKey(data);
      return this.#store(piece, key, data, (outcome) => stored(key, outcome));
    };
    const handle = storeGroup(group, store, (outcome) => {
      if (this.#ended) return;
      if (!outcome.ok) {
        this.#storing = null;
        this.#owner.fail({ code: outcome.fault });
        return;
      }
      const parts = this.#owner.crossShardWrites.markHandoffs(outcome.parts);
      this.#commit({ key: null, holders: [], inline: null, gcEpoch: outcome.gcEpoch, parts });
    });
    if (this.#ended) handle.abandon();
    else if (this.#mapOperation === null) this.#storing = handle;
  }

  #store(
    piece: Piece,
    key: Buffer,
    data: Buffer[],
    done: (outcome: StoreOutcome) => void,
  ): StoreHandle {
    const { attached, memory } = this.#owner;
    const { grain, firstSector, lengthBytes } = piece;
    const sequence = attached.nextOriginSequence();
    const origin = { branch: attached.branch, grain, firstSector, sequence };
    const chunk = { key, origin, data, lengthBytes, memory };
    return new PieceStore(attached, piece, chunk, done);
  }

  /** The chunk is there already, and has to stay until the map names it here as well. */
  #refer({ key, holders }: ReferencedPart): void {
    const guarded = (kept: Guarded) => {
      if (!this.#ended) this.#commit({ key, ...kept, inline: null });
    };
    const missed = () => this.#owner.renewPiece(this);
    this.#storing = this.#owner.attached.writer.guard(key, holders, guarded, missed);
  }

  // The map.

  /**
   * Unmaps whole grains, but asks first: most of what a host discards, a whole new disk to begin
   * with, was never written, and then there is nothing to log. The answer stays true, because the
   * command has locked the range.
   */
  #unmapRun(): void {
    const { grain, grainCount } = this.piece;
    const answered = (reply: MapLookupReply | null): void => {
      if (this.#ended) return;
      const isUnwritten =
        reply !== null && reply.coveredCount >= grainCount && reply.grains.size === 0;
      if (isUnwritten) this.#settled({ code: "done", holders: [] });
      else this.#commit(null);
    };
    const wanted = () => !this.#ended;
    const lookup = new Lookup(grain, grainCount, wanted, answered);
    this.#owner.attached.linkOf(grain).lookup(lookup);
  }

  /** Tells the shard which chunk the piece's sectors are in now; null: they are unmapped. */
  #commit(chunk: CommittedChunk | null): void {
    const { attached } = this.#owner;
    this.#storing = null;
    this.#link = attached.linkOf(this.piece.grain);
    this.#mapOperation = new MapOperation(this.piece, chunk, (outcome) => this.#settled(outcome));
    this.#mapSinceMs = attached.stats.stages.since(stage.writeMap);
    assert(this.#owner.holdsRange(), "a piece outlives its command");
    this.#link.submit(this.#mapOperation);
  }

  #settled(outcome: MapOutcome): void {
    const owner = this.#owner;
    const { attached } = owner;
    if (outcome.code === "stale") owner.pieceStale(this);
    else if (outcome.code === "ended") owner.pieceFailed(this, attached.endFault());
    else if (outcome.code === "no_space") this.#waitForShard();
    else if (outcome.code !== "done") owner.pieceFailed(this, { code: outcome.code });
    else if (!this.#handOff(outcome)) {
      attached.stats.stages.took(stage.writeMap, this.#mapSinceMs);
      this.#cache(outcome.holders);
      owner.pieceLanded(this, this.#copiesOf(outcome.holders));
    }
  }

  /** A replica of the shard is out of space. The piece begins again while that may change. */
  #waitForShard(): void {
    const { attached, startMs } = this.#owner;
    this.#mapOperation = null;
    if (this.#owner.isCancelled() || isRefusalDue(attached, startMs)) {
      this.#owner.pieceFailed(this, { code: "no_space" });
      return;
    }
    attached.host.clock.after(spaceRetryMs, () => {
      if (!this.#ended) this.#owner.pieceStale(this);
    });
  }

  /** Brings the parts that are another shard's there, before the piece counts as landed. */
  #handOff(outcome: MapOutcome): boolean {
    if (this.#isHandedOff) return false;
    const handedOff = this.#mapOperation?.parts.filter((part) => part.isHandoff) ?? [];
    if (handedOff.length === 0) return false;
    this.#isHandedOff = true;
    this.#owner.crossShardWrites.handOff(this.#link!, handedOff, (whole) =>
      this.#settled(whole ? outcome : { code: "ended" }),
    );
    return true;
  }

  /** How many copies the piece's chunks have; a piece without chunks can't have too few. */
  #copiesOf(holders: readonly BrickNumber[]): number {
    if (this.piece.group !== undefined) {
      const chunks = this.#mapOperation!.parts.filter(({ key }) => key !== null);
      return Math.min(...chunks.map((part) => part.holders.length));
    }
    return this.piece.data === null ? Number.POSITIVE_INFINITY : holders.length;
  }

  /** Tells the map cache what has landed. */
  #cache(holders: readonly BrickNumber[]): void {
    const { grain, grainCount, firstSector, sectorCount, part, keyDomain } = this.piece;
    const parts: readonly GroupPart[] = this.#mapOperation?.parts ?? [];
    const { map, restoring } = this.#owner.attached;
    if (grainCount > 0 && restoring !== null) {
      // The cache cannot tell what was unmapped from what is still in the backup.
      for (let at = 0; at < grainCount; at += 1) map.outdate(grain + at);
    } else if (grainCount > 0) map.commitUnmapRun(grain, grainCount);
    else if (parts.length > 0) for (const change of parts) this.#cacheChange(change);
    else {
      const chunkSector = part?.chunkSector ?? 0;
      const chunkSectors = part?.chunkSectors ?? sectorCount;
      const key = this.#mapOperation?.key ?? null;
      const chunk = { chunkSector, chunkSectors, key, holders, keyDomain };
      this.#cacheChange({ grain, firstSector, sectorCount, ...chunk });
    }
  }

  #cacheChange(change: Omit<MapChange, "grainCount">): void {
    const { grain, firstSector, sectorCount, key } = change;
    // The change names a chunk by the same members as an extent does.
    const extent = key === null ? null : { ...change, key };
    const { map, restoring } = this.#owner.attached;
    if (extent === null && restoring !== null) map.outdate(grain);
    else map.commit(grain, firstSector, sectorCount, extent);
  }
}
