import { assert } from "../../assert.ts";
import { chunkBytesMax } from "../../chunk/key.ts";
import { pooledZeros } from "../../memory/pooled-zeros.ts";
import { messageBodyBytesMax } from "../../rpc/frame.ts";
import { message, rawBytes } from "../../rpc/message.ts";
import { KiB } from "../../sizes.ts";
import {
  decodeEntry,
  type Entry,
  encodeEntryHead,
  entryBytesMax,
  entryHeadBytes,
} from "../messages/entry.ts";
import { decodeGrain, type Grain, grainRecordBytesMax } from "../table/grain.ts";
import type { GrainKey } from "../table/map-table-keys.ts";
import { applyEntry, mergeOverlay, mergeRecord } from "./apply-entry.ts";
import {
  hasOnlyOwnEntries,
  type MergePlan,
  type MergeStep,
  type ReplicaReport,
} from "./merge-plan.ts";
import { completeAt, overlaysOf, saveMerge } from "./replica.ts";
import { decodeRecords, encodeRecords } from "./replica-messages.ts";
import type { Replica } from "./replica-state.ts";
import { DedupWindows, imageOf, windowsFrom } from "./windows.ts";

/**
 * Recovers a shard that has no complete replica to lead it. The cluster leader asks all bricks of
 * the shard's recent views what they hold (`reportOf`). Each promises to ignore older views, so its
 * report stays true. One brick then fetches what it lacks from the others, merges the parts
 * (`mergeLogs`, planned by merge-plan.ts), and leads the next view.
 */

/** Describes the replica for a recovery. Its promise to ignore older views must be durable. */
export function reportOf(replica: Replica): ReplicaReport {
  const { metadata, pending, self } = replica;
  let pendingFrom = metadata.lastOp + 1;
  while (pendingFrom > metadata.commitOp + 1 && pending.has(pendingFrom - 1)) pendingFrom -= 1;
  const { promised, accepted, baseOp, commitOp, lastOp, starts, windows } = metadata;
  return {
    brick: self,
    promised,
    accepted,
    baseOp,
    overlays: overlaysOf(metadata),
    commitOp,
    lastOp,
    pendingFrom,
    damaged: metadata.damaged,
    ...(metadata.lostToOp !== undefined && { lostToOp: metadata.lostToOp }),
    windows: imageOf(windows),
    starts,
    ...(!replica.effects.mayCheckpoint() && { noSpace: true }),
  };
}

/**
 * A recovery's request for one page of a brick's overlay table or log entries. Its 36 bytes are:
 *
 *     shard[2] kind[1] (1 overlay, 2 entries) zero[1] view[4] firstOp[6] lastOp[6]
 *     overlay: the key to resume after, branch[6] grain[6] generation[4] (all ones at the start)
 *     entries: zero[16]
 */
export interface FetchRequest {
  shard: number;
  view: number;
  /** When fetching an overlay table, these ops must span its whole reported range. */
  firstOp: number;
  lastOp: number;
  what: { kind: "overlay"; after: GrainKey | null } | { kind: "entries" };
}

const fetchBytes = 36;
const fetchKeyAt = 20;
/** A page of entries ends once it reaches this size, so its last entry may exceed the limit. */
const fetchEntriesBytesMax = 512 * KiB;
assert(fetchEntriesBytesMax + entryBytesMax + chunkBytesMax < messageBodyBytesMax);
/** This many map records of the maximum size fit into one message. */
const fetchRecordsMax = 64;
assert(fetchRecordsMax * (grainRecordBytesMax + 32) < messageBodyBytesMax);

/** Fetches one page of what a replica has reported for a recovery. */
export const mapFetchMessage = message({
  type: 22,
  level: 1,
  timeoutMs: 5000,
  request: { encode: (request: FetchRequest) => [encodeFetch(request)], decode: decodeFetch },
  reply: rawBytes,
});

function encodeFetch(request: FetchRequest): Buffer {
  const bytes = pooledZeros(fetchBytes);
  bytes.writeUInt16BE(request.shard, 0);
  bytes.writeUInt32BE(request.view, 4);
  bytes.writeUIntBE(request.firstOp, 8, 6);
  bytes.writeUIntBE(request.lastOp, 14, 6);
  const { what } = request;
  bytes[2] = what.kind === "overlay" ? 1 : 2;
  if (what.kind === "entries") return bytes;
  if (what.after === null) bytes.fill(0xff, fetchKeyAt);
  else {
    bytes.writeUIntBE(what.after.branch, fetchKeyAt, 6);
    bytes.writeUIntBE(what.after.grain, fetchKeyAt + 6, 6);
    bytes.writeUInt32BE(what.after.generation, fetchKeyAt + 12);
  }
  return bytes;
}

export function decodeFetch(body: Buffer): FetchRequest | null {
  if (body.length !== fetchBytes || body[3] !== 0) return null;
  const shard = body.readUInt16BE(0);
  const view = body.readUInt32BE(4);
  const firstOp = body.readUIntBE(8, 6);
  const lastOp = body.readUIntBE(14, 6);
  const place = { shard, view, firstOp, lastOp };
  if (body[2] === 2) return { ...place, what: { kind: "entries" } };
  if (body[2] !== 1) return null;
  const fromStart = body.subarray(fetchKeyAt).every((byte) => byte === 0xff);
  const key = {
    branch: body.readUIntBE(fetchKeyAt, 6),
    grain: body.readUIntBE(fetchKeyAt + 6, 6),
    generation: body.readUInt32BE(fetchKeyAt + 12),
  };
  return { ...place, what: { kind: "overlay", after: fromStart ? null : key } };
}

/**
 * Returns the requested page, whose first byte is 1 if it is the last. Returns null if the replica
 * no longer holds what it reported for that view.
 */
export function answerFetch(replica: Replica, request: FetchRequest): Buffer[] | null {
  const { metadata, table, shard } = replica;
  if (metadata.promised !== request.view || replica.view !== null) return null;
  const { what, firstOp, lastOp } = request;
  if (what.kind === "overlay") {
    const overlay = overlaysOf(metadata).find(
      ({ fromOp, toOp }) => fromOp === firstOp && toOp === lastOp,
    );
    if (overlay === undefined) return null;
    const { incarnation } = overlay;
    const page = table.scan("overlay", shard, incarnation, what.after, fetchRecordsMax);
    return [Buffer.of(page.next === null ? 1 : 0), ...encodeRecords(page.entries)];
  }
  const parts: Buffer[] = [];
  let bytes = 0;
  let op = firstOp;
  for (; op <= lastOp && bytes < fetchEntriesBytesMax; op += 1) {
    const entry = replica.pending.get(op);
    if (entry === undefined) return null;
    const head = encodeEntryHead(entry, metadata.commitOp, entry.inline !== null);
    parts.push(head);
    if (entry.inline !== null) parts.push(entry.inline);
    bytes += head.length + (entry.inline?.length ?? 0);
  }
  return [Buffer.of(op > lastOp ? 1 : 0), ...parts];
}

/** Fetches one page from a brick. Resolves to null if the brick does not answer. */
export type Fetch = (from: number, request: FetchRequest) => Promise<Buffer | null>;

/**
 * Merges the plan's parts into this replica, or returns false if that is not possible now.
 *
 * Overlays can outgrow the memory, so they go into the base table range by range, with checkpoints
 * in between. If the merge ends early, some records are newer than `baseOp`, as during a catch-up.
 * Each has the committed content as of its own op, so any later merge or transfer completes it.
 */
export async function mergeLogs(
  replica: Replica,
  view: number,
  plan: MergePlan,
  fetch: Fetch,
  store: (entry: Entry) => Promise<boolean>,
): Promise<boolean> {
  const { metadata, effects } = replica;
  const isWanted = () =>
    replica.metadata === metadata && metadata.promised === view && replica.view === null;
  if (!isWanted()) return false;
  // Nothing to fetch, and what this replica reported is already durable: skip the checkpoint.
  if (isHeldAlready(replica, plan)) return true;
  const windows = windowsFrom(plan.windows);
  if (!effects.mayCheckpoint() || windows === null) return false;
  // 1. Apply the steps in order, up to the last overlay. All of that has committed.
  const lastOverlay = plan.steps.findLastIndex((step) => step.kind === "overlay");
  const mergedOp = plan.steps[lastOverlay]?.lastOp;
  // No plan may go on from this table with a shorter history.
  if (mergedOp !== undefined) metadata.lostToOp = Math.max(metadata.lostToOp ?? 0, mergedOp);
  let rest: Entry[] = [];
  for (const [index, step] of plan.steps.entries()) {
    if (step.kind === "overlay") {
      if (!(await mergeRanges(replica, view, step, fetch, isWanted))) return false;
      continue;
    }
    const entries = await fetchEntries(replica, view, step, fetch);
    if (entries === null || !(await Promise.all(entries.map(store))).every(Boolean)) return false;
    if (!isWanted()) return false;
    if (index < lastOverlay) applyToTable(replica, entries);
    else rest = rest.concat(entries);
  }
  // 2. Take the rest at once. Entries that the windows do not show yet stay uncommitted.
  const committed = rest.filter(({ op }) => op <= plan.windowsOp);
  applyToTable(replica, committed);
  const baseOp = committed.at(-1)?.op ?? mergedOp ?? metadata.baseOp;
  metadata.windows = windows;
  metadata.starts = plan.starts;
  metadata.accepted = plan.accepted;
  completeAt(metadata, baseOp);
  metadata.commitOp = baseOp;
  metadata.lastOp = plan.endOp;
  replica.pending.clear();
  for (const entry of rest.slice(committed.length)) replica.pending.set(entry.op, entry);
  // 3. Make it durable by a checkpoint: this brick's log does not have these entries.
  replica.undurable.clear();
  replica.acceptedDurable = plan.accepted;
  await new Promise<void>((durable) => saveMerge(replica, durable));
  return replica.metadata === metadata && metadata.promised === view;
}

/** Whether this replica already holds everything in the plan, so that the merge is a no-op. */
function isHeldAlready({ metadata }: Replica, plan: MergePlan): boolean {
  const isOwn = hasOnlyOwnEntries(plan);
  const isWhole = metadata.overlayFrom === 0 && !metadata.damaged;
  const reached = [plan.endOp, plan.windowsOp, plan.accepted];
  const held = [metadata.lastOp, metadata.commitOp, metadata.accepted];
  return isOwn && isWhole && reached.every((op, at) => op === held[at]);
}

/** Applies entries to the base table alone. The windows must stay those of `commitOp`. */
function applyToTable(replica: Replica, entries: readonly Entry[]): void {
  const { metadata } = replica;
  const { windows } = metadata;
  metadata.windows = new DedupWindows();
  for (const entry of entries) applyEntry(replica, entry, "base");
  metadata.windows = windows;
}

/** Lays an overlay over the base table, one range of keys at a time. False if it ends early. */
async function mergeRanges(
  replica: Replica,
  view: number,
  { from, firstOp, lastOp }: MergeStep,
  fetch: Fetch,
  isWanted: () => boolean,
): Promise<boolean> {
  const { shard, self, metadata, effects } = replica;
  const own = overlaysOf(metadata).find(
    ({ fromOp, toOp }) => fromOp === firstOp && toOp === lastOp,
  );
  let after: GrainKey | null = null;
  do {
    if (from === self) {
      assert(own !== undefined, "an overlay to merge is missing");
      after = mergeOverlay(replica, own.incarnation, after);
      await new Promise<void>(effects.soon);
    } else {
      const what = { kind: "overlay", after } as const;
      const range = decodeRange(await fetch(from, { shard, view, firstOp, lastOp, what }));
      if (range === null || !isWanted()) return false;
      for (const { key, value } of range.records) mergeRecord(replica, key, value);
      after = range.next;
    }
    if (effects.isTableFull()) {
      if (!effects.mayCheckpoint()) return false;
      await new Promise<void>(effects.checkpoint);
    }
    if (!isWanted()) return false;
  } while (after !== null);
  return true;
}

/** The records in a page of an overlay, and the key to resume after. Null if it is not valid. */
function decodeRange(page: Buffer | null) {
  const parts = page === null || page.length < 1 ? null : decodeRecords(page, 1);
  if (parts === null) return null;
  const records: { key: GrainKey; value: Grain }[] = [];
  for (const { bytes, ...key } of parts) {
    const value = decodeGrain(bytes);
    if (value === null) return null;
    records.push({ key, value });
  }
  if (page![0] === 1) return { records, next: null };
  return records.length === 0 ? null : { records, next: records.at(-1)!.key };
}

async function fetchEntries(
  replica: Replica,
  view: number,
  step: { from: number; firstOp: number; lastOp: number },
  fetch: Fetch,
): Promise<Entry[] | null> {
  const entries: Entry[] = [];
  if (step.from === replica.self) {
    for (let op = step.firstOp; op <= step.lastOp; op += 1) {
      const entry = replica.pending.get(op);
      if (entry === undefined) return null;
      entries.push(entry);
    }
    return entries;
  }
  let { firstOp } = step;
  while (firstOp <= step.lastOp) {
    const { lastOp } = step;
    const what = { kind: "entries" as const };
    const page = await fetch(step.from, { shard: replica.shard, view, firstOp, lastOp, what });
    if (page === null || page.length < 1 + entryHeadBytes) return null;
    for (let at = 1; at < page.length;) {
      const decoded = decodeEntry(page, at);
      if (decoded === null || decoded.entry.op !== firstOp) return null;
      entries.push(decoded.entry);
      at = decoded.endBytes;
      firstOp += 1;
    }
  }
  return entries;
}
