import { createHmac } from "node:crypto";
import { bech32 } from "@scure/base";
import { StoreError } from "./backup-store.ts";

/**
 * A repository's recovery key, and the keys that are derived from it. The recovery key is an age
 * identity (age-encryption.org/v1): 32 random bytes, written as "AGE-SECRET-KEY-1...".
 */

const identityPrefix = "age-secret-key-";
export const macBytes = 16;

/** `random` must return cryptographically random bytes. */
export function newIdentity(random: (bytes: number) => Buffer): string {
  return bech32.encodeFromBytes(identityPrefix, random(32)).toUpperCase();
}

/** The 32 bytes of an identity. Throws a StoreError that does not reveal the identity. */
export function identityBytes(identity: string): Buffer {
  const decoded = bech32.decodeUnsafe(identity);
  const bytes =
    decoded && decoded.prefix === identityPrefix && bech32.fromWordsUnsafe(decoded.words);
  if (bytes && bytes.length === 32) return Buffer.from(bytes);
  throw new StoreError("wrong", "the recovery key is mistyped: compare it with the recovery file");
}

/** Each use has its own key, so that a MAC made for one cannot be presented for another. */
type Purpose = "names" | "objects" | "fragments" | "repository" | "cache";

export function keyFor(identity: string, purpose: Purpose): Buffer {
  return createHmac("sha256", identity).update(`endisk ${purpose} 1`).digest();
}

/** HMAC-SHA-256 of a name, a newline and the parts, truncated to `macBytes`. */
export function macOf(key: Buffer, name: string, ...parts: readonly Buffer[]): Buffer {
  const mac = createHmac("sha256", key).update(`${name}\n`);
  for (const part of parts) mac.update(part);
  return mac.digest().subarray(0, macBytes);
}
