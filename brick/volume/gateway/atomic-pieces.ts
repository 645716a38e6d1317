import { firstDifference, joined } from "../../memory/parts.ts";
import type { Piece } from "../piece.ts";
import type { VolumeFault } from "../volume.ts";
import type { Abandonable, Reads } from "./gateway-reads.ts";
import type { PieceSource } from "./piece-source.ts";
import { splitAtomic } from "./split.ts";

/**
 * Produces the data to write for a read-modify-write. The command holds a write lock on its range,
 * so no other command can change the range between the read and the write.
 */
export class AtomicPieces implements PieceSource {
  exhausted = false;
  readonly #reads: Reads;
  readonly #offsetBytes: number;
  readonly #lengthBytes: number;
  readonly #decide: AtomicDecision;
  #reading: Abandonable | null = null;

  constructor(reads: Reads, offsetBytes: number, lengthBytes: number, decide: AtomicDecision) {
    this.#reads = reads;
    this.#offsetBytes = offsetBytes;
    this.#lengthBytes = lengthBytes;
    this.#decide = decide;
  }

  takePieces(ready: (pieces: Piece[]) => void, failed: (fault: VolumeFault) => void): void {
    this.#reading = this.#reads.runLocked(this.#offsetBytes, this.#lengthBytes, (found) => {
      this.#reading = null;
      const decided = found.ok ? this.#decide(found.buffers) : found;
      if (!decided.ok) {
        failed(decided.fault);
        return;
      }
      this.exhausted = true;
      ready(splitAtomic(this.#offsetBytes, decided.data));
    });
  }

  abandon(): void {
    this.#reading?.abandon();
    this.#reading = null;
  }
}

/** Decides what to write, given the range's current data. Never modify the shared `found`. */
export type AtomicDecision = (
  found: readonly Buffer[],
) => { ok: true; data: readonly Buffer[] } | { ok: false; fault: VolumeFault };

/** COMPARE AND WRITE (SBC-3 §5.2): writes if the range reads as `compare`. */
export function compareThenWrite(
  compare: readonly Buffer[],
  data: readonly Buffer[],
): AtomicDecision {
  return (found) => {
    const offsetBytes = firstDifference(found, joined(compare), 0);
    if (offsetBytes === null) return { ok: true, data };
    return { ok: false, fault: { code: "miscompare", offsetBytes } };
  };
}

/** ORWRITE (SBC-3 §5.5): sets the bits that are set in `data`. */
export function setBits(data: readonly Buffer[]): AtomicDecision {
  return (found) => {
    const result = Buffer.concat(data);
    let at = 0;
    for (const buffer of found) {
      for (const byte of buffer) {
        result[at]! |= byte;
        at += 1;
      }
    }
    return { ok: true, data: [result] };
  };
}
