import { Blake3Hasher } from "@napi-rs/blake-hash";

export const hashBytes = 32;

/** Shared, because hashing is synchronous and a new hasher costs more than hashing 4 KiB. */
const plainHasher = new Blake3Hasher();

/** The BLAKE3-256 hash of the bytes, as `b3sum` computes it. */
export function blake3(bytes: Buffer | readonly Buffer[], hasher = plainHasher): Buffer {
  const hash = Buffer.allocUnsafe(hashBytes);
  writeBlake3(bytes, hash, 0, hasher);
  return hash;
}

/**
 * Writes the hash to `out`, from byte `at` on. The digest is taken as hex: parsing text costs less
 * than the external buffer that the native call would allocate.
 */
export function writeBlake3(
  bytes: Buffer | readonly Buffer[],
  out: Buffer,
  at: number,
  hasher = plainHasher,
): void {
  hasher.reset();
  if (Buffer.isBuffer(bytes)) hasher.update(bytes);
  else for (const part of bytes) hasher.update(part);
  out.write(hasher.digest("hex"), at, "hex");
}

/** A hash function whose results never equal those of `blake3`: the mode `derive_key` (§2.3). */
export function blake3InDomain(context: string): (bytes: Buffer) => Buffer {
  const hasher = Blake3Hasher.newDeriveKey(context);
  return (bytes) => blake3(bytes, hasher);
}
