import { z } from "zod";
import { decodeEntry, type Entry, encodeEntryHead } from "../messages/entry.ts";
import { DedupWindows, imageOf, windowsFrom } from "./windows.ts";

/** Where the primary's log ended (`lastOp`) when a view began. No later op had committed. */
export interface ViewStart {
  readonly view: number;
  readonly lastOp: number;
}

/** The most `ViewStart`s kept. Two logs with none in common match only in committed entries. */
export const viewStartsMax = 256;

/** An overlay (catch-up) table, which reflects the log entries `fromOp` to `toOp` inclusive. */
export interface OverlayInterval {
  readonly incarnation: number;
  readonly fromOp: number;
  readonly toOp: number;
}

/** The most overlays that a replica keeps from earlier attempts to catch up. */
export const overlaysMax = 16;

/** What a replica keeps besides its tables and entries (docs/internals/replication.md). */
export interface ReplicaMetadata {
  /** The sequence number of the last metadata record logged. */
  number: number;
  /** The base table's number. Tables whose numbers do not appear in this metadata are garbage. */
  incarnation: number;
  overlayIncarnation: number;
  incarnationLast: number;
  promised: number;
  accepted: number;
  baseOp: number;
  /** The first op in the overlay (catch-up) table, or 0 if the replica has no overlay. */
  overlayFrom: number;
  /** Overlay tables of earlier, interrupted attempts to catch up. A recovery may need them. */
  overlays: readonly OverlayInterval[];
  /**
   * Acknowledged entries may be missing. Until the replica rejoins a view as a candidate, it does
   * not lead and its recovery reports are not trusted.
   */
  damaged: boolean;
  /**
   * The highest op that has committed although this log lacks it. It was lost in a hole, or an
   * unfinished recovery has merged a part of it into the base table.
   */
  lostToOp?: number;
  commitOp: number;
  /** The end of the log. Entries with higher ops are ignored. */
  lastOp: number;
  /** The views this log has followed, oldest first. The log is a prefix of the last view's log. */
  starts: readonly ViewStart[];
  windows: DedupWindows;
}

/**
 * The last op up to which two logs are identical. Both followed their newest common view, and each
 * later view kept only the entries that its primary held when it began.
 */
export function sharedTo(
  log: { starts: readonly ViewStart[]; commitOp: number; lastOp: number },
  starts: readonly ViewStart[],
): number {
  const views = new Set(starts.map((start) => start.view));
  const common = log.starts.findLast((start) => views.has(start.view));
  if (common === undefined) return log.commitOp;
  let op = log.lastOp;
  for (const start of [...log.starts, ...starts]) {
    if (start.view > common.view) op = Math.min(op, start.lastOp);
  }
  return Math.max(op, log.commitOp);
}

/**
 * The op after which a newer view has gone on without entries that this log has committed, or null.
 * That takes a disk that has lost flushed writes, or a shard that went on without lost bricks.
 */
export function forkedAt(
  log: { starts: readonly ViewStart[]; commitOp: number },
  starts: readonly ViewStart[],
): number | null {
  const followed = log.starts.at(-1)?.view ?? 0;
  const fork = starts.find(({ view, lastOp }) => view > followed && lastOp < log.commitOp);
  return fork?.lastOp ?? null;
}

export function emptyMetadata(incarnation: number): ReplicaMetadata {
  return {
    number: 0,
    incarnation,
    overlayIncarnation: incarnation,
    incarnationLast: incarnation,
    promised: 0,
    accepted: 0,
    baseOp: 0,
    overlayFrom: 0,
    overlays: [],
    damaged: false,
    commitOp: 0,
    lastOp: 0,
    starts: [],
    windows: new DedupWindows(),
  };
}

const count = z.int().min(0);
const imageSchema = z.object({
  version: z.literal(1),
  shard: count,
  number: count,
  incarnation: count,
  overlayIncarnation: count,
  incarnationLast: count,
  promised: count,
  accepted: count,
  baseOp: count,
  overlayFrom: count,
  overlays: z.array(z.object({ incarnation: count, fromOp: count, toOp: count })).max(overlaysMax),
  damaged: z.boolean(),
  lostToOp: count.exactOptional(),
  commitOp: count,
  lastOp: count,
  /** Pending entries up to here count as accepted in the view `accepted`. */
  acceptedTo: count,
  starts: z.array(z.tuple([count, count])).max(viewStartsMax),
  /** Absent if the windows can be derived from earlier records and the entries since. */
  windows: z.base64().optional(),
  /** Only in checkpoints: the mapped sector count of each branch, and unflushed log truncations. */
  mapped: z.array(z.tuple([count, z.int()])).optional(),
  cuts: z.array(z.tuple([count, count])).optional(),
});

/** Marks a truncation: replay ignores ops above `keptTo` logged before this metadata record. */
export interface Cut {
  readonly number: number;
  readonly keptTo: number;
}

export interface MetadataImage {
  metadata: ReplicaMetadata;
  hasWindows: boolean;
  shard: number;
  acceptedTo: number;
  mapped: Map<number, number>;
  cuts: Cut[];
}

/**
 * Encodes a metadata record, version 1, as JSON. It supersedes all earlier ones. There may be
 * thousands of dedup windows, so they are included only if the entries do not imply them.
 */
export function encodeMetadata(
  shard: number,
  metadata: ReplicaMetadata,
  acceptedTo: number,
  windows: DedupWindows | null,
  checkpoint?: { mapped: ReadonlyMap<number, number>; cuts: readonly Cut[] },
): Buffer {
  const { starts, windows: _, ...plain } = metadata;
  const image = {
    version: 1,
    shard,
    ...plain,
    acceptedTo,
    starts: starts.map(({ view, lastOp }) => [view, lastOp]),
    ...(windows !== null && { windows: imageOf(windows) }),
    ...(checkpoint && {
      mapped: [...checkpoint.mapped],
      cuts: checkpoint.cuts.map(({ number, keptTo }) => [number, keptTo]),
    }),
  };
  return Buffer.from(JSON.stringify(image));
}

export function decodeMetadata(bytes: Buffer): MetadataImage | null {
  let plain: unknown;
  try {
    plain = JSON.parse(bytes.toString("utf8"));
  } catch {
    return null;
  }
  const parsed = imageSchema.safeParse(plain);
  if (!parsed.success) return null;
  const { version: _, shard, acceptedTo, starts, mapped, cuts, ...rest } = parsed.data;
  const windows = windowsFrom(rest.windows ?? "");
  if (windows === null) return null;
  const metadata: ReplicaMetadata = {
    ...rest,
    starts: starts.map(([view, lastOp]) => ({ view, lastOp })),
    windows,
  };
  const cutList = (cuts ?? []).map(([number, keptTo]) => ({ number, keptTo }));
  const hasWindows = rest.windows !== undefined;
  return { metadata, hasWindows, shard, acceptedTo, mapped: new Map(mapped ?? []), cuts: cutList };
}

/**
 * A replica's part of a checkpoint, version 1: metadataBytes[4], the metadata, then the heads of
 * the pending entries. Their inline chunks are in the chunk store.
 */
export function encodeCheckpoint(
  shard: number,
  metadata: ReplicaMetadata,
  checkpoint: { mapped: ReadonlyMap<number, number>; cuts: readonly Cut[] },
  pending: Iterable<Entry>,
): Buffer {
  const image = encodeMetadata(shard, metadata, 0, metadata.windows, checkpoint);
  const length = Buffer.alloc(4);
  length.writeUInt32BE(image.length);
  const heads: Buffer[] = [];
  for (const entry of pending) heads.push(encodeEntryHead(entry, 0, false));
  return Buffer.concat([length, image, ...heads]);
}

export function decodeCheckpoint(bytes: Buffer): (MetadataImage & { pending: Entry[] }) | null {
  if (bytes.length < 4) return null;
  let at = 4 + bytes.readUInt32BE(0);
  const image = decodeMetadata(bytes.subarray(4, at));
  if (image === null) return null;
  const pending: Entry[] = [];
  while (at < bytes.length) {
    const decoded = decodeEntry(bytes, at);
    if (decoded === null) return null;
    pending.push(decoded.entry);
    at = decoded.endBytes;
  }
  return { ...image, pending };
}
