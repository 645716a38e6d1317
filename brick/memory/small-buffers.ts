/**
 * Allocation of small, long-lived buffers. A slice of a receive buffer, or of Node's shared pool,
 * keeps the whole slab alive: tens of kilobytes for a record of a few hundred bytes.
 */

/** A buffer may keep at most this many times its own length alive. */
const pinnedRatioMax = 2;

/** Returns the buffer, or a copy if it would keep much more memory alive than it uses. */
export function copyIfPinning(bytes: Buffer): Buffer {
  return bytes.buffer.byteLength <= bytes.length * pinnedRatioMax ? bytes : copyOf(bytes);
}

/** A copy in memory of its own. */
export function copyOf(bytes: Buffer): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  bytes.copy(copy);
  return copy;
}
