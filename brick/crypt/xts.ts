import { createCipheriv, createDecipheriv, createSecretKey } from "node:crypto";
import { assert } from "../assert.ts";
import { totalBytes } from "../memory/parts.ts";
import type { Allocate } from "../memory/pooled-results.ts";
import { sectorBytes } from "../sizes.ts";
import { CipherContext, type Direction, hasOpenSsl } from "./openssl.ts";

/**
 * AES-256-XTS (IEEE 1619) over a range of a volume, with the data units of dm-crypt: the tweak is
 * the number of the unit's first sector, little-endian. Units are the aligned 4 KiB blocks that lie
 * wholly inside the range; sectors left over at its ends are units of their own. So the units
 * follow from the range alone, and a part that begins and ends between units has the same ones.
 */

export const dataKeyBytes = 64;
export const unitSectors = 8;

/** Shared by all calls, which are synchronous. */
const tweak = Buffer.alloc(16);

type UnitCipher = Pick<CipherContext, "apply">;

export function openSslCipher(key: Buffer, direction: Direction): UnitCipher {
  return new CipherContext("aes-256-xts", key, direction);
}

export function nodeCipher(key: Buffer, direction: Direction): UnitCipher {
  const secret = createSecretKey(key);
  const create = direction === "encrypt" ? createCipheriv : createDecipheriv;
  return { apply: (iv, unit, into) => into.set(create("aes-256-xts", secret, iv).update(unit)) };
}

export class Xts {
  readonly #encrypts: UnitCipher;
  readonly #decrypts: UnitCipher;

  /** Equal halves would encrypt tweaks and data with the same key (IEEE 1619). */
  constructor(key: Buffer, cipherOf = hasOpenSsl ? openSslCipher : nodeCipher) {
    assert(isDataKey(key));
    this.#encrypts = cipherOf(key, "encrypt");
    this.#decrypts = cipherOf(key, "decrypt");
  }

  /** Encrypts data for the whole sectors from `firstSector` on. */
  encrypt(
    firstSector: number,
    data: readonly Buffer[],
    allocate: Allocate = Buffer.allocUnsafe,
  ): Buffer {
    const into = allocate(totalBytes(data));
    if (data.length === 1) return apply(this.#encrypts, firstSector, data[0]!, into);
    // A unit may span two parts, so they are joined and then encrypted in place.
    let at = 0;
    for (const part of data) at += part.copy(into, at);
    return apply(this.#encrypts, firstSector, into, into);
  }

  decrypt(firstSector: number, stored: Buffer, allocate: Allocate = Buffer.allocUnsafe): Buffer {
    return apply(this.#decrypts, firstSector, stored, allocate(stored.length));
  }
}

function apply(cipher: UnitCipher, firstSector: number, from: Buffer, into: Buffer): Buffer {
  assert(from.length > 0, "the memory has been given back");
  assert(from.length === into.length);
  assert(from.length % sectorBytes === 0 && Number.isSafeInteger(firstSector));
  const endSector = firstSector + from.length / sectorBytes;
  const [source, target] = [from.buffer, into.buffer];
  for (let sector = firstSector; sector < endSector;) {
    const at = (sector - firstSector) * sectorBytes;
    const unitBytes = sectorsOfUnit(sector, endSector) * sectorBytes;
    tweak.writeUInt32LE(sector % 2 ** 32, 0);
    tweak.writeUInt32LE(Math.floor(sector / 2 ** 32), 4);
    const unit = new Uint8Array(source, from.byteOffset + at, unitBytes);
    cipher.apply(tweak, unit, new Uint8Array(target, into.byteOffset + at, unitBytes));
    sector += unitBytes / sectorBytes;
  }
  return into;
}

/** Whether the key is valid for XTS: 64 bytes, with two different halves. */
export function isDataKey(key: Buffer): boolean {
  const half = dataKeyBytes / 2;
  return key.length === dataKeyBytes && !key.subarray(0, half).equals(key.subarray(half));
}

/** The length in sectors of the XTS unit at `sector`: 8 if an aligned 4 KiB block fits, else 1. */
function sectorsOfUnit(sector: number, endSector: number): number {
  return sector % unitSectors === 0 && sector + unitSectors <= endSector ? unitSectors : 1;
}

/** Widens [firstSector, endSector) to the boundaries of the XTS units of the encrypted `range`. */
export function wholeUnits(
  range: { readonly startSector: number; readonly stopSector: number },
  firstSector: number,
  endSector: number,
): { firstSector: number; endSector: number } {
  const isUnit = (at: number) => at >= range.startSector && at + unitSectors <= range.stopSector;
  const first = firstSector - (firstSector % unitSectors);
  const last = endSector - 1 - ((endSector - 1) % unitSectors);
  return {
    firstSector: isUnit(first) ? first : firstSector,
    endSector: isUnit(last) ? last + unitSectors : endSector,
  };
}
