import { GiB } from "../../sizes.ts";
import type { Piece } from "../piece.ts";
import type { VolumeFault } from "../volume.ts";
import { splitUnmap } from "./split.ts";

/** Supplies the pieces (one map operation each) of a write, unmap or copy, possibly in batches. */
export interface PieceSource {
  /** Whether every piece has been handed out. */
  readonly exhausted: boolean;
  /** Calls back once, possibly synchronously, with the next pieces or with a fault. */
  takePieces(ready: (pieces: Piece[]) => void, failed: (fault: VolumeFault) => void): void;
  /**
   * Supplies replacements for a piece whose referenced chunk is gone, and calls back once. The last
   * attempt reads the data, because only a read can tell that they are lost.
   */
  renew?(
    piece: Piece,
    ready: (pieces: Piece[]) => void,
    failed: (fault: VolumeFault) => void,
    isLast: boolean,
  ): void;
  /** Called when the command ends early. No callback runs afterwards. */
  abandon(): void;
}

/** A huge unmap is processed this many bytes at a time, about a thousand map operations. */
const unmapCutBytes = 64 * GiB;

export class WritePieces implements PieceSource {
  exhausted = false;
  readonly #split: () => Piece[];

  constructor(split: () => Piece[]) {
    this.#split = split;
  }

  takePieces(ready: (pieces: Piece[]) => void): void {
    this.exhausted = true;
    ready(this.#split());
  }

  abandon(): void {}
}

export class UnmapPieces implements PieceSource {
  #atBytes: number;
  readonly #endBytes: number;

  constructor(offsetBytes: number, lengthBytes: number) {
    this.#atBytes = offsetBytes;
    this.#endBytes = offsetBytes + lengthBytes;
  }

  get exhausted(): boolean {
    return this.#atBytes === this.#endBytes;
  }

  takePieces(ready: (pieces: Piece[]) => void): void {
    const fromBytes = this.#atBytes;
    const takeBytes = Math.min(unmapCutBytes, this.#endBytes - fromBytes);
    this.#atBytes += takeBytes;
    ready(splitUnmap(fromBytes, takeBytes));
  }

  abandon(): void {}
}
