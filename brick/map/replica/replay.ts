import { decodeEntry, type Entry } from "../messages/entry.ts";
import { commitTo, recordTagBytes, recordType, truncate } from "./replica.ts";
import {
  decodeCheckpoint,
  decodeMetadata,
  encodeCheckpoint,
  type MetadataImage,
} from "./replica-metadata.ts";
import type { Replica } from "./replica-state.ts";

/**
 * Encodes the replica's part of a checkpoint. A checkpoint must not be ahead of the log, so
 * unflushed entries are left out.
 */
export function checkpointImage(replica: Replica): Buffer {
  const { metadata, pending, undurable, shard, mapped, cuts } = replica;
  let { lastOp } = metadata;
  for (const { op } of undurable) lastOp = Math.min(lastOp, op - 1);
  // Committed entries are always included, even if unflushed: the tables already reflect them.
  lastOp = Math.max(lastOp, metadata.commitOp);
  const kept: Entry[] = [];
  for (let op = metadata.commitOp + 1; op <= lastOp; op += 1) kept.push(pending.get(op)!);
  const durable = { ...metadata, lastOp, accepted: replica.acceptedDurable };
  return encodeCheckpoint(shard, durable, { mapped, cuts }, kept);
}

/** Loads the replica's state from a checkpoint. False if the bytes are not valid for this shard. */
export function restore(replica: Replica, bytes: Buffer): boolean {
  const image = decodeCheckpoint(bytes);
  if (image === null || image.shard !== replica.shard) return false;
  replica.metadata = image.metadata;
  replica.acceptedDurable = image.metadata.accepted;
  replica.cuts = image.cuts;
  replica.pending.clear();
  for (const entry of image.pending) replica.pending.set(entry.op, entry);
  replica.mapped.clear();
  for (const [branch, sectors] of image.mapped) replica.mapped.set(branch, sectors);
  return true;
}

/** Which shard a log record belongs to; null when it cannot be read. */
export function shardOfRecord(record: Buffer): number | null {
  if (record[0] === recordType.entry) return record.length >= 10 ? record.readUInt16BE(8) : null;
  return record[0] === recordType.facts
    ? (decodeMetadata(record.subarray(recordTagBytes))?.shard ?? null)
    : null;
}

/**
 * Replays one record of the log. Records that the checkpoint covers change nothing. When damage has
 * left a hole in the log, the replica stays as it was before the hole, and is `broken`.
 */
export function replayRecord(replica: Replica, record: Buffer): void {
  if (record[0] === recordType.facts) {
    if (replica.broken) return;
    const image = decodeMetadata(record.subarray(recordTagBytes));
    if (image === null) replica.broken = true;
    else replayMetadata(replica, image);
    return;
  }
  const decoded = decodeEntry(record, recordTagBytes);
  if (decoded === null) {
    replica.broken = true;
    return;
  }
  const { entry, commitOp } = decoded;
  if (!replica.broken) replayEntry(replica, entry, commitOp);
  const { metadata } = replica;
  if (replica.broken)
    metadata.lostToOp = Math.max(metadata.lostToOp ?? 0, Math.min(commitOp, entry.op));
}

function replayEntry(replica: Replica, entry: Entry, commitOp: number): void {
  const { metadata, pending } = replica;
  if (entry.op <= metadata.commitOp || replica.cuts.some((cut) => entry.op > cut.keptTo)) return;
  if (entry.op > metadata.lastOp + 1) {
    replica.broken = true;
    return;
  }
  pending.set(entry.op, entry);
  metadata.lastOp = Math.max(metadata.lastOp, entry.op);
  commitTo(replica, Math.min(Math.max(commitOp, metadata.commitOp), entry.op));
}

function replayMetadata(replica: Replica, image: MetadataImage): void {
  const next = image.metadata;
  const { metadata, pending } = replica;
  replica.cuts = replica.cuts.filter((cut) => cut.number > next.number);
  if (next.number <= metadata.number) {
    // The checkpoint was taken while this metadata record was being written. It already includes
    // everything in the record except the accepted view.
    if (next.incarnation !== metadata.incarnation) return;
    for (const entry of pending.values()) {
      if (entry.op <= image.acceptedTo) entry.view = Math.max(entry.view, next.accepted);
    }
    metadata.accepted = Math.max(metadata.accepted, next.accepted);
    replica.acceptedDurable = metadata.accepted;
    return;
  }
  const goesOn =
    next.incarnation === metadata.incarnation && next.overlayFrom === metadata.overlayFrom;
  if (!image.hasWindows && !goesOn) {
    replica.broken = true;
    return;
  }
  if (next.incarnation > metadata.incarnation) {
    pending.clear();
    replica.mapped.clear();
  } else if (next.overlayFrom > 0 && next.overlayFrom !== metadata.overlayFrom) {
    // The replica fell behind here: it skipped some entries and began an overlay table after them.
    const closed = next.overlays.at(-1)?.toOp ?? 0;
    commitAvailable(replica, Math.max(next.baseOp, closed));
    if (replica.broken) return;
    pending.clear();
  } else {
    // Catch-up ends only in a checkpoint. If a log record shows it ended, the log has a hole.
    if (next.overlayFrom !== metadata.overlayFrom) replica.broken = true;
    else commitAvailable(replica, next.commitOp);
    if (replica.broken) return;
    truncate(replica, Math.max(next.lastOp, metadata.commitOp));
  }
  if (pending.size < next.lastOp - Math.max(next.commitOp, metadata.commitOp)) {
    replica.broken = true;
    return;
  }
  for (const entry of pending.values()) {
    if (entry.op <= image.acceptedTo) entry.view = next.accepted;
  }
  if (next.incarnation === metadata.incarnation && next.commitOp < metadata.commitOp) {
    // Earlier entries carried a newer commit point than this metadata record has.
    next.commitOp = metadata.commitOp;
    next.windows = metadata.windows;
    next.lastOp = Math.max(next.lastOp, metadata.commitOp);
    if (next.overlayFrom === 0) next.baseOp = metadata.commitOp;
  }
  if (!image.hasWindows) next.windows = metadata.windows;
  replica.metadata = next;
  replica.acceptedDurable = next.accepted;
}

function commitAvailable(replica: Replica, op: number): void {
  const { metadata, pending } = replica;
  let to = metadata.commitOp;
  while (to < op && pending.has(to + 1)) to += 1;
  commitTo(replica, to);
  if (to < op) replica.broken = true;
}
