import type { VolumeRecord } from "../cluster/cluster-state.ts";
import type { Extent } from "../map/table/grain.ts";
import type { Allocate } from "../memory/pooled-results.ts";
import { sectorBytes, sectorsPerGrain } from "../sizes.ts";
import type { Piece } from "../volume/piece.ts";
import { shortDomain } from "./key-file.ts";
import { wholeUnits, type Xts } from "./xts.ts";

/** Provides volume ciphers to gateways, and replaces keys for SCSI SANITIZE. */
export interface CipherSource {
  /** Whether this brick may start serving the volume: it has its key and holds no retired keys. */
  isReady(volume: VolumeRecord): boolean;
  /** Whether this brick may go on serving the volume. Keys retired meanwhile do not matter. */
  hasKey(volume: VolumeRecord): boolean;
  /** Null if the volume is not encrypted. Call only for volumes that are ready. */
  cipherOf(volume: VolumeRecord): VolumeCipher | null;
  rekey(volume: VolumeRecord): Promise<boolean>;
  isGone(domain: number): Promise<boolean>;
}

/** For a brick without keys, which serves only unencrypted volumes. */
export const noKeys: CipherSource = {
  isReady: ({ keyDomain }) => keyDomain === undefined,
  hasKey: ({ keyDomain }) => keyDomain === undefined,
  cipherOf: () => null,
  rekey: async () => false,
  isGone: async () => false,
};

/** The sectors to read from an extent's chunk, numbered from the start of the grain. */
export interface Wanted {
  readonly firstSector: number;
  readonly endSector: number;
}

/**
 * Encrypts what a gateway writes before it is hashed, and decrypts what it reads after it was
 * verified. So bricks store, check and repair chunks that they cannot read. The tweak of each unit
 * is its address in the volume: equal content at different addresses is not deduplicated.
 */
export class VolumeCipher {
  /** The key's short domain, as extents have it. */
  readonly domain: number;
  readonly #xts: Xts;

  constructor(domain: number, xts: Xts) {
    this.domain = shortDomain(domain);
    this.#xts = xts;
  }

  /** Encrypts the per-grain pieces of a write. A piece without data means zeros, and stays so. */
  seal(pieces: readonly Piece[], allocate?: Allocate): Piece[] {
    return pieces.map((piece) => this.#sealPiece(piece, allocate));
  }

  #sealPiece(piece: Piece, allocate?: Allocate): Piece {
    if (piece.group !== undefined) {
      return { ...piece, group: this.seal(piece.group, allocate), plain: piece };
    }
    if (piece.data === null) return piece;
    const firstSector = piece.grain * sectorsPerGrain + piece.firstSector;
    const data = [this.#xts.encrypt(firstSector, piece.data, allocate)];
    return { ...piece, data, keyDomain: this.domain, plain: piece };
  }

  /**
   * Decrypts sectors [from, to) of a grain. `stored` holds the extent's chunk from `fromBytes` on.
   */
  open(
    grain: number,
    extent: Extent,
    { firstSector: from, endSector: to }: Wanted,
    stored: Buffer,
    fromBytes: number,
    allocate?: Allocate,
  ): Buffer | null {
    const range = chunkRangeOf(extent);
    if (extent.keyDomain !== this.domain) return null;
    const units = wholeUnits(range, from, to);
    const start = (units.firstSector - range.startSector) * sectorBytes - fromBytes;
    const end = start + (units.endSector - units.firstSector) * sectorBytes;
    if (start < 0 || end > stored.length) return null;
    const firstSector = grain * sectorsPerGrain + units.firstSector;
    const plain = this.#xts.decrypt(firstSector, stored.subarray(start, end), allocate);
    const skipBytes = (from - units.firstSector) * sectorBytes;
    return plain.subarray(skipBytes, skipBytes + (to - from) * sectorBytes);
  }
}

/**
 * The part of a chunk to read in order to decrypt sectors [firstSector, endSector) of its grain:
 * whole encryption units, even where later writes have shortened the extent. Returns the extent as
 * first written, and the needed range of it.
 */
export function rangeToDecrypt(
  extent: Extent,
  firstSector: number,
  endSector: number,
): { extent: Extent; wanted: Wanted } {
  const { startSector, stopSector } = chunkRangeOf(extent);
  const whole = { ...extent, firstSector: startSector, sectorCount: extent.chunkSectors };
  const from = Math.max(firstSector, extent.firstSector);
  const to = Math.min(endSector, extent.firstSector + extent.sectorCount);
  const wanted = wholeUnits({ startSector, stopSector }, from, to);
  return { extent: { ...whole, chunkSector: 0 }, wanted };
}

/**
 * The sectors of the grain that the extent's whole chunk would cover. They may exceed the grain:
 * compaction packs whole units from several places into one chunk.
 */
function chunkRangeOf(extent: Extent): { startSector: number; stopSector: number } {
  const startSector = extent.firstSector - extent.chunkSector;
  return { startSector, stopSector: startSector + extent.chunkSectors };
}
