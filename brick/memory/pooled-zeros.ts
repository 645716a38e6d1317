/**
 * A short zeroed buffer for a message or record header, from Node's pool: `Buffer.alloc` costs ten
 * times as much, because V8 tracks its memory separately. Do not keep it for long: it keeps the
 * pool's whole slab alive (see small-buffers.ts).
 */
export function pooledZeros(lengthBytes: number): Buffer {
  return Buffer.allocUnsafe(lengthBytes).fill(0);
}
