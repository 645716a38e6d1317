import { isIntact } from "../chunk/fragment.ts";
import {
  batchHeaderBytes,
  type RecordChunk,
  recordType,
  saltOfFirstPage,
} from "../log/batch-format.ts";
import type { RecordLocation } from "../log/log.ts";
import type { ReplaySinks } from "../log/replay.ts";
import { logFolder, segmentOfName, segmentPath } from "../log/segment-files.ts";
import {
  type Disk,
  DiskError,
  type Kv,
  type KvChange,
  type Platform,
} from "../platform/platform.ts";
import {
  type ChunkEntry,
  chunkEntry,
  chunkKvKey,
  decodeChunkEntry,
  encodeChunkEntry,
  entryAt,
} from "../store/index/store-keys.ts";
import { noLineage } from "../store/lineage.ts";
import { hashSlots } from "../store/slots/slot-reader.ts";
import { decodeSlotRecord, type SlotChunk } from "../store/slots/slot-record.ts";
import {
  logIdentity,
  readCheckpoint,
  recycledIn,
  refuseOtherFormat,
  type StoreIdentity,
  StoreOpenError,
} from "../store/store-open.ts";
import { type Superblock, SuperblockCopies } from "../store/superblock.ts";
import { openIndex } from "./opened-index.ts";
import { type StoppedFiles, stoppedDisk } from "./stopped-disk.ts";
import { type KnownLog, type LogRead, StoppedLog } from "./stopped-log.ts";
import { StoppedMap } from "./stopped-map.ts";

const batchEntriesMax = 4096;

/** What is wrong with a stopped brick's folder. */
export type StoreFault =
  /** Neither copy of the superblock can be read. */
  | { readonly code: "superblocks_damaged" }
  /** The index is missing, or cannot be opened. */
  | { readonly code: "index_lost" }
  /** Parts of the index cannot be read. */
  | { readonly code: "index_damaged" }
  /** The index predates the recycling of a segment, or lacks a checkpoint. */
  | { readonly code: "index_outdated" }
  | { readonly code: "log_damaged"; readonly ranges: number }
  | { readonly code: "segments_missing"; readonly count: number }
  /** The log ends in the middle of a write, as after a power cut. */
  | { readonly code: "log_cut" };

interface StoreParts {
  readonly superblock: Superblock;
  readonly maps: readonly StoppedMap[];
  readonly faults: readonly StoreFault[];
  readonly log: StoppedLog;
  readonly kv: Kv;
  /** The locations of chunks that were found by reading the log. */
  readonly found: Kv;
  readonly lastSegment: number;
}

/**
 * Reads the store of a brick that cannot start, so that volumes can be rescued from it. It
 * tolerates a damaged superblock, index or log, and changes nothing in the brick's folder.
 */
export class StoppedStore {
  readonly superblock: Superblock;
  /** The map rebuilt from index and log and, if the index is damaged, one from the log alone. */
  readonly maps: readonly StoppedMap[];
  readonly faults: readonly StoreFault[];
  /** The segment in which the log ends; 0 if the log is empty. */
  readonly lastSegment: number;
  readonly #log: StoppedLog;
  readonly #kv: Kv;
  readonly #found: Kv;
  #searching: Promise<void> | null = null;

  /** `identity` is used if no superblock can be read. Throws StoreOpenError. */
  static async open(
    platform: Pick<Platform, "log">,
    files: StoppedFiles,
    identity: StoreIdentity | null,
  ): Promise<StoppedStore> {
    const disk = stoppedDisk(files);
    const superblock = await readSuperblock(disk, identity);
    // The log is read with the boot number that the next start would have.
    const reader = { ...logIdentity(superblock), boot: superblock.boot + 1 };
    const log = await StoppedLog.open(platform, disk, reader, superblock.segmentBytes);
    const index = await openIndex(files);
    const maps = [new StoppedMap(superblock.brick, index)];
    if (index.lost.length > 0) {
      const empty = { kv: await files.emptyKv(), lost: [], fault: null };
      maps.push(new StoppedMap(superblock.brick, empty));
    }
    const found = await files.emptyKv();
    const checkpoint = index.fault === null ? soundCheckpoint(index.kv, superblock) : null;
    const changes = new ReplayedLog(found, maps, checkpoint !== null);
    const read = await (checkpoint === null
      ? log.replayAll(changes.sinks)
      : log.replayFrom(checkpoint, changes.sinks));
    const missing = log.missingSegments(checkpoint?.boundary.segment ?? 0);
    const faults = logFaults(read, missing);
    // A missing segment matters unless the checkpoint lists it as closed, and so has its records.
    const mayLack = missing.some((number) => !checkpoint?.closed.has(number));
    // Where records may be lost, only their hashes tell what the slots hold.
    if (checkpoint === null || mayLack || read.damagedRanges > 0) await changes.addAllSlots(log);
    else await changes.addLoggedSlots(log);
    changes.write();
    const isLossy = superblock.tornTail || superblock.damaged || superblock.boot === 0 || mayLack;
    // The map records of recycled segments survive only in the index.
    const lacksRecycled = checkpoint === null && superblock.recycled > 0;
    for (const map of maps) map.lacksRecycled = lacksRecycled;
    if (isLossy || lacksRecycled || !read.clean || read.damagedRanges > 0) {
      for (const map of maps) map.doubtAll();
    }
    if (index.fault === "index_damaged") maps[0]!.doubtAll();
    if (index.fault !== null) faults.unshift({ code: index.fault });
    else if (checkpoint === null) faults.unshift({ code: "index_outdated" });
    if (superblock.boot === 0) faults.unshift({ code: "superblocks_damaged" });
    const { lastSegment } = read;
    return new StoppedStore({ superblock, maps, faults, log, kv: index.kv, found, lastSegment });
  }

  private constructor(parts: StoreParts) {
    this.superblock = parts.superblock;
    this.maps = parts.maps;
    this.faults = parts.faults;
    this.lastSegment = parts.lastSegment;
    this.#log = parts.log;
    this.#kv = parts.kv;
    this.#found = parts.found;
  }

  /** Whether the chunk appears to be on this brick. Its bytes are not verified. */
  mayHave(key: Buffer): boolean {
    const location = this.#locationOf(key);
    if (typeof location === "string") return location === "unreadable";
    return !location.damaged && this.#log.hasBytes(location);
  }

  /** The chunk's verified bytes, or null if it is absent or damaged. */
  async read(key: Buffer): Promise<Buffer | null> {
    let location = this.#locationOf(key);
    if (location === "unreadable") {
      this.#searching ??= this.#searchLog();
      await this.#searching;
      location = this.#locationOf(key);
    }
    if (typeof location === "string") return null;
    const { segment, offsetBytes, lengthBytes } = location;
    try {
      const bytes = await this.#log.files.readChunk(segment, offsetBytes, lengthBytes);
      return isIntact(key, bytes) ? bytes : null;
    } catch (error) {
      if (error instanceof DiskError) return null;
      throw error;
    }
  }

  close(): Promise<void> {
    return this.#log.close();
  }

  /** The chunk's index entry; "unreadable" if that part of the index is damaged. */
  #locationOf(key: Buffer): ChunkEntry | "absent" | "unreadable" {
    try {
      const kvKey = chunkKvKey(key);
      const value = this.#found.get(kvKey) ?? this.#kv.get(kvKey);
      return (value && decodeChunkEntry(value)) ?? "absent";
    } catch (error) {
      if (error instanceof DiskError) return "unreadable";
      throw error;
    }
  }

  /** Scans the whole log for chunks whose index entries are lost. */
  async #searchLog(): Promise<void> {
    const changes = new ReplayedLog(this.#found, [], false);
    await this.#log.eachChunk((chunk, location) => changes.addChunk(chunk, location));
    await changes.addAllSlots(this.#log);
    changes.write();
  }
}

/** Collects the results of a replay: chunk locations and changes to the map. */
class ReplayedLog {
  readonly sinks: ReplaySinks;
  readonly #kv: Kv;
  readonly #slotRecords: SlotChunk[][] = [];
  #entries: KvChange[] = [];

  constructor(kv: Kv, maps: readonly StoppedMap[], keepsSlotRecords: boolean) {
    this.#kv = kv;
    this.sinks = {
      record: (header, body, location) => {
        if (header.chunk !== null) this.addChunk(header.chunk, location);
        if (header.type === recordType.slots && keepsSlotRecords)
          this.#slotRecords.push(decodeSlotRecord(body));
        if (header.type !== recordType.map) return;
        for (const map of maps) {
          // A copy, because entries are kept and the read buffer is large.
          map.replay(Buffer.from(body));
          map.spill();
        }
      },
      damagedRecord: () => {},
    };
  }

  addChunk(chunk: RecordChunk, location: RecordLocation): void {
    this.#add(chunk.key, chunkEntry(chunk, location));
  }

  addAllSlots(log: StoppedLog): Promise<void> {
    return log.eachSlot(({ key, location }) => this.#add(key, entryAt(location)));
  }

  /** A slot goes by its hash and not by its record, because it may be torn or used again. */
  async addLoggedSlots({ files }: StoppedLog): Promise<void> {
    for (const chunks of this.#slotRecords) {
      const slots = chunks.map(({ location }) => location);
      await hashSlots(files, slots, (hashed) => {
        for (const [at, { key, bytes }] of hashed.entries()) {
          if (bytes.length === slots[at]!.lengthBytes) this.#add(key, entryAt(slots[at]!));
        }
      });
    }
  }

  #add(key: Buffer, entry: ChunkEntry): void {
    // The encoded entry is a slice of shared memory, which the batch may outlive.
    const value = Buffer.from(encodeChunkEntry(entry));
    this.#entries.push({ key: chunkKvKey(key), value });
    if (this.#entries.length >= batchEntriesMax) this.write();
  }

  write(): void {
    if (this.#entries.length > 0) this.#kv.write(this.#entries, { sync: false });
    this.#entries = [];
  }
}

async function readSuperblock(disk: Disk, identity: StoreIdentity | null): Promise<Superblock> {
  const copies = new SuperblockCopies(disk);
  const superblock = await copies.read();
  refuseOtherFormat(copies);
  if (superblock !== null) return superblock;
  if (identity === null) throw new StoreOpenError({ code: "superblock_damaged" });
  return {
    ...identity,
    boot: 0,
    segmentBytes: 0,
    tornTail: false,
    hasUnhealedDamage: false,
    damaged: false,
    recycled: 0,
    slotGeneration: 0,
    logSalt: await findSalt(disk),
    lineage: noLineage,
  };
}

/** The salt of the first segment that begins with an intact batch; 0 if none does. */
async function findSalt(disk: Disk): Promise<number> {
  for (const name of await disk.list(logFolder)) {
    const path = segmentPath(segmentOfName(name) ?? 0);
    if (path !== `${logFolder}/${name}`) continue;
    try {
      const file = await disk.open(path);
      const page = await file.read(0, batchHeaderBytes).finally(() => file.close());
      const salt = saltOfFirstPage(page);
      if (salt !== null) return salt;
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
    }
  }
  return 0;
}

/** The checkpoint from which to replay the log; null if it is damaged or stale. */
function soundCheckpoint(kv: Kv, superblock: Superblock): KnownLog | null {
  let found: ReturnType<typeof readCheckpoint>;
  try {
    found = readCheckpoint(kv);
  } catch (error) {
    if (error instanceof StoreOpenError) return null;
    throw error;
  }
  const { checkpoint: boundary, rows } = found;
  const known = [...rows.values()];
  if (recycledIn(known) < superblock.recycled) return null;
  const closed = known
    .filter(({ state }) => state === "closed" || state === "slots")
    .map(({ number }) => number);
  const epochs = new Map(known.map(({ number, epoch }) => [number, epoch]));
  return { boundary, epochs, closed: new Set(closed) };
}

function logFaults({ clean, damagedRanges }: LogRead, missing: readonly number[]): StoreFault[] {
  const faults: StoreFault[] = [];
  if (missing.length > 0) faults.push({ code: "segments_missing", count: missing.length });
  if (damagedRanges > 0) faults.push({ code: "log_damaged", ranges: damagedRanges });
  if (!clean) faults.push({ code: "log_cut" });
  return faults;
}
