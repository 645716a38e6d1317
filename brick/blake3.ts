import { Blake3Hasher } from "@napi-rs/blake-hash";

export const hashBytes = 32;

/** Shared, because hashing is synchronous and a new hasher costs more than hashing 4 KiB. */
const plainHasher = new Blake3Hasher();

/** The BLAKE3-256 hash of the bytes, as `b3sum` computes it. */
export function blake3(bytes: Buffer | readonly Buffer[], hasher = plainHasher): Buffer {
  return Buffer.from(blake3Hex(bytes, hasher), "hex");
}

/** The native call's external buffer costs small reads 11 % more CPU time than parsing hex. */
export function blake3Hex(bytes: Buffer | readonly Buffer[], hasher = plainHasher): string {
  hasher.reset();
  if (Buffer.isBuffer(bytes)) hasher.update(bytes);
  else for (const part of bytes) hasher.update(part);
  return hasher.digest("hex");
}

/** A hash function whose results never equal those of `blake3`: the mode `derive_key` (§2.3). */
export function blake3InDomain(context: string): (bytes: Buffer) => Buffer {
  const hasher = Blake3Hasher.newDeriveKey(context);
  return (bytes) => blake3(bytes, hasher);
}
