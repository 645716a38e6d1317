import { assert } from "../assert.ts";
import { isZero } from "../is-zero.ts";
import {
  type BatchHeader,
  batchAlignBytes,
  batchHeaderChecksum,
  decodeBatchHeader,
} from "../log/batch-format.ts";
import type { LogBoundary, LogIdentity } from "../log/log.ts";
import {
  LogReplay,
  type ReplayResult,
  type ReplaySegment,
  type ReplaySinks,
} from "../log/replay.ts";
import { newSegment, type Segment } from "../log/segment.ts";
import { logFolder, type SegmentFiles, segmentPath } from "../log/segment-files.ts";
import { SegmentReader } from "../log/segment-reader.ts";
import type { SegmentTable } from "../log/segment-table.ts";
import { keyAfter } from "../platform/kv-key.ts";
import type { Disk, DiskFile, Kv, Platform } from "../platform/platform.ts";
import {
  type Checkpoint,
  checkpointKvKey,
  checkpointNone,
  checkpointNumberOf,
  checkpointNumbersEnd,
  checkpointNumbersKept,
  checkpointNumbersStart,
  decodeCheckpoint,
  decodeSegmentRow,
  type SegmentRow,
  segmentRowsEnd,
  segmentRowsStart,
} from "./index/store-keys.ts";
import { noLineage, withStart } from "./lineage.ts";
import { type Superblock, SuperblockCopies, superblockVersion } from "./superblock.ts";

/** The steps of opening a store, in the order in which `Store.open` takes them. */

export type StoreOpenFault =
  /** There is no superblock, and no identity was given to make one. */
  | { code: "not_formatted" }
  /** Both copies of the superblock are damaged, or missing although there is a log. */
  | { code: "superblock_damaged" }
  /** Written by an older or a newer build. */
  | { code: "other_format"; version: number }
  /** The checkpoint or a segment row in the key-value store is damaged or missing. */
  | { code: "index_damaged"; what: string };

export class StoreOpenError extends Error {
  override readonly name = "StoreOpenError";
  readonly fault: StoreOpenFault;
  constructor(fault: StoreOpenFault) {
    super(`the store cannot be opened: ${textOf(fault)}`);
    this.fault = fault;
  }
}

function textOf(fault: StoreOpenFault): string {
  if (fault.code === "index_damaged") return `${fault.code} (${fault.what})`;
  if (fault.code !== "other_format") return fault.code;
  const known = `this build knows only version ${superblockVersion}`;
  return `it has format version ${fault.version}, but ${known}; run the build that wrote it`;
}

/** Throws StoreOpenError if the copies, which have been read, are of another format version. */
export function refuseOtherFormat({ newestVersion: version }: SuperblockCopies): void {
  if (version === 0 || version === superblockVersion) return;
  throw new StoreOpenError({ code: "other_format", version });
}

export interface StoreIdentity {
  clusterId: string;
  brick: number;
  uuid: string;
}

/** The superblock of a data directory; null if no copy is whole. */
export function readSuperblock(disk: Disk): Promise<Superblock | null> {
  return new SuperblockCopies(disk).read();
}

/** Step 1: makes a new boot number durable in both copies of the superblock. */
export async function beginBoot(
  platform: Platform,
  identity: StoreIdentity | undefined,
  segmentBytes: number,
): Promise<{ superblock: Superblock; copies: SuperblockCopies }> {
  const copies = new SuperblockCopies(platform.disk);
  let superblock = await copies.read();
  refuseOtherFormat(copies);
  if (superblock === null) {
    const names = await platform.disk.list(logFolder);
    // The log is created after the superblock, so a log without one means damage.
    if (names.length > 0) throw new StoreOpenError({ code: "superblock_damaged" });
    if (identity === undefined) throw new StoreOpenError({ code: "not_formatted" });
    superblock = {
      ...identity,
      boot: 0,
      segmentBytes,
      tornTail: false,
      hasUnhealedDamage: false,
      damaged: false,
      recycled: 0,
      slotGeneration: 0,
      logSalt: platform.prng.uint32(),
      lineage: noLineage,
    };
  }
  const lineage = withStart(
    superblock.lineage,
    platform.prng.fill(Buffer.alloc(8)).toString("hex"),
  );
  superblock = { ...superblock, boot: superblock.boot + 1, lineage };
  await copies.write(superblock);
  return { superblock, copies };
}

export function logIdentity(superblock: Superblock): LogIdentity {
  const { brick, boot, logSalt: salt } = superblock;
  return { brick, boot, salt };
}

/** Step 2: reads the last checkpoint, its number, and the recorded state of all segments. */
export function readCheckpoint(kv: Kv): {
  checkpoint: Checkpoint;
  checkpointNumber: number;
  rows: Map<number, SegmentRow>;
} {
  const value = kv.get(checkpointKvKey);
  const checkpoint = value === undefined ? checkpointNone : decodeCheckpoint(value);
  if (checkpoint === null) throw new StoreOpenError({ code: "index_damaged", what: "checkpoint" });
  const checkpointNumber = lastCheckpointNumber(kv);
  const rows = new Map<number, SegmentRow>();
  let start = segmentRowsStart;
  for (;;) {
    const found = kv.range(start, segmentRowsEnd, rowsPerRead);
    for (const [key, rowValue] of found) {
      const row = decodeSegmentRow(key, rowValue);
      if (row === null) throw new StoreOpenError({ code: "index_damaged", what: "segment row" });
      rows.set(row.number, row);
    }
    if (found.length < rowsPerRead) return { checkpoint, checkpointNumber, rows };
    start = keyAfter(found.at(-1)![0]);
  }
}

const rowsPerRead = 1024;

/**
 * The number of checkpoints so far. Refuses an index that lacks a recent one: if RocksDB loses the
 * end of its manifest, it silently opens without the tables that were listed there.
 */
function lastCheckpointNumber(kv: Kv): number {
  const found = kv.range(checkpointNumbersStart, checkpointNumbersEnd, checkpointNumbersKept + 1);
  const numbers = found.map(([key]) => checkpointNumberOf(key));
  const last = numbers.at(-1) ?? 0;
  const first = Math.max(1, last - checkpointNumbersKept + 1);
  if (numbers.length === last - first + 1 && (numbers[0] ?? 1) === first) return last;
  throw new StoreOpenError({ code: "index_damaged", what: "a checkpoint is missing" });
}

/** Step 3: finds all segments, from their files and from the last checkpoint's records of them. */
export async function findSegments(
  files: SegmentFiles,
  segments: SegmentTable,
  rows: ReadonlyMap<number, SegmentRow>,
): Promise<void> {
  for (const number of await files.list()) segments.add(newSegment(number));
  for (const row of rows.values()) {
    let segment = segments.byNumber.get(row.number);
    if (segment === undefined) {
      segment = newSegment(row.number);
      segments.add(segment);
    }
    segment.state = row.state;
    segment.epoch = row.epoch;
    segment.lastPosition = row.lastPosition;
    segment.liveBytes = row.liveBytes;
    segment.writtenBytes = row.writtenBytes;
    segment.flushedBytes = row.writtenBytes;
    segment.namedSlots = row.namedSlots;
  }
}

/** Call once the index is accepted. The file names say which segments hold slots. */
export async function findSlots(
  disk: Disk,
  files: SegmentFiles,
  segments: SegmentTable,
): Promise<void> {
  // A killed process may have renamed a file without syncing the folder.
  if (segments.byNumber.size > 0) await disk.syncFolder(logFolder);
  for (const segment of segments.byNumber.values()) {
    const { number, state } = segment;
    if (state === "slots" && !files.hasSlots(number)) {
      // The file is lost. An empty one stands for it until lost-files.ts has marked its chunks.
      await files.with(number, (file) => file.sync(), { create: true });
      await files.setKind(number, true);
    }
    if (files.hasSlots(number)) segments.slots.add(segment);
  }
}

/**
 * Refuses to start if the index was lost. Without a checkpoint the log is replayed from its first
 * batch. But a recycled segment proves that there was a checkpoint, so the log alone is incomplete.
 */
export async function refuseLostIndex(
  platform: Platform,
  known: { superblock: Superblock; files: SegmentFiles; segments: SegmentTable; hasRows: boolean },
): Promise<void> {
  const { superblock, files, segments, hasRows } = known;
  if (hasRows) {
    refuseOldIndex(superblock, segments);
    return;
  }
  if (superblock.recycled > 0) throw new StoreOpenError({ code: "index_damaged", what: "missing" });
  const identity = logIdentity(superblock);
  for (const { number } of segments.byNumber.values()) {
    if (files.hasSlots(number)) continue;
    const file = await platform.disk.open(segmentPath(number));
    const reader = new SegmentReader(file, await file.sizeBytes());
    const first = await firstBatchIn(reader, identity, number);
    // A first page of zeros proves nothing: the disk may have lost that write.
    const isRecycled = first !== null && first.epoch > 1;
    await file.close();
    if (isRecycled) throw new StoreOpenError({ code: "index_damaged", what: "missing" });
  }
}

/**
 * Refuses a stale index. The key-value store treats damage in its own log as the log's end, and
 * reverts to an earlier state. That is harmless if no segment has been recycled since, because our
 * log holds the rest. Otherwise acknowledged data would be missing.
 */
function refuseOldIndex(superblock: Superblock, segments: SegmentTable): void {
  if (recycledIn(segments.byNumber.values()) >= superblock.recycled) return;
  throw new StoreOpenError({ code: "index_damaged", what: "older than the log" });
}

/**
 * Refuses a log that lacks the last batch of the index's checkpoint, as after only the log's disk
 * was restored. That index lists chunks that are not there, and writes would be deduplicated
 * against them. Call it only if the replay found no later batch.
 */
export async function refuseOldLog(
  platform: Platform,
  { salt }: LogIdentity,
  checkpoint: Checkpoint,
  rows: ReadonlyMap<number, SegmentRow>,
): Promise<void> {
  const { position, segment, offsetBytes, previousChecksum } = checkpoint;
  // An empty log has no batch, and a recycled segment no longer has it.
  if (segment === 0 || (rows.get(segment)?.lastPosition ?? 0) < position - 1) return;
  const file = await platform.disk.open(segmentPath(segment), { create: true });
  try {
    for (let at = offsetBytes - batchAlignBytes; at >= 0; at -= batchAlignBytes) {
      const page = await file.read(at, batchAlignBytes);
      if (page.length < batchAlignBytes) break;
      if (decodeBatchHeader(page, 0, salt) === null) continue;
      if (batchHeaderChecksum(page, 0) === previousChecksum) return;
    }
  } finally {
    await file.close();
  }
  throw new StoreOpenError({ code: "index_damaged", what: "newer than the log" });
}

/** How many times segments have been recycled in total. Each time increments a segment's epoch. */
export function recycledIn(segments: Iterable<{ readonly epoch: number }>): number {
  let recycled = 0;
  for (const { epoch } of segments) recycled += epoch - 1;
  return recycled;
}

async function firstBatchIn(
  reader: SegmentReader,
  { brick, salt }: LogIdentity,
  segment: number,
): Promise<BatchHeader | null> {
  for (let at = 0; at < reader.sizeBytes; at += batchAlignBytes) {
    const header = decodeBatchHeader(await reader.read(at, batchAlignBytes), 0, salt);
    if (header?.brick === brick && header.segment === segment) return header;
  }
  return null;
}

/** Step 4: replays the log from the checkpoint on. Everything read is durable afterwards. */
export async function replayFrom(
  platform: Platform,
  identity: LogIdentity,
  segments: SegmentTable,
  checkpoint: Checkpoint,
  sinks: ReplaySinks,
): Promise<ReplayResult> {
  const opened: { file: DiskFile; segment: Segment; reader: SegmentReader }[] = [];
  for (const segment of segments.byNumber.values()) {
    if (segment.state === "closed" || segment.state === "slots") continue;
    const file = await platform.disk.open(segmentPath(segment.number), { create: true });
    // The page cache may hold unsynced data of a crashed process. What is read must be durable.
    await file.sync();
    const sizeBytes = Math.min(await file.sizeBytes(), segments.segmentBytes);
    segment.preparedBytes = sizeBytes - (sizeBytes % batchAlignBytes);
    // There may be more truncated segments than a process may have open files.
    const isTruncated = sizeBytes === 0 && segment.state === "free";
    if (isTruncated && segment.number !== checkpoint.segment) await file.close();
    else opened.push({ file, segment, reader: new SegmentReader(file, sizeBytes) });
  }
  if (opened.length > 0) await platform.disk.syncFolder(logFolder);
  const sources: ReplaySegment[] = opened.map(({ segment, reader }) => {
    const { number, epoch } = segment;
    return { number, epoch, reader, fullBytes: segments.segmentBytes };
  });
  const start: LogBoundary = checkpoint;
  const replayed = await new LogReplay(platform, identity, sources, start, sinks).run();
  for (const { segment, file, reader } of opened) {
    // Use a new reader, because replayed records may still refer to the first reader's buffer.
    const again = new SegmentReader(file, reader.sizeBytes, { reuses: true });
    await settleSegment(segment, again, replayed);
    again.end();
  }
  for (const { file } of opened) await file.close();
  return replayed;
}

/** Derives the segment's state from the replay. */
async function settleSegment(
  segment: Segment,
  reader: SegmentReader,
  replayed: ReplayResult,
): Promise<void> {
  const reached = replayed.reached.get(segment.number);
  const isEnd = segment.number === replayed.end.segment;
  if (reached !== undefined || isEnd || segment.writtenBytes > 0) {
    segment.state = "closed";
    segment.dirty = true;
    const endBytes = isEnd ? replayed.end.offsetBytes : segment.writtenBytes;
    segment.writtenBytes = reached?.endBytes ?? endBytes;
    segment.flushedBytes = segment.writtenBytes;
    segment.lastPosition = reached?.lastPosition ?? segment.lastPosition;
    return;
  }
  // The segment holds no valid records (unused, recycled or left after a torn tail), so it is free.
  segment.state = "free";
  segment.lastPosition = 0;
  assert(segment.liveBytes === 0, "chunks are indexed in a segment that holds no batch");
  const checkBytes = segment.epoch === 1 ? reader.sizeBytes : batchAlignBytes;
  for (let at = 0; at < checkBytes && !segment.wipe; at += checkStepBytes) {
    const bytes = await reader.read(at, Math.min(checkStepBytes, checkBytes - at));
    segment.wipe = !isZero(bytes);
  }
}

const checkStepBytes = 256 * 1024;

/** Step 5: destroys the header of a torn batch, so that it is never read again. */
export async function eraseTorn(
  files: SegmentFiles,
  torn: { segment: number; offsetBytes: number },
): Promise<void> {
  await files.with(torn.segment, async (file) => {
    await file.write(torn.offsetBytes, [Buffer.alloc(batchAlignBytes)]);
    await file.sync();
  });
}
