import { assert } from "../assert.ts";
import { KiB } from "../sizes.ts";
import { keyAfter } from "./kv-key.ts";
import type { EncodedBatch, KvChange } from "./platform.ts";

/**
 * Encodes key-value changes into buffers that can be transferred to another thread without a copy.
 * A change never spans buffers. Its format is key length[4], value length + 1[4] (little-endian),
 * key, value. A 0 in the second field deletes the key.
 */

const headBytes = 8;
const pieceBytesDefault = 256 * KiB;

/** Encodes changes one at a time. */
export class BatchEncoder {
  readonly #pieceBytes: number;
  readonly #pieces: Uint8Array[] = [];
  #piece = Buffer.alloc(0);
  #at = 0;

  constructor(pieceBytes = pieceBytesDefault) {
    this.#pieceBytes = pieceBytes;
  }

  /** A string has one character for each byte. */
  add({ key, value }: { key: Buffer | string; value: Buffer | string | null }): void {
    const valueBytes = value === null ? 0 : value.length;
    const lengthBytes = headBytes + key.length + valueBytes;
    if (this.#at + lengthBytes > this.#piece.length) {
      this.#endPiece();
      this.#piece = Buffer.allocUnsafeSlow(Math.max(this.#pieceBytes, lengthBytes));
    }
    const piece = this.#piece;
    const keyAt = this.#at + headBytes;
    piece.writeUInt32LE(key.length, this.#at);
    piece.writeUInt32LE(value === null ? 0 : valueBytes + 1, this.#at + 4);
    this.#put(key, keyAt);
    if (value !== null) this.#put(value, keyAt + key.length);
    this.#at += lengthBytes;
  }

  #put(bytes: Buffer | string, at: number): void {
    if (typeof bytes === "string") this.#piece.write(bytes, at, "latin1");
    else this.#piece.set(bytes, at);
  }

  /** The finished batch. Nothing may be added afterwards. */
  end(): EncodedBatch {
    this.#endPiece();
    return this.#pieces;
  }

  #endPiece(): void {
    if (this.#at > 0) this.#pieces.push(this.#piece.subarray(0, this.#at));
    this.#at = 0;
  }
}

export function encodeBatch(changes: Iterable<KvChange>, pieceBytes?: number): EncodedBatch {
  const encoder = new BatchEncoder(pieceBytes);
  for (const change of changes) encoder.add(change);
  return encoder.end();
}

/** The changes in order. Keys and values are slices of the batch. */
export function* decodeBatch(batch: EncodedBatch): IterableIterator<KvChange> {
  for (const piece of batch) {
    const bytes = asBuffer(piece);
    let at = 0;
    while (at < bytes.length) {
      const keyAt = at + headBytes;
      const valueAt = keyAt + bytes.readUInt32LE(at);
      const valueBytes = bytes.readUInt32LE(at + 4) - 1;
      at = valueAt + Math.max(valueBytes, 0);
      assert(at <= bytes.length);
      const value = valueBytes < 0 ? null : bytes.subarray(valueAt, at);
      yield { key: bytes.subarray(keyAt, valueAt), value };
    }
  }
}

/** Receives one pair as offsets in `bytes`: key [keyAt, valueAt), value [valueAt, endAt). */
export type PairVisitor = (bytes: Buffer, keyAt: number, valueAt: number, endAt: number) => void;

/**
 * Visits the pairs that a scan with this `limit` returned, without making a slice for each. Returns
 * the key where the next scan begins, or null when the scan has reached its end.
 */
export function visitPairs(pairs: EncodedBatch, limit: number, visit: PairVisitor): Buffer | null {
  let count = 0;
  let next: Buffer | null = null;
  for (const piece of pairs) {
    const bytes = asBuffer(piece);
    for (let at = 0; at < bytes.length;) {
      const keyAt = at + headBytes;
      const valueAt = keyAt + bytes.readUInt32LE(at);
      const endAt = valueAt + bytes.readUInt32LE(at + 4) - 1;
      visit(bytes, keyAt, valueAt, endAt);
      count += 1;
      if (count === limit) next = keyAfter(bytes.subarray(keyAt, valueAt));
      at = endAt;
    }
  }
  return next;
}

/** The buffers to transfer when the batch is posted to another thread. */
export function memoryOf(batch: EncodedBatch): ArrayBuffer[] {
  return batch.map(({ buffer }) => buffer as ArrayBuffer);
}

function asBuffer({ buffer, byteOffset, byteLength }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, byteLength);
}
