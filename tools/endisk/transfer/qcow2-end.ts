import { inflateRawSync, zstdDecompressSync } from "node:zlib";

/**
 * QEMU reads what lies beyond a file's end as zeros, and may even unpack those. `qemu-img check`
 * lets up to one cluster be missing, and `qemu-img map` places neither tables nor compressed
 * clusters, of which cloud images consist. So END follows the tables itself, by QEMU's qcow2.txt.
 */

export type Read = (offsetBytes: number, lengthBytes: number) => Promise<Buffer>;

const tableOffsetMask = 0x00ff_ffff_ffff_fe00n;
const compressedFlag = 0x40;
const features = { zstd: 0x08, extendedEntries: 0x10 };

/**
 * The end of a table or compressed cluster that the file lacks in part, or 0 if all are there.
 * QEMU must have accepted the header.
 */
export async function missingQcow2End(read: Read, fileBytes: number): Promise<number> {
  const header = await read(0, 80);
  const clusterBits = header.readUInt32BE(20);
  const clusterBytes = 2 ** clusterBits;
  const has = (feature: number) => header.readUInt32BE(4) >= 3 && (header[79]! & feature) !== 0;
  const entryBytes = has(features.extendedEntries) ? 16 : 8;
  const unpack = has(features.zstd) ? zstdDecompressSync : inflateRawSync;
  const isWhole = (packed: Buffer) => {
    try {
      return unpack(packed, { maxOutputLength: clusterBytes }).length === clusterBytes;
    } catch {
      return false;
    }
  };
  const offsetBits = 70 - clusterBits;
  const [topAt, topBytes] = [Number(header.readBigUInt64BE(40)), 8 * header.readUInt32BE(36)];
  if (topAt + topBytes > fileBytes) return topAt + topBytes;
  const top = await read(topAt, topBytes);
  for (let slot = 0; slot < topBytes; slot += 8) {
    const tableAt = Number(top.readBigUInt64BE(slot) & tableOffsetMask);
    if (tableAt === 0) continue;
    if (tableAt + clusterBytes > fileBytes) return tableAt + clusterBytes;
    const table = await read(tableAt, clusterBytes);
    for (let at = 0; at < clusterBytes; at += entryBytes) {
      if ((table[at]! & compressedFlag) === 0) continue;
      const entry = BigInt.asUintN(62, table.readBigUInt64BE(at));
      const start = Number(BigInt.asUintN(offsetBits, entry));
      const end = start - (start % 512) + 512 * (Number(entry >> BigInt(offsetBits)) + 1);
      // The length is in sectors, and a sound file may end inside the last one.
      if (end > fileBytes && !isWhole(await read(start, end - start))) return end;
    }
  }
  return 0;
}
