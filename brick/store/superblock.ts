import { assert } from "../assert.ts";
import { crc32 } from "../crc32.ts";
import { readUint64, writeUint64 } from "../memory/uint64.ts";
import { type Disk, DiskError, type DiskFile, type WithSpace } from "../platform/platform.ts";
import { type Lineage, lineageStartsMax } from "./lineage.ts";

/**
 * A brick's identity and boot number. There are two copies, each in a file of one page. They are
 * written and synced one after the other, the older or damaged one first, so one is always whole.
 *
 * Superblock, version 4, big-endian, 512 bytes (a sector is written whole), then zeros to 4096:
 *
 *   at  field
 *    0  magic[4] = "ENDs"
 *    4  version[1] = 4
 *    5  flags[1]             1: the log's tail was torn; 2: records were lost in the middle;
 *                            4: chunks may be missing or damaged
 *    6  brick number[2]
 *    8  segment size in bytes[4]
 *   12  boot number[4]
 *   16  write count[8]       the copy with the higher one counts
 *   24  cluster id[16]
 *   40  brick uuid[16]
 *   56  recycled segments[8] so far; the index must know of at least as many
 *   64  progress[8]          this and the next four: lineage.ts
 *   72  Raft term floor[8]
 *   80  rollback boot[4]
 *   84  number of starts[4]  at most 24
 *   88  starts[384]          id[8] progress[8] each, then zeros
 *  472  slot generation[4]
 *  476  salt of the log[4]
 *  480  zero[28]
 *  508  CRC-32 of bytes 0 to 507[4]
 */
export interface Superblock {
  clusterId: string;
  brick: number;
  uuid: string;
  boot: number;
  segmentBytes: number;
  /** The log's tail was torn. Stays set until the address map has handled the loss. */
  tornTail: boolean;
  damaged: boolean;
  /** Damage may have cost chunks that can still be healed (upkeep/repair/refill.ts). */
  hasUnhealedDamage: boolean;
  /** Segments recycled so far. An index that knows of fewer has lost its last checkpoints. */
  recycled: number;
  /** Rises with each checkpoint that frees slots. An index with less may name reused slots. */
  slotGeneration: number;
  /** The start value of the log's checksums. It never leaves the brick. */
  logSalt: number;
  lineage: Lineage;
}

export const superblockPaths = ["superblock-a", "superblock-b"] as const;

/** Raise it whenever any binary file of a store changes its format, Raft's too. */
export const superblockVersion = 4;
const superblockBytes = 512;
const superblockFileBytes = 4096;
const superblockMagic = 0x454e4473;
const flagTornTail = 1;
const flagDamaged = 2;
const flagUnhealedDamage = 4;

export function encodeSuperblock(superblock: Superblock, writeCount: number): Buffer {
  const out = Buffer.alloc(superblockFileBytes);
  const { tornTail, damaged, hasUnhealedDamage } = superblock;
  const logFlags = (tornTail ? flagTornTail : 0) | (damaged ? flagDamaged : 0);
  let at = out.writeUInt32BE(superblockMagic, 0);
  at = out.writeUInt8(superblockVersion, at);
  at = out.writeUInt8(logFlags | (hasUnhealedDamage ? flagUnhealedDamage : 0), at);
  at = out.writeUInt16BE(superblock.brick, at);
  at = out.writeUInt32BE(superblock.segmentBytes, at);
  at = out.writeUInt32BE(superblock.boot, at);
  at = writeUint64(out, writeCount, at);
  at += Buffer.from(superblock.clusterId, "hex").copy(out, at);
  at += Buffer.from(superblock.uuid, "hex").copy(out, at);
  assert(at === 56, "cluster id and uuid are 32 hex digits each");
  at = writeUint64(out, superblock.recycled, at);
  const { progress, termFloor, rolledBackBoot, starts } = superblock.lineage;
  at = writeUint64(out, progress, at);
  at = writeUint64(out, termFloor, at);
  at = out.writeUInt32BE(rolledBackBoot, at);
  at = out.writeUInt32BE(starts.length, at);
  for (const start of starts)
    at = writeUint64(out, start.progress, at + out.write(start.id, at, "hex"));
  assert(at === 88 + 16 * starts.length && starts.length <= lineageStartsMax);
  out.writeUInt32BE(superblock.slotGeneration, 472);
  out.writeUInt32BE(superblock.logSalt, 476);
  at = out.writeUInt32BE(crc32(out.subarray(0, 508)), 508);
  assert(at === superblockBytes);
  return out;
}

export function decodeSuperblock(
  bytes: Buffer,
): { superblock: Superblock; writeCount: number } | null {
  if (versionOf(bytes) !== superblockVersion) return null;
  const flags = bytes[5]!;
  const superblock = {
    clusterId: bytes.toString("hex", 24, 40),
    brick: bytes.readUInt16BE(6),
    uuid: bytes.toString("hex", 40, 56),
    boot: bytes.readUInt32BE(12),
    segmentBytes: bytes.readUInt32BE(8),
    tornTail: (flags & flagTornTail) !== 0,
    damaged: (flags & flagDamaged) !== 0,
    hasUnhealedDamage: (flags & flagUnhealedDamage) !== 0,
    recycled: readUint64(bytes, 56),
    slotGeneration: bytes.readUInt32BE(472),
    logSalt: bytes.readUInt32BE(476),
    lineage: {
      progress: readUint64(bytes, 64),
      termFloor: readUint64(bytes, 72),
      rolledBackBoot: bytes.readUInt32BE(80),
      starts: Array.from(
        { length: Math.min(bytes.readUInt32BE(84), lineageStartsMax) },
        (_, index) => {
          const at = 88 + 16 * index;
          return { id: bytes.toString("hex", at, at + 8), progress: readUint64(bytes, at + 8) };
        },
      ),
    },
  };
  return { superblock, writeCount: readUint64(bytes, 16) };
}

/** The format version, or 0 if damaged. Magic, version and checksum never change their offsets. */
function versionOf(bytes: Buffer): number {
  if (bytes.length < superblockBytes || bytes.readUInt32BE(0) !== superblockMagic) return 0;
  return bytes.readUInt32BE(508) === crc32(bytes.subarray(0, 508)) ? bytes[4]! : 0;
}

/** Reads and writes the two copies of the superblock. */
export class SuperblockCopies {
  /** Once the store runs, writes wait for space by this. */
  withSpace: WithSpace = (change) => change();
  readonly #disk: Disk;
  /** Write count of each copy; 0 if missing or damaged. */
  #writeCounts: [number, number] = [0, 0];
  /** The newest version among the copies. If it is not ours, neither copy may be used. */
  newestVersion = 0;
  /** Writes run one at a time, so that a copy always matches its write count. */
  #writing: Promise<void> = Promise.resolve();

  constructor(disk: Disk) {
    this.#disk = disk;
  }

  /** The newer intact copy, or null if neither is intact. */
  async read(): Promise<Superblock | null> {
    let newest: Superblock | null = null;
    let newestCount = 0;
    for (const copy of [0, 1] as const) {
      const found = await this.#readCopy(superblockPaths[copy]);
      this.#writeCounts[copy] = found?.writeCount ?? 0;
      if (found === null || found.writeCount <= newestCount) continue;
      newest = found.superblock;
      newestCount = found.writeCount;
    }
    return newest;
  }

  async #readCopy(path: string) {
    let file: DiskFile;
    try {
      file = await this.#disk.open(path);
    } catch (error) {
      if (error instanceof DiskError && error.code === "ENOENT") return null;
      throw error;
    }
    try {
      const bytes = await file.read(0, superblockBytes);
      this.newestVersion = Math.max(this.newestVersion, versionOf(bytes));
      return decodeSuperblock(bytes);
    } catch (error) {
      // An unreadable copy counts as missing; the other copy is used.
      if (error instanceof DiskError && error.code === "EIO") return null;
      throw error;
    } finally {
      await file.close();
    }
  }

  /** Resolves when the superblock is durable in both copies. */
  write(superblock: Superblock): Promise<void> {
    const written = this.#writing.then(() => this.withSpace(() => this.#write(superblock)));
    this.#writing = written.catch(() => {});
    return written;
  }

  /** Resolves when the writes that have begun are over. */
  idle(): Promise<void> {
    return this.#writing;
  }

  async #write(superblock: Superblock): Promise<void> {
    const writeCount = Math.max(...this.#writeCounts) + 1;
    const bytes = encodeSuperblock(superblock, writeCount);
    const olderFirst =
      this.#writeCounts[0] <= this.#writeCounts[1] ? ([0, 1] as const) : ([1, 0] as const);
    for (const copy of olderFirst) {
      const file = await this.#disk.open(superblockPaths[copy], { create: true });
      try {
        await file.write(0, [bytes]);
        await file.sync();
      } finally {
        await file.close();
      }
      if (this.#writeCounts[copy] === 0) await this.#disk.syncFolder("");
      this.#writeCounts[copy] = writeCount;
    }
  }
}
