import type { Piece } from "../piece.ts";
import type { Operation } from "./operation.ts";

/** A place in the stream of one session: the stream's length at some moment. */
export interface StreamPosition {
  readonly stream: object;
  readonly lengthBytes: number;
}

export interface StreamedWrite {
  /** The end of the stream when the command got its ranges. It may depend on all before that. */
  readonly begun: StreamPosition | null;
  readonly isAtomic: boolean;
}

/**
 * What a gateway needs of its volume's mirror (brick/mirror/answer-gate.ts). The mirror takes each
 * piece that has landed, and decides when hosts may be answered.
 */
export interface MirrorGate {
  /** False while nothing is streamed and no answer waits, as always in `async` mode. */
  readonly isActive: boolean;
  /** The end of the stream, or null if writes are not streamed now. */
  position(): StreamPosition | null;
  /** Whether a piece may start. Pieces in flight count with what `reserve` was told. */
  hasSpace(bytes: number): boolean;
  /** Adds to the reserved bytes, or subtracts from them. */
  reserve(bytes: number): void;
  /** Streams a piece that has landed. Returns the position after it. */
  send(uuid: string, piece: Piece, write: StreamedWrite): StreamPosition | null;
  /** Whether a write whose last piece ends at `last` must still keep other commands out. */
  keepsRange(uuid: string, last: StreamPosition | null): boolean;
  mayAnswer(uuid: string, last: StreamPosition | null): boolean;
  /** Why commands wait, in words. */
  obstacle(): string;
  /** Runs `then` as soon as `isOver` holds, possibly at once. The mirror's timeout applies. */
  wait(command: Operation, isOver: () => boolean, then: () => void): void;
}

/** The part of one write command in its mirror's stream. */
export class MirroredWrite {
  readonly #gate: MirrorGate;
  readonly #uuid: string;
  readonly #command: Operation;
  #begun: StreamPosition | null = null;
  #last: StreamPosition | null = null;
  #reservedBytes = 0;
  #isWaitingForSpace = false;

  constructor(gate: MirrorGate, uuid: string, command: Operation) {
    this.#gate = gate;
    this.#uuid = uuid;
    this.#command = command;
  }

  isFor(gate: MirrorGate): boolean {
    return gate === this.#gate;
  }

  begin(): void {
    this.#begun = this.#gate.position();
  }

  /** Reserves the piece's space in the send buffer. If there is none, `again` runs later. */
  reserve(piece: Piece, again: () => void): boolean {
    if (this.#isWaitingForSpace) return false;
    const bytes = sentBytesOf(piece);
    if (this.#gate.hasSpace(bytes)) {
      this.#addReserved(bytes);
      return true;
    }
    this.#isWaitingForSpace = true;
    const isOver = () => this.#command.answered || this.#gate.hasSpace(bytes);
    this.#gate.wait(this.#command, isOver, () => {
      this.#isWaitingForSpace = false;
      again();
    });
    return false;
  }

  send(piece: Piece, isAtomic: boolean): void {
    this.#addReserved(-Math.min(this.#reservedBytes, sentBytesOf(piece)));
    const write = { begun: this.#begun, isAtomic };
    this.#last = this.#gate.send(this.#uuid, piece.plain ?? piece, write) ?? this.#last;
  }

  /** Call it when no more pieces can land. `answer` runs first, if both may run at once. */
  settle(answer: () => void, unlock: () => void): void {
    const [gate, command] = [this.#gate, this.#command];
    this.#addReserved(-this.#reservedBytes);
    const mayUnlock = () => !gate.keepsRange(this.#uuid, this.#last);
    const mayAnswer = () => command.answered || gate.mayAnswer(this.#uuid, this.#last);
    gate.wait(command, mayUnlock, () => {
      gate.wait(command, mayAnswer, answer);
      unlock();
    });
  }

  #addReserved(bytes: number): void {
    this.#reservedBytes += bytes;
    this.#gate.reserve(bytes);
  }
}

/** About what the piece takes in the stream. An unmap has no data, but a header. */
export function sentBytesOf({ data, group, lengthBytes }: Piece): number {
  return 64 + (data === null && group === undefined ? 0 : lengthBytes);
}
