import { isSynchronous, type MirrorRecord, mirrorModes } from "../cluster/records/mirrors.ts";
import type { Clock, TimerHandle } from "../platform/platform.ts";
import {
  type MirrorGate,
  type StreamedWrite,
  type StreamPosition,
  sentBytesOf,
} from "../volume/gateway/mirror-gate.ts";
import type { Operation } from "../volume/gateway/operation.ts";
import type { Piece } from "../volume/piece.ts";
import type { RecordSender } from "./record-sender.ts";

/** `network-sync` waits as `remote-sync` does while a record is unacknowledged for this long. */
const unacknowledgedMsMax = 1000;
const reviewEveryMs = 50;
/** The share of the timeout that a command may wait, however late it has reached the mirror. */
const graceShare = 1 / 10;

export interface AnswerGateDeps {
  readonly clock: Clock;
  /** Undefined once this brick no longer serves the mirror under this gate's epoch. */
  record(): MirrorRecord | undefined;
  /** A command has waited for the whole timeout. It is called until the mirror is unprotected. */
  timedOut(): void;
  /** The stream could not take a write, and its session has ended. */
  overflowed(): void;
}

interface Waiter {
  readonly dueMs: number;
  isOver(): boolean;
  resume(): void;
}

/**
 * Keeps the promise of a protected mirror: hosts learn nothing that a failover could lose.
 *
 * Once the resync is over, a write waits for its own records, and keeps its range locked meanwhile.
 * At all other times every answer waits, also that of a read, because a failover would go back to
 * the recovery snapshot. Ranges are released at once then, since the resync needs them.
 */
export class AnswerGate implements MirrorGate {
  readonly #deps: AnswerGateDeps;
  readonly #waiters = new Set<Waiter>();
  #stream: RecordSender | null = null;
  /** The revision at which this brick may have asked to commit `isProtected`. */
  #protectingRevision = 0;
  #reservedBytes = 0;
  #timer: TimerHandle | null = null;

  constructor(deps: AnswerGateDeps) {
    this.#deps = deps;
  }

  /** Puts the hosts' writes into this stream until its session ends. */
  streamTo(stream: RecordSender): void {
    this.#stream = stream;
    stream.session.whenEnded(() => {
      if (this.#stream === stream) this.#stream = null;
      // Not at once: a piece that is landing right now may have ended the session.
      this.#deps.clock.soon(() => this.review());
    });
  }

  /** Makes answers wait. That outlasts the session, because `isProtected` may yet be committed. */
  beginWaiting(revision: number): void {
    this.#protectingRevision = revision;
  }

  get isActive(): boolean {
    return this.#stream !== null || this.#mustAnswersWait();
  }

  position(): StreamPosition | null {
    const stream = this.#stream;
    return stream === null ? null : { stream, lengthBytes: stream.link.lengthBytes };
  }

  hasSpace(bytes: number): boolean {
    if (this.#stream === null || !this.#isPaced()) return true;
    return this.#stream.hasSpace(bytes, this.#reservedBytes);
  }

  reserve(bytes: number): void {
    this.#reservedBytes += bytes;
  }

  send(uuid: string, piece: Piece, { begun, isAtomic }: StreamedWrite): StreamPosition | null {
    const stream = this.#stream;
    const member = this.#deps.record()?.members.findIndex((known) => known.uuid === uuid) ?? -1;
    if (stream === null || member < 0) return null;
    // A copy that began before the stream refers to chunks, and has no data to send.
    if (piece.part !== undefined || stream.isOverflowing(sentBytesOf(piece), this.#isPaced())) {
      this.#deps.overflowed();
      stream.session.end("hosts write faster than the link carries, or the secondary stores");
      return null;
    }
    stream.appendPiece(member, piece, begun?.stream === stream ? begun.lengthBytes : 0, isAtomic);
    return this.position();
  }

  keepsRange(uuid: string, last: StreamPosition | null): boolean {
    const stream = this.#stream;
    if (last === null || last.stream !== stream || !this.#mustAnswersWait()) return false;
    return last.lengthBytes > stream.resyncEndBytes && !this.#survivesFailover(uuid, stream, last);
  }

  mayAnswer(uuid: string, last: StreamPosition | null): boolean {
    if (!this.#mustAnswersWait()) return true;
    const stream = this.#stream;
    if (stream === null || !stream.isInSync) return false;
    // The resync has carried what an earlier session could not.
    return last?.stream !== stream || this.#survivesFailover(uuid, stream, last);
  }

  obstacle(): string {
    if (this.#stream === null) return "there is no connection to that site";
    if (!this.#stream.isInSync) return "a resync is under way";
    return "that site has not acknowledged what was sent";
  }

  wait(command: Operation, isOver: () => boolean, resume: () => void): void {
    if (isOver()) {
      resume();
      return;
    }
    const timeoutMs = this.#deps.record()?.settings.timeoutMs ?? 0;
    const graceEndMs = this.#deps.clock.nowMs() + timeoutMs * graceShare;
    this.#waiters.add({ dueMs: Math.max(command.startMs + timeoutMs, graceEndMs), isOver, resume });
    this.#reviewLater();
  }

  /** Resumes the commands whose wait is over. Call it when the stream or the record has changed. */
  review(): void {
    for (const waiter of [...this.#waiters]) {
      if (waiter.isOver() && this.#waiters.delete(waiter)) waiter.resume();
    }
  }

  #reviewLater(): void {
    const { clock, record, timedOut } = this.#deps;
    this.#timer ??= clock.after(reviewEveryMs, () => {
      this.#timer = null;
      this.review();
      const isLate = [...this.#waiters].some(({ dueMs }) => dueMs <= clock.nowMs());
      if (isLate && record()?.settings.isStrict === false) timedOut();
      if (this.#waiters.size > 0) this.#reviewLater();
    });
  }

  #mustAnswersWait(): boolean {
    const mirror = this.#deps.record();
    return mirror?.isProtected === true || mirror?.revision === this.#protectingRevision;
  }

  /** Synchronous modes slow hosts down to the link from the start, or they might never catch up. */
  #isPaced(): boolean {
    return isSynchronous(this.#deps.record()?.settings.mode ?? "async");
  }

  #survivesFailover(
    uuid: string,
    { link }: RecordSender,
    { lengthBytes }: StreamPosition,
  ): boolean {
    if (link.acknowledgedBytes >= lengthBytes) return true;
    const { settings, members } = this.#deps.record()!;
    if (mirrorModes[settings.mode].waitsUntil !== "sent") return false;
    if (members.some((member) => member.uuid === uuid && member.isRemoteSync)) return false;
    const unacknowledgedMs = this.#deps.clock.nowMs() - (link.oldestUnacknowledgedMs ?? 0);
    return link.sentBytes >= lengthBytes && unacknowledgedMs < unacknowledgedMsMax;
  }
}
