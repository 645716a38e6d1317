import { assert } from "../../assert.ts";
import { copiesNeeded } from "../../cluster/placement/redundancy.ts";
import type { LentMemory } from "../../memory/lent-memory.ts";
import { LinkedSet, type ListNode } from "../../memory/linked-set.ts";
import { pooledIn } from "../../memory/pooled-results.ts";
import { stage } from "../../metrics/stage-times.ts";
import { grainBytes } from "../../sizes.ts";
import type { Piece } from "../piece.ts";
import type { CommandKind } from "../stats.ts";
import type { VolumeDone, VolumeFault } from "../volume.ts";
import { waitTexts } from "../wait-texts.ts";
import type { AttachedVolume } from "./attached-volume.ts";
import type { Change } from "./change.ts";
import type { CrossShardWrites } from "./cross-shard-writes.ts";
import { GatedOperation, mirrorWait, passAnswerGates, passStartGates } from "./gates.ts";
import { MirroredWrite } from "./mirror-gate.ts";
import { type Origin, type Range, unavailable } from "./operation.ts";
import { type PieceCommand, PieceWrite } from "./piece-write.ts";
import type { HeldRange } from "./range-lock.ts";
import type { Access } from "./unit-check.ts";

/**
 * How many times a copy looks up its source again because too few bricks have a chunk. The last
 * time it reads the data.
 */
export const renewalsMax = 8;

/** With more writes in flight, large chunks spread over all bricks, not only the map's replicas. */
const fewWritesMax = 4;
/** A deep queue drains for a moment after each flush, so it is remembered for so many commands. */
const crowdedCommands = 16;

const done: VolumeDone = { ok: true };
const noPieces: readonly Piece[] = [];

interface LandedPiece {
  readonly piece: Piece;
  readonly copies: number;
}

const noneLanded: readonly LandedPiece[] = [];

/** Carries out the commands that change an attached volume. */
export class Writes {
  readonly attached: AttachedVolume;
  readonly crossShardWrites: CrossShardWrites;
  /** Writes that may still commit, including those already answered with a timeout. */
  readonly unsettled = new LinkedSet<WriteOperation>();
  begunCount = 0;
  /** `begunCount` when a command last found many others in flight. */
  #crowdedAt = Number.NEGATIVE_INFINITY;

  constructor(attached: AttachedVolume, crossShardWrites: CrossShardWrites) {
    this.attached = attached;
    this.crossShardWrites = crossShardWrites;
  }

  run(change: Change, origin: Origin, resolve: (result: VolumeDone) => void): void {
    this.begunCount += 1;
    if (this.unsettled.size >= fewWritesMax) this.#crowdedAt = this.begunCount;
    const isLone =
      change.lengthBytes <= grainBytes && this.begunCount - this.#crowdedAt > crowdedCommands;
    passStartGates(new WriteOperation(this, change, origin, resolve, isLone));
  }
}

/**
 * A command that changes the volume. Its ranges stay locked until it has settled: every piece has
 * committed ("landed") or never can. So no later command sees it half done. At its deadline it is
 * answered at once, and settles afterwards.
 *
 *     waiting ──the start gates──▶ writing ◀──the source looks for more──▶ taking
 *     writing ──every piece has landed──▶ settled
 *     writing ──cancel, when every piece has begun──▶ finishing ──▶ settled
 *     waiting, writing, taking ──cancel before that──▶ cancelling ──▶ settled
 *
 * A finishing command still succeeds if all its pieces commit with enough copies. A cancelling one
 * has failed. A settled command passes the answer gates.
 */
class WriteOperation extends GatedOperation implements PieceCommand {
  readonly access: Access;
  readonly ranges: readonly Range[];
  readonly isLone: boolean;
  memory: LentMemory | null;
  readonly #change: Change;
  readonly #unsettled: LinkedSet<WriteOperation>;
  readonly #resolve: (result: VolumeDone) => void;
  #state: "waiting" | "writing" | "taking" | "finishing" | "cancelling" | "settled" = "waiting";
  readonly #held: HeldRange[] = [];
  /** The latest batch of pieces (one map operation each). `#pieceNext` is the next one to start. */
  #pieces: readonly Piece[] = noPieces;
  #pieceNext = 0;
  readonly #inFlight: PieceWrite[] = [];
  #startedCount = 0;
  #landedCount = 0;
  /** Pieces that committed with fewer copies than the volume requires, because bricks are down. */
  #underReplicated: readonly LandedPiece[] = noneLanded;
  #fault: VolumeFault | null = null;
  #listNode: ListNode<WriteOperation> | null = null;
  #mirrored: MirroredWrite | null = null;
  /** The answer of the settled command. Null is GOOD. */
  #outcome: VolumeFault | null = null;
  /** True if the outcome may be told only once the other site has confirmed the write. */
  #needsMirror = false;
  #isMirrored = false;
  #onMirrored: (() => void) | null = null;

  constructor(
    { attached, crossShardWrites, unsettled }: Writes,
    change: Change,
    origin: Origin,
    resolve: (result: VolumeDone) => void,
    isLone: boolean,
  ) {
    super(attached, crossShardWrites, origin);
    const { access, locks } = change;
    this.access = access;
    this.isLone = isLone;
    this.ranges = locks.also === undefined ? [locks] : [locks, locks.also];
    this.memory = origin.task?.memory ?? null;
    this.#change = change;
    this.#unsettled = unsettled;
    this.#resolve = resolve;
  }

  get kind(): CommandKind {
    return this.#change.kind;
  }

  protected workWait(): string {
    if (this.#inFlight.length > 0) return this.#inFlight[0]!.waitsFor();
    if (this.#state === "taking") return "the data that it has to read first";
    // The next piece needs space in the mirror's send buffer.
    return mirrorWait(this.attached);
  }

  override lockWait(): string {
    // A write that has timed out keeps its lock, and is no longer reported itself.
    const oldest = this.#unsettled.first!;
    if (oldest === this) return waitTexts.lock;
    return `${waitTexts.lock}; the oldest write waits for ${oldest.waitsFor()}`;
  }

  expire(): void {
    this.fail(unavailable("the time of the operation is over"));
    this.answer(this.#fault);
  }

  answer(fault: VolumeFault | null): void {
    if (this.answered) return;
    this.answered = true;
    if (this.task !== null) this.task.inFlight = null;
    this.attached.commands.recordAnswer(this, fault, this.#change.lengthBytes);
    this.#resolve(fault === null ? done : { ok: false, fault });
  }

  requestLocks(): boolean {
    const { locks } = this.#change;
    const granted = () => this.lockGranted();
    for (const wanted of [locks, locks.also, locks.foreign]) {
      if (wanted === undefined) continue;
      const { offsetBytes, lengthBytes, lock = this.attached.ranges } = wanted;
      const range = lock.write(offsetBytes, offsetBytes + lengthBytes, granted, locks.whole);
      if (range === null) {
        for (const held of this.#held) held.lock.release(held);
        return false;
      }
      this.#held.push(range);
      if (range.blockers > 0) this.locksMissing += 1;
    }
    this.#listNode = this.#unsettled.enter(this);
    this.attached.rounds.countCommand(1, this.#change.lengthBytes);
    return true;
  }

  begin(): void {
    assert(this.#state === "waiting", "a command that has failed passes no more start gates");
    this.#state = "writing";
    this.#mirroredNow()?.begin();
    const { stages } = this.attached.stats;
    stages.took(stage.writeWait, stages.sample(stage.writeWait, this.startMs));
    this.#startPieces();
  }

  #startPieces(): void {
    const { piecesInFlightMax } = this.attached.options;
    while (this.#state === "writing" && this.#inFlight.length < piecesInFlightMax) {
      if (this.#pieceNext === this.#pieces.length) this.#takePieces();
      if (this.#pieceNext === this.#pieces.length) break;
      const piece = this.#pieces[this.#pieceNext]!;
      if (this.#mirroredNow()?.reserve(piece, () => this.#startPieces()) === false) break;
      this.#startedCount += 1;
      this.#pieceNext += 1;
      this.#startPiece(piece);
    }
  }

  /** A mirror may begin to stream at any time, also while this command is under way. */
  #mirroredNow(): MirroredWrite | null {
    const { mirror, record } = this.attached;
    if (mirror?.isActive === true && this.#mirrored?.isFor(mirror) !== true) {
      this.#mirrored = new MirroredWrite(mirror, record.uuid, this);
    }
    return this.#mirrored;
  }

  #startPiece(piece: Piece): void {
    const write = new PieceWrite(this, piece);
    this.#inFlight.push(write);
    write.start();
  }

  /** Asks the command for its next pieces to write, which may arrive synchronously or later. */
  #takePieces(): void {
    const { source, lengthBytes } = this.#change;
    if (source.exhausted) return;
    let isWithinCall = true;
    this.#state = "taking";
    source.takePieces(
      (pieces) => {
        if (this.#state !== "taking") return;
        this.#state = "writing";
        const { cipher } = this.attached;
        // Only WRITE has pooled memory, and its pieces come all at once.
        this.#pieces = cipher?.seal(pieces, pooledIn(this.memory, lengthBytes)) ?? pieces;
        this.#pieceNext = 0;
        if (isWithinCall) return;
        this.#startPieces();
        this.#finishIfSettled();
      },
      (fault) => this.fail(fault),
    );
    isWithinCall = false;
  }

  // The `PieceCommand` interface, which the writes of the individual pieces call.

  holdsRange(): boolean {
    return this.#state !== "waiting" && this.#state !== "settled";
  }

  pieceLanded(write: PieceWrite, copies: number): void {
    this.#landedCount += 1;
    this.#mirroredNow()?.send(write.piece, this.#change.locks.whole === true);
    if (copies < this.attached.record.copies) {
      this.#underReplicated = [...this.#underReplicated, { piece: write.piece, copies }];
    }
    this.#endPiece(write);
    this.#startPieces();
    this.#finishIfSettled();
  }

  pieceFailed(write: PieceWrite, fault: VolumeFault): void {
    this.#endPiece(write);
    this.fail(fault);
    this.#finishIfSettled();
  }

  pieceStale(write: PieceWrite): void {
    this.#endPiece(write);
    if (this.isCancelled()) this.#finishIfSettled();
    else this.#startPiece(write.piece);
  }

  renewPiece(write: PieceWrite): boolean {
    const { source } = this.#change;
    const renewals = (write.piece.renewals ?? 0) + 1;
    if (renewals > renewalsMax || source.renew === undefined) return false;
    const ready = (pieces: Piece[]) => {
      if (write.isEnded) return;
      this.#endPiece(write);
      // Start all replacement pieces despite the in-flight limit: there is at most one per sector.
      this.#startedCount += pieces.length - 1;
      for (const piece of pieces) {
        if (!this.isCancelled()) this.#startPiece({ ...piece, renewals });
      }
      this.#finishIfSettled();
    };
    source.renew(write.piece, ready, (fault) => this.fail(fault), renewals === renewalsMax);
    return true;
  }

  #endPiece(write: PieceWrite): void {
    write.end();
    const at = this.#inFlight.indexOf(write);
    if (at >= 0) this.#inFlight.splice(at, 1);
  }

  // Completing or failing the command.

  /** Fails the command: starts no more pieces, and asks the shards to cancel those in flight. */
  fail(fault: VolumeFault): void {
    this.#fault ??= fault;
    // The write may have landed, so the answer must not say that it was cancelled.
    if (this.#needsMirror) this.answer(unavailable("the other site has not confirmed the write"));
    if (this.isCancelled() || this.#state === "settled") return;
    this.gate = null;
    if (this.#listNode === null) {
      // It was refused before it had a place in the order, so it holds nothing.
      this.#state = "settled";
      this.answer(fault);
      return;
    }
    this.#state = this.#haveAllBegun() ? "finishing" : "cancelling";
    this.#change.source.abandon();
    for (const write of [...this.#inFlight]) {
      if (!write.cancelAtShard()) this.#endPiece(write);
    }
    this.#finishIfSettled();
  }

  isCancelled(): boolean {
    return this.#state === "finishing" || this.#state === "cancelling";
  }

  #haveAllBegun(): boolean {
    const isLast = this.#pieceNext === this.#pieces.length && this.#change.source.exhausted;
    return this.#state === "writing" && isLast;
  }

  #finishIfSettled(): void {
    if (this.#inFlight.length > 0 || !this.holdsRange()) return;
    if (!this.isCancelled() && !this.#haveAllBegun()) return;
    if (!this.isCancelled() && this.#rewriteUnderReplicated()) return;
    const landed = this.#state !== "cancelling" && this.#landedCount === this.#startedCount;
    const isShort = this.#shortPieces().length > 0;
    this.#state = "settled";
    this.#unsettled.leave(this.#listNode!);
    this.attached.rounds.countCommand(-1, this.#change.lengthBytes);
    if (this.isCrossing) this.attached.hold.endCrossing();
    // The write has landed, so the answer must not say that it was cancelled.
    const fault = !landed ? this.#fault : isShort ? unavailable("too few copies were made") : null;
    if (fault === null) {
      assert(landed && !isShort, "a write that is answered GOOD has all the copies that it needs");
      this.attached.stats.degradedWrites += this.#underReplicated.length;
    }
    this.#answerInTurn(fault);
  }

  // Passing the answer gates.

  #answerInTurn(fault: VolumeFault | null): void {
    const { attached } = this;
    const mirrored = this.#mirroredNow();
    this.#outcome = fault;
    // An error promises nothing, except that a miscompare tells the host about the data.
    this.#needsMirror = mirrored !== null && (fault === null || fault.code === "miscompare");
    if (attached.isEnded()) this.fail(attached.endFault());
    passAnswerGates(this);
    mirrored?.settle(
      () => {
        this.#isMirrored = true;
        this.#onMirrored?.();
      },
      () => attached.hold.answer(() => this.#unlock()),
    );
  }

  awaitsMirror(): boolean {
    return this.#needsMirror && !this.#isMirrored;
  }

  waitForMirror(pass: () => void): void {
    this.#onMirrored = pass;
  }

  /**
   * The shards fence an old gateway's writes. But without the lease, another brick may have begun
   * a mirror session whose resync lacks this write.
   */
  answerNeedsLease(): boolean {
    return this.#needsMirror;
  }

  tellsOfWrite(): boolean {
    return true;
  }

  deliver(): void {
    // Answer before unlocking, so that waiting commands cannot overtake the answer.
    this.answer(this.#outcome);
    // A mirror decides itself when the ranges are free.
    if (this.#mirrored === null) this.#unlock();
  }

  #unlock(): void {
    for (const range of this.#held) range.lock.release(range);
    this.memory?.release();
  }

  /** The pieces that have landed with fewer copies than a write must make now. */
  #shortPieces(): readonly LandedPiece[] {
    if (this.#underReplicated.length === 0) return noneLanded;
    const needed = copiesNeeded(this.attached.state(), this.attached.record);
    return this.#underReplicated.filter(({ copies }) => copies < needed);
  }

  /**
   * Rewrites the under-replicated pieces if a brick has come back since they were stored, so that
   * an acknowledged write has as many copies as are possible now. Returns true if it started any.
   */
  #rewriteUnderReplicated(): boolean {
    const due = this.#shortPieces();
    if (due.length === 0) return false;
    this.#underReplicated = this.#underReplicated.filter((piece) => !due.includes(piece));
    this.#startedCount -= due.length;
    this.#landedCount -= due.length;
    this.#pieces = due.map(({ piece }) => piece);
    this.#pieceNext = 0;
    this.#startPieces();
    return true;
  }
}
