import { crc32 } from "node:zlib";
import { KiB, sectorBytes as usualSectorBytes } from "../sizes.ts";

/**
 * A copy can be right in every byte, and still be useless to its guest: partition tables count in
 * sectors, and name the disk's end. So whatever changes a disk's size or sector size reads the
 * first bytes, and says what they expect. A guest wrote those bytes, so they may be anything.
 */

/** A GPT of 128 partitions ends at 24 KiB, if sectors have 4 KiB. */
export const layoutBytes = 32 * KiB;

export interface DiskLayout {
  /** The partition or file system that reaches farthest. */
  readonly last?: Part | undefined;
  /** The sector size that the partition table counts in. */
  readonly sectorBytes?: number;
  /** Where the backup header of a GPT ends, which is where the disk should end. */
  readonly gptEndBytes?: number;
}

interface Part {
  readonly what: string;
  readonly endBytes: number;
}

/** Reads a disk's first `layoutBytes`. An MBR does not name its sector size, so the caller does. */
export function layoutOf(start: Buffer, sectorBytes = usualSectorBytes): DiskLayout {
  const head = Buffer.concat([start], layoutBytes);
  return (
    gptOf(head, 512) ?? gptOf(head, 4096) ?? mbrOf(head, sectorBytes) ?? { last: contentOf(head) }
  );
}

/** Names the data that a disk of this size would lack, or returns null. */
export function cutDataText({ last }: DiskLayout, sizeBytes: number): string | null {
  if (last === undefined || last.endBytes <= sizeBytes) return null;
  return `${last.what} ends at byte ${last.endBytes}, beyond the disk's end at ${sizeBytes}`;
}

/** All that a guest would find wrong on a disk of this size and sector size. */
export function layoutFaults(
  layout: DiskLayout,
  sizeBytes: number,
  sectorBytes = usualSectorBytes,
): string[] {
  const { gptEndBytes = sizeBytes, sectorBytes: counted = sectorBytes } = layout;
  const effect = gptEndBytes > sizeBytes ? "may find no partitions" : "cannot use the rest";
  const faults = [
    cutDataText(layout, sizeBytes),
    counted !== sectorBytes &&
      `the partition table counts sectors of ${counted} bytes, and the disk now has ${sectorBytes}: a guest finds no partitions, unless its hypervisor or \`losetup --sector-size\` shows it ${counted}`,
    gptEndBytes !== sizeBytes &&
      `the GPT is for a disk of ${gptEndBytes} bytes, not ${sizeBytes}: a guest ${effect} until \`sgdisk --move-second-header\` has run`,
  ];
  return faults.filter((fault) => typeof fault === "string");
}

/** What a guest would lose if its disk were cut to this size, or null. */
export function shrinkFault(layout: DiskLayout, sizeBytes: number): string | null {
  const { gptEndBytes = 0, sectorBytes } = layout;
  if (gptEndBytes <= sizeBytes) return cutDataText(layout, sizeBytes);
  return layoutFaults(layout, sizeBytes, sectorBytes)[0]!;
}

const u64 = (bytes: Buffer, at: number) => Number(bytes.readBigUInt64LE(at));

function farthest(ends: readonly number[]): Part {
  const endBytes = Math.max(0, ...ends);
  return { what: `partition ${ends.indexOf(endBytes) + 1}`, endBytes };
}

/** UEFI 2.10 §5.3.2 and §5.3.3. */
function gptOf(head: Buffer, sectorBytes: number): DiskLayout | null {
  const header = Buffer.from(head.subarray(sectorBytes, 2 * sectorBytes));
  if (header.toString("latin1", 0, 8) !== "EFI PART") return null;
  const sum = header.readUInt32LE(16);
  if (sum !== crc32(header.fill(0, 16, 20).subarray(0, header.readUInt32LE(12)))) return null;
  const [count, entryBytes] = [header.readUInt32LE(80), Math.max(128, header.readUInt32LE(84))];
  const ends: number[] = [];
  const firstAt = u64(header, 72) * sectorBytes;
  for (let at = firstAt; at + entryBytes <= head.length && ends.length < count; at += entryBytes) {
    ends.push(u64(head, at) === 0 ? 0 : (u64(head, at + 40) + 1) * sectorBytes);
  }
  return { last: farthest(ends), sectorBytes, gptEndBytes: (u64(header, 32) + 1) * sectorBytes };
}

/** UEFI 2.10 §5.2.1. The boot sectors of FAT and NTFS end alike, but have text or zeros here. */
function mbrOf(head: Buffer, sectorBytes: number): DiskLayout | null {
  const entries = [446, 462, 478, 494];
  if (head.readUInt16LE(510) !== 0xaa55 || entries.some((at) => head[at]! & 0x7f)) return null;
  const endOf = (at: number) => head.readUInt32LE(at + 8) + head.readUInt32LE(at + 12);
  // The type 0xee only protects a GPT, and may claim any size.
  const isUsed = (at: number) => head[at + 4] !== 0 && head[at + 4] !== 0xee;
  const last = farthest(entries.map((at) => (isUsed(at) ? endOf(at) * sectorBytes : 0)));
  return last.endBytes === 0 ? null : { last, sectorBytes };
}

/** What fills a disk that has no partitions, by its superblock. */
function contentOf(head: Buffer): Part | undefined {
  if (head.toString("latin1", 0, 4) === "XFSB") {
    const endBytes = head.readUInt32BE(4) * Number(head.readBigUInt64BE(8));
    return { what: "the XFS file system", endBytes };
  }
  const ext = head.subarray(1024);
  const blockShift = ext.readUInt32LE(0x18);
  if (ext.readUInt16LE(0x38) !== 0xef53 || blockShift > 6) return undefined;
  const has64Bits = (ext.readUInt32LE(0x60) & 0x80) !== 0;
  const blocks = ext.readUInt32LE(4) + (has64Bits ? ext.readUInt32LE(0x150) * 2 ** 32 : 0);
  return { what: "the ext4 file system", endBytes: blocks * (KiB << blockShift) };
}
