import { assert } from "../assert.ts";
import { zeros } from "../memory/zero-block.ts";
import type { Clock } from "../platform/platform.ts";
import { grainBytes, sectorBytes } from "../sizes.ts";
import type { Piece } from "../volume/piece.ts";
import type { SharedBuffer } from "./link/shared-buffer.ts";
import type { StreamSender } from "./link/stream-sender.ts";
import type { MirrorSession } from "./mirror-session.ts";
import { encodeRecord, type RecordHeader } from "./records.ts";

export interface RecordSenderDeps {
  readonly clock: Clock;
  readonly session: MirrorSession;
  readonly link: StreamSender;
  readonly buffer: SharedBuffer;
  /** The most unacknowledged bytes that the secondary accepts. */
  readonly windowBytes: number;
}

/** The primary's end of one session's stream of records. */
export class RecordSender {
  readonly link: StreamSender;
  readonly session: MirrorSession;
  /** The length of the stream up to and including "end of resync". */
  resyncEndBytes = Number.POSITIVE_INFINITY;
  /** The number of records that change data. */
  changeCount = 0;
  readonly #deps: RecordSenderDeps;
  readonly #begunMs: number;

  constructor(deps: RecordSenderDeps) {
    this.#deps = deps;
    this.link = deps.link;
    this.session = deps.session;
    this.#begunMs = deps.clock.nowMs();
    deps.buffer.users.add(this);
    deps.session.whenEnded(() => {
      deps.buffer.users.delete(this);
      deps.link.close();
    });
  }

  get queuedBytes(): number {
    return this.link.lengthBytes - this.link.acknowledgedBytes;
  }

  /** Whether the secondary has stored the whole resync. */
  get isInSync(): boolean {
    return this.link.acknowledgedBytes >= this.resyncEndBytes;
  }

  /** Senders that can wait use half of the buffer. The rest is for those that could not. */
  hasSpace(bytes: number, reservedBytes = 0): boolean {
    const usedBytes = this.queuedBytes + reservedBytes;
    return usedBytes === 0 || usedBytes + bytes <= this.#limitBytes() / 2;
  }

  /** Whether the stream has outgrown the buffer. `isPaced` streams never outgrow their share. */
  isOverflowing(bytes: number, isPaced: boolean): boolean {
    const limitBytes = isPaced ? this.#deps.windowBytes : this.#limitBytes();
    return this.queuedBytes > 0 && this.queuedBytes + bytes > limitBytes;
  }

  /** Appends a plaintext piece of the volume with index `member`. */
  appendPiece(member: number, piece: Piece, after: number, isAtomic = false): void {
    const parts = piece.group ?? [piece];
    const offset = parts[0]!.grain * grainBytes + parts[0]!.firstSector * sectorBytes;
    const range = { member, offset, lengthBytes: piece.lengthBytes, after };
    this.changeCount += 1;
    if (piece.data === null && piece.group === undefined) {
      this.#append({ kind: "unmap", ...range }, []);
      return;
    }
    const data = parts.flatMap((part) => part.data ?? [zeros.subarray(0, part.lengthBytes)]);
    this.#append({ kind: isAtomic ? "atomicWrite" : "write", ...range }, data);
  }

  /** Says that the primary cannot read any sector of this range, which is within one grain. */
  appendLost(member: number, offset: number, lengthBytes: number, after: number): void {
    this.changeCount += 1;
    this.#append({ kind: "lost", member, offset, lengthBytes, after }, []);
  }

  /** Without streaming, the resync has only the writes from before the session. */
  endResync(isStreaming: boolean): void {
    assert(this.resyncEndBytes === Number.POSITIVE_INFINITY, "a session has one resync");
    this.#appendMark("endOfResync", isStreaming, this.link.lengthBytes);
    this.resyncEndBytes = this.link.lengthBytes;
  }

  /** Tells the secondary how current it is, also while hosts write nothing. */
  appendTime(): void {
    this.#appendMark("time", true, 0);
  }

  #appendMark(kind: RecordHeader["kind"], isCurrent: boolean, after: number): void {
    const offset = isCurrent ? Math.floor(this.#deps.clock.nowMs() - this.#begunMs) : 0;
    this.#append({ kind, member: 0, lengthBytes: 0, offset, after }, []);
  }

  #append(header: RecordHeader, data: readonly Buffer[]): void {
    assert(header.after <= this.link.lengthBytes, "a record depends only on earlier ones");
    if (this.session.endReason === null) this.link.append(encodeRecord(header, data));
  }

  #limitBytes(): number {
    return Math.min(this.#deps.windowBytes, this.#deps.buffer.limitFor(this));
  }
}
