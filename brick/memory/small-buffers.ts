/**
 * Allocation of small, long-lived buffers. A slice of a receive buffer, or of Node's shared pool,
 * keeps the whole slab alive: tens of kilobytes for a record of a few hundred bytes.
 */

/** A buffer may keep at most this many times its own length alive. */
const pinnedRatioMax = 2;

/** Returns the buffer, or a copy if it would keep much more memory alive than it uses. */
export function copyIfPinning(bytes: Buffer): Buffer {
  if (bytes.buffer.byteLength <= bytes.length * pinnedRatioMax) return bytes;
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  bytes.copy(copy);
  return copy;
}

/**
 * Allocates small buffers of one kind from slabs reserved for that kind. That is cheaper than
 * separate allocations, and buffers made together are usually freed together. The gain is
 * below a tenth, and not proved.
 */
export class SmallBufferPool {
  readonly #pieceBytes: number;
  #piece = Buffer.alloc(0);
  #at = 0;

  constructor(pieceBytes: number) {
    this.#pieceBytes = pieceBytes;
  }

  /** The content is undefined until the caller fills it. */
  take(lengthBytes: number): Buffer {
    if (lengthBytes > this.#pieceBytes / 2) return Buffer.allocUnsafeSlow(lengthBytes);
    if (this.#at + lengthBytes > this.#piece.length) {
      this.#piece = Buffer.allocUnsafeSlow(this.#pieceBytes);
      this.#at = 0;
    }
    const from = this.#at;
    this.#at += lengthBytes;
    return this.#piece.subarray(from, this.#at);
  }
}
