import { readUint64 } from "../../brick/memory/uint64.ts";

/** Fields of command descriptor blocks (SPC-5 §4.2, SBC-4 §5). */

export const blockBytes = 512;

export interface BlockRange {
  /** The first block. A value above 2^53 is rounded, but is past the end of any volume anyway. */
  readonly lba: number;
  readonly blocks: number;
}

/** Logical block address and transfer length of the 6, 10, 12 and 16-byte block commands. */
export function blockRange(cdb: Buffer): BlockRange {
  switch (cdb[0]! >>> 5) {
    case 0: {
      // READ(6) and WRITE(6) have a 21-bit address, and a length of 0 means 256 blocks.
      const lba = cdb.readUIntBE(1, 3) & 0x1f_ffff;
      return { lba, blocks: cdb[4] === 0 ? 256 : cdb[4]! };
    }
    case 1:
    case 2:
      return { lba: cdb.readUInt32BE(2), blocks: cdb.readUInt16BE(7) };
    case 5:
      return { lba: cdb.readUInt32BE(2), blocks: cdb.readUInt32BE(6) };
    default:
      return { lba: readUint64(cdb, 2), blocks: cdb.readUInt32BE(10) };
  }
}
