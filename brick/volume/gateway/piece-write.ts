import { assert } from "../../assert.ts";
import { chunkKey } from "../../chunk/key.ts";
import { newOwner, noOwner, type OwnedKey, type Owner } from "../../chunk/owner.ts";
import { brickOf, replicasOf, shardOf } from "../../cluster/cluster-state.ts";
import { openPin } from "../../cluster/placement/pins.ts";
import { canReferTo, copiesNeeded } from "../../cluster/placement/redundancy.ts";
import { mayTake } from "../../cluster/space/brick-space.ts";
import type { GroupPart, MapChange } from "../../map/messages/group.ts";
import type { MapLookupReply } from "../../map/messages/map-messages.ts";
import { lostKey } from "../../map/table/grain.ts";
import type { LentMemory } from "../../memory/lent-memory.ts";
import { stage } from "../../metrics/stage-times.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { Guarded } from "../chunks/chunk-guard.ts";
import type { StoreHandle, StoreOutcome } from "../chunks/chunk-writer.ts";
import type { Piece, ReferencedPart } from "../piece.ts";
import type { Round } from "../rounds/write-rounds.ts";
import type { VolumeFault } from "../volume.ts";
import { awaitedBricksText, waitTexts } from "../wait-texts.ts";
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
export interface PieceCommand {
  readonly attached: AttachedVolume;
  readonly crossShardWrites: CrossShardWrites;
  readonly startMs: number;
  /** True if the command is no longer than a grain, and few others change the volume. */
  readonly isLone: boolean;
  /** The pooled memory of the command's data. Set to null once it cannot be safely reused. */
  memory: LentMemory | null;
  /** Whether the command holds its range lock: it has started and may still commit. */
  holdsRange(): boolean;
  /** Whether the command is being ended early. */
  isCancelled(): boolean;
  /** Fails the whole command. */
  fail(fault: VolumeFault): void;
  /** Called when the piece has committed with this many copies. */
  pieceLanded(write: PieceWrite, copies: number): void;
  /** Called when the piece can never commit, or the attachment has ended. */
  pieceFailed(write: PieceWrite, fault: VolumeFault): void;
  /** Called when the piece must be written again, for instance as its GC protection expired. */
  pieceStale(write: PieceWrite): void;
  /** Replaces a piece whose referenced chunk is gone. Returns false to keep waiting instead. */
  renewPiece(write: PieceWrite): boolean;
}

/** The pieces whose chunks were stored, but too long ago for the map to accept them. */
const stalePieces = new WeakSet<Piece>();

/**
 * One piece of a change between its start and its end.
 *
 *     storing its chunk ──durable──▶ telling the map ──committed──▶ landed
 *                                         │                           ▲
 *                                         └──part for another shard───┘ (cross-shard-writes.ts)
 *
 * Small writes travel inside the map message. They and unmaps skip the first step.
 */
export class PieceWrite {
  readonly piece: Piece;
  readonly #command: PieceCommand;
  #storing: StoreHandle | null = null;
  #link: ShardLink | null = null;
  #mapOperation: MapOperation | null = null;
  #round: Round | null = null;
  /** True once the parts that belong to another shard are being, or have been, handed off. */
  #isHandedOff = false;
  #ended = false;
  /** When the map operation was submitted, if its latency is being sampled. */
  #mapSinceMs = 0;

  constructor(command: PieceCommand, piece: Piece) {
    this.#command = command;
    this.piece = piece;
  }

  start(): void {
    const { piece } = this;
    const { stats, options } = this.#command.attached;
    if (piece.group !== undefined) {
      this.#storeGroup(piece.group);
      return;
    }
    if (piece.part !== undefined) {
      stats.piecesReferenced += 1;
      this.#refer(piece.part);
      return;
    }
    if (piece.isLost) {
      const { gcEpoch } = this.#command.attached.state();
      this.#commit({ key: lostKey, holders: [], inline: null, gcEpoch });
      return;
    }
    if (piece.data === null) {
      stats.piecesZero += 1;
      // During a restore, even unwritten grains need an unmap record to hide the backup's data.
      const isKnown = this.#command.attached.restoring === null;
      if (piece.grainCount > 0 && isKnown) this.#unmapRun();
      else this.#commit(null);
      return;
    }
    const hashSinceMs = stats.stages.since(stage.writeHash);
    const key = this.#keyOf(piece.data);
    stats.stages.took(stage.writeHash, hashSinceMs);
    const isSmall = piece.lengthBytes < options.inlineMaxBytes;
    if ((isSmall || this.#gainsFromOneFlush()) && this.#mayInline(isSmall)) {
      stats.piecesInline += 1;
      if (!isSmall) stats.piecesInlineLarge += 1;
      // Never reuse the memory: nothing reports when the map message is done with it.
      this.#command.memory = null;
      this.#commit({ key, owner: this.#newOwner(), holders: [], inline: piece.data, gcEpoch: 0 });
      return;
    }
    stats.piecesStored += 1;
    this.#storeChunk(key, piece.data);
  }

  /**
   * Asks the shard to cancel the piece, which may have committed already. Returns false if the
   * piece was never submitted to the map, and so cannot commit.
   */
  cancelAtShard(): boolean {
    if (this.#mapOperation === null) return false;
    this.#link!.cancel(this.#mapOperation);
    return true;
  }

  /** See `Operation.workWait`. */
  waitsFor(): string {
    const { attached } = this.#command;
    const { part, group = [this.piece] } = this.piece;
    if (this.#storing === null) {
      const { grain } = this.#isHandedOff ? group.at(-1)! : this.piece;
      return attached.commands.shardWait(shardOf(attached.record, grain));
    }
    const named = (bricks: readonly BrickNumber[]) => awaitedBricksText(attached.state(), bricks);
    if (part !== undefined) return `${named(part.holders)} to confirm a chunk of its source`;
    const asked = attached.writer.awaitedBricks(attached.branch, group);
    if (asked === null) return waitTexts.space;
    if (asked.length === 0) return "enough bricks to be up for all its copies";
    return `${named(asked)} to store a chunk`;
  }

  get isEnded(): boolean {
    return this.#ended;
  }

  /** Stops the piece. Later replies are ignored. */
  end(): void {
    this.#ended = true;
    this.#storing?.abandon();
  }

  /** Storing a chunk first costs a second flush, which a host with few writes waits for idly. */
  #gainsFromOneFlush(): boolean {
    return this.#command.isLone && this.#command.attached.rounds.areFlushesSlow;
  }

  /**
   * Whether the chunk may travel inside the map update, to be stored by the shard's replicas. That
   * needs enough replicas, including the volume's pinned brick, and none short of space. A large
   * chunk is not compacted, so it must not get more copies than the volume wants either.
   */
  #mayInline(isSmall: boolean): boolean {
    const { attached } = this.#command;
    const state = attached.state();
    const view = state.shards[shardOf(attached.record, this.piece.grain)]!;
    const replicas = replicasOf(view);
    if (!isSmall && replicas.length > attached.record.copies) return false;
    const pin = openPin(state, attached.record);
    if (pin !== null && !replicas.includes(pin)) return false;
    if (!replicas.every((brick) => mayTake(brickOf(state, brick), "inline"))) return false;
    return replicas.length >= copiesNeeded(state, attached.record);
  }

  // Step 1: store the chunk.

  #storeChunk(key: Buffer, data: Buffer[]): void {
    const { stages } = this.#command.attached.stats;
    const sinceMs = stages.since(stage.writeStore);
    const owner = this.#newOwner();
    this.#storing = this.#store(this.piece, { key, owner }, data, (outcome) => {
      stages.took(stage.writeStore, sinceMs);
      if (this.#ended) return;
      if (!outcome.ok) {
        this.#storing = null;
        this.#command.fail({ code: outcome.fault });
        return;
      }
      const { holders, gcEpoch } = outcome;
      this.#commit({ key, owner, holders, inline: null, gcEpoch });
    });
    // If the store failed synchronously, `end` ran before the handle was assigned.
    if (this.#ended) this.#storing.abandon();
  }

  /** Stores all chunks of a multi-grain write, however small, before updating the map. */
  #storeGroup(group: readonly Piece[]): void {
    const store: StorePiece = (piece, data, stored) => {
      // A part that is handed off enters the map in two shards, so it cannot have an owner.
      const isHandoff = this.#command.crossShardWrites.isHandoff(this.piece, piece);
      const chunk = {
        key: this.#keyOf(data),
        owner: isHandoff ? noOwner : this.#newOwner(),
      };
      return this.#store(piece, chunk, data, (outcome) => stored(chunk, outcome));
    };
    const handle = storeGroup(group, store, (outcome) => {
      if (this.#ended) return;
      if (!outcome.ok) {
        this.#storing = null;
        this.#command.fail({ code: outcome.fault });
        return;
      }
      const parts = this.#command.crossShardWrites.markHandoffs(outcome.parts);
      this.#commit({ key: null, holders: [], inline: null, gcEpoch: outcome.gcEpoch, parts });
    });
    if (this.#ended) handle.abandon();
    else if (this.#mapOperation === null) this.#storing = handle;
  }

  /** Each chunk of each attempt gets its own owner: an earlier attempt's may be released. */
  #newOwner(): Owner {
    const { attached } = this.#command;
    return newOwner(attached.platform.prng, attached.state());
  }

  #keyOf(data: readonly Buffer[]): Buffer {
    const { writer, slices } = this.#command.attached;
    return writer.wantsLocalCopy ? slices.keyOfOwn(data) : chunkKey(data);
  }

  #store(
    piece: Piece,
    { key, owner }: OwnedKey,
    data: Buffer[],
    done: (outcome: StoreOutcome) => void,
  ): StoreHandle {
    const { attached, memory } = this.#command;
    const { grain, firstSector, lengthBytes } = piece;
    const sequence = attached.nextOriginSequence();
    const origin = { branch: attached.branch, grain, firstSector, sequence };
    const chunk = {
      key,
      owner,
      origin,
      data,
      lengthBytes,
      memory,
      isRenewal: stalePieces.has(this.piece),
    };
    return new PieceStore(attached, piece, chunk, done);
  }

  /** Protects an existing chunk from garbage collection, then commits a reference to it. */
  #refer(source: ReferencedPart): void {
    const { attached } = this.#command;
    const missed = () => this.#command.renewPiece(this);
    const guarded = (kept: Guarded) => {
      if (this.#ended) return;
      // A holder has gone down, or has released the chunk, since the source was looked up.
      if (!canReferTo(attached.state(), attached.record, kept.holders) && missed()) return;
      this.#commit({ key: source.key, ...kept, inline: null });
    };
    this.#storing = attached.writer.guard(source, guarded, missed);
  }

  // Step 2: update the address map.

  /**
   * Unmaps whole grains, after a look-up. Most of what hosts discard, such as a whole new disk, was
   * never written and needs no log record. The range lock keeps the look-up valid.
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
    this.#command.attached.linkOf(grain).lookup(lookup);
  }

  /** Commits the piece's new chunk to the map. A null chunk unmaps the sectors. */
  #commit(chunk: CommittedChunk | null): void {
    const { attached } = this.#command;
    this.#storing = null;
    this.#link = attached.linkOf(this.piece.grain);
    this.#mapOperation = new MapOperation(this.piece, chunk, (outcome) => this.#settled(outcome));
    this.#mapSinceMs = attached.stats.stages.since(stage.writeMap);
    assert(this.#command.holdsRange(), "a piece outlives its command");
    if (chunk?.inline)
      this.#round = attached.rounds.join(attached.state().shards[this.#link.shard]!);
    this.#link.submit(this.#mapOperation);
  }

  #settled(outcome: MapOutcome): void {
    const command = this.#command;
    const { attached } = command;
    if (this.#round !== null) attached.rounds.leave(this.#round);
    this.#round = null;
    if (outcome.code === "stale") {
      stalePieces.add(this.piece);
      command.pieceStale(this);
    } else if (outcome.code === "ended") command.pieceFailed(this, attached.endFault());
    else if (outcome.code === "no_space") this.#waitForShard();
    else if (outcome.code !== "done") command.pieceFailed(this, { code: outcome.code });
    else if (!this.#handOff(outcome)) {
      attached.stats.stages.took(stage.writeMap, this.#mapSinceMs);
      this.#cache(outcome.holders);
      command.pieceLanded(this, this.#copiesOf(outcome.holders));
    }
  }

  /** Handles a shard replica that is out of space: retries the piece while space may be freed. */
  #waitForShard(): void {
    const { attached, startMs } = this.#command;
    this.#mapOperation = null;
    if (this.#command.isCancelled() || isRefusalDue(attached, startMs)) {
      this.#command.pieceFailed(this, { code: "no_space" });
      return;
    }
    attached.platform.clock.after(spaceRetryMs, () => {
      if (!this.#ended) this.#command.pieceStale(this);
    });
  }

  /** Starts the handoff of parts that belong to another shard. Returns false if none is due. */
  #handOff(outcome: MapOutcome): boolean {
    if (this.#isHandedOff) return false;
    const handedOff = this.#mapOperation?.parts.filter((part) => part.isHandoff) ?? [];
    if (handedOff.length === 0) return false;
    this.#isHandedOff = true;
    this.#command.crossShardWrites.handOff(this.#link!, handedOff, (whole) =>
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
    const hasChunk = this.piece.data !== null || this.piece.part !== undefined;
    return hasChunk ? holders.length : Number.POSITIVE_INFINITY;
  }

  /** Updates the map cache with the committed piece. */
  #cache(holders: readonly BrickNumber[]): void {
    const { grain, grainCount, firstSector, sectorCount, part, keyDomain } = this.piece;
    const parts: readonly GroupPart[] = this.#mapOperation?.parts ?? [];
    const { map, restoring } = this.#command.attached;
    if (grainCount > 0 && restoring !== null) {
      // During a restore, invalidate instead: the cache cannot tell unmapped from not yet restored.
      for (let at = 0; at < grainCount; at += 1) map.outdate(grain + at);
    } else if (grainCount > 0) map.commitUnmapRun(grain, grainCount);
    else if (parts.length > 0) for (const change of parts) this.#cacheChange(change);
    else {
      const chunkSector = part?.chunkSector ?? 0;
      const chunkSectors = part?.chunkSectors ?? sectorCount;
      const { key = null, owner = noOwner } = this.#mapOperation ?? {};
      const chunk = { chunkSector, chunkSectors, key, owner, holders, keyDomain };
      this.#cacheChange({ grain, firstSector, sectorCount, ...chunk });
    }
  }

  #cacheChange(change: Omit<MapChange, "grainCount">): void {
    const { grain, firstSector, sectorCount, key } = change;
    // `change` already has the fields of an extent, so it only needs the chunk's key.
    const extent = key === null ? null : { ...change, key };
    const { map, restoring } = this.#command.attached;
    if (extent === null && restoring !== null) map.outdate(grain);
    else map.commit(grain, firstSector, sectorCount, extent);
  }
}
