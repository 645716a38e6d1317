import { readUint64, writeUint64 } from "../memory/uint64.ts";
import type { Prng } from "../platform/prng.ts";
import { chunkKeyBytes } from "./key.ts";

/**
 * Equal data have the same key, so a key alone cannot tell a brick whether a chunk is still needed.
 * An owner can: it is a random number that stands for one use of a chunk, in one grain. A brick
 * that has seen only one owner drops the chunk when that owner is released
 * (docs/internals/garbage.md).
 */
export type Owner = number;

/** In the index, the chunk is shared. In the map, the reference is never released. */
export const noOwner: Owner = 0;
const ownerBytes = 8;

/** A chunk's key, with the owner on whose behalf it is claimed, marked or released. */
export interface OwnedKey {
  readonly key: Buffer;
  readonly owner: Owner;
}

/**
 * Draws 53 bits. The cluster state's version is mixed in, because a virtual machine that is resumed
 * from a memory snapshot repeats its random numbers.
 */
export function newOwner(prng: Prng, { version }: { readonly version: number }): Owner {
  return (prng.uint32() >>> 11 || 1) * 2 ** 32 + ((prng.uint32() ^ version) >>> 0);
}

/**
 * What stands for a reference without an owner, in marks and in the puts of fragments. It lets a
 * brick tell compaction whether several grains name a chunk. No owner is this small, so no release
 * matches it.
 */
export function grainTagOf({ branch, grain }: { branch: number; grain: number }): Owner {
  return Math.imul(Math.imul(branch, 0x85ebca6b) ^ grain, 0x9e3779b1) >>> 0 || 1;
}

/** Whether a release can ever name this owner. */
export function isReleasable(owner: Owner): boolean {
  return owner >= 2 ** 32;
}

/** The owner of a stored chunk after a claim: a second owner makes it shared. */
export function ownerAfterClaim(stored: Owner, claimed: Owner): Owner {
  return stored === claimed ? stored : noOwner;
}

/** Names a chunk and its owner, in sets and maps. */
export function ownedName({ key, owner }: OwnedKey): string {
  return key.toString("latin1") + owner;
}

/** Decodes 8 bytes, big-endian. Null if they are no owner. */
export function readOwner(bytes: Buffer, at: number): Owner | null {
  const owner = readUint64(bytes, at);
  return Number.isSafeInteger(owner) ? owner : null;
}

/** In messages: key[32], owner[8]. */
export const ownedKeyBytes = chunkKeyBytes + ownerBytes;

export function writeOwnedKey(out: Buffer, { key, owner }: OwnedKey, at: number): number {
  return writeUint64(out, owner, at + key.copy(out, at));
}

/** Returns null if the owner is malformed. The key is a slice of `bytes`. */
export function readOwnedKey(bytes: Buffer, at: number): OwnedKey | null {
  const owner = readOwner(bytes, at + chunkKeyBytes);
  return owner === null ? null : { key: bytes.subarray(at, at + chunkKeyBytes), owner };
}

/** Puts an owner into two words of a flat table. */
export function setOwnerWords(words: Uint32Array, at: number, owner: Owner): void {
  words[at] = owner / 2 ** 32;
  words[at + 1] = owner;
}

export function ownerInWords(words: Uint32Array, at: number): Owner {
  return words[at]! * 2 ** 32 + words[at + 1]!;
}
