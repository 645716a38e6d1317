import { assert } from "../../assert.ts";
import { replicasOf, type ShardView } from "../../cluster/cluster-state.ts";
import { LinkedSet } from "../../memory/linked-set.ts";
import { NumberMap } from "../../memory/number-map.ts";
import type { BrickNumber } from "../../sizes.ts";
import { type Entry, encodeEntryHead } from "../messages/entry.ts";
import { holdersMax } from "../table/grain.ts";
import type { MapTable } from "../table/map-table.ts";
import type { TableName } from "../table/map-table-keys.ts";
import { applyEntry, expectEntry } from "./apply-entry.ts";
import { ChangeBitmap } from "./changed-grains.ts";
import { isOwnChange } from "./pending-changes.ts";
import { encodeReplicaHead, type ReplicaKind } from "./replica-messages.ts";
import {
  emptyMetadata,
  encodeMetadata,
  type OverlayInterval,
  type ReplicaMetadata,
  viewStartsMax,
} from "./replica-metadata.ts";
import type { Replica, ReplicaEffects } from "./replica-state.ts";

/** Logging and committing entries, shared by primaries and backup replicas. */

/** An empty replica that takes part in no view. */
export function newReplica(
  shard: number,
  self: BrickNumber,
  table: MapTable,
  effects: ReplicaEffects,
): Replica {
  return {
    shard,
    self,
    table,
    effects,
    metadata: emptyMetadata(1),
    pending: new NumberMap(),
    undurable: new LinkedSet(),
    acceptedDurable: 0,
    acceptedInFlight: new LinkedSet(),
    promisedDurable: 0,
    isSavingMerge: false,
    newWindows: null,
    cuts: [],
    view: null,
    role: { is: "idle" },
    broken: false,
    torn: null,
    mapped: new Map(),
    changedGrains: new ChangeBitmap(effects.bitmapBudget),
  };
}

/** Whether the base table has the effect of every committed entry. */
export function isComplete(replica: Replica): boolean {
  return replica.metadata.overlayFrom === 0;
}

/** Whether this brick leads the shard in the current view, as far as it knows. */
export function leads({ role }: Replica): boolean {
  return role.is === "primary" && !role.released;
}

/** All bricks of the view but this one. */
export function otherReplicas(replica: Replica): BrickNumber[] {
  const { view, self } = replica;
  if (view === null) return [];
  return replicasOf(view).filter((brick) => brick !== self);
}

/**
 * The bricks to record as holding an inline chunk. Every replica has the chunk, but a shard with
 * many pinned copies may have more replicas than a record can list.
 */
export function inlineHolders(view: ShardView): BrickNumber[] {
  return replicasOf(view).slice(0, holdersMax);
}

export function send(
  replica: Replica,
  to: BrickNumber,
  kind: ReplicaKind,
  op: number,
  payload: readonly Buffer[] = [],
): void {
  assert(replica.view !== null);
  const head = encodeReplicaHead({ kind, shard: replica.shard, view: replica.view.view, op });
  replica.effects.send(to, [head, ...payload]);
}

/** Record types in the log. */
export const recordType = { entry: 1, facts: 2 } as const;

const entryTag = Buffer.from([recordType.entry, 0, 0, 0]);
const metadataTag = Buffer.from([recordType.facts, 0, 0, 0]);
/** The prefix of every log record: its type and three zero bytes. */
export const recordTagBytes = 4;

/**
 * Logs an entry with the chunk inside it. The bytes of a chunk that this brick already has are left
 * out, so identical small writes are stored once on each brick.
 */
export function journalEntry(
  replica: Replica,
  entry: Entry,
  commitOp: number,
  durable: () => void,
): void {
  const { effects, undurable } = replica;
  const listNode = undurable.enter(entry);
  const done = (isDurable: boolean) => {
    undurable.leave(listNode);
    if (isDurable) durable();
  };
  const stored = entry.inlineBytes > 0 && (effects.protectChunk(entry) || entry.inline === null);
  if (stored && entry.inline !== null) {
    effects.counters.inlineDedupHits += 1;
    effects.counters.inlineDedupBytes += entry.inlineBytes;
  }
  expectEntry(replica, entry);
  const withInline = entry.inlineBytes > 0 && !stored;
  const head = encodeEntryHead(entry, commitOp, withInline);
  const inline = withInline ? entry : null;
  const parts = withInline ? [entryTag, head, entry.inline!] : [entryTag, head];
  // Without space for a fence, no other gateway could take over the volume.
  const control = entry.kind === "fence";
  const isBackground = isOwnChange(entry);
  effects.journal(replica.shard, { parts, inline, control, isBackground }, done);
}

/** Logs the replica's metadata. Entries up to `acceptedTo` count as accepted in its view. */
export function journalMetadata(replica: Replica, acceptedTo: number, durable: () => void): void {
  replica.metadata.number += 1;
  const { accepted, promised, number } = replica.metadata;
  const { newWindows } = replica;
  const image = encodeMetadata(replica.shard, replica.metadata, acceptedTo, newWindows);
  const listNode = replica.acceptedInFlight.enter(accepted);
  const record = { parts: [metadataTag, image], inline: null, control: true };
  replica.effects.journal(replica.shard, record, (isDurable) => {
    replica.acceptedInFlight.leave(listNode);
    if (!isDurable) return;
    if (replica.newWindows === newWindows) replica.newWindows = null;
    replica.acceptedDurable = accepted;
    replica.promisedDurable = promised;
    replica.cuts = replica.cuts.filter((cut) => cut.number > number);
    durable();
  });
}

/**
 * When a view ends, drops its records that are queued for log space, so that they do not delay the
 * next view. None was acknowledged, so this is like a crash before they were logged. If any of
 * their entries has committed on other bricks, all are kept: dropping it would leave a hole in this
 * log.
 */
export function abandonQueuedRecords(replica: Replica): void {
  const { metadata, effects, undurable, acceptedInFlight, shard } = replica;
  const before = undurable.members();
  if (before.some(({ op }) => op <= metadata.commitOp) || !effects.abandonQueued(shard)) return;
  const left = new Set(undurable);
  const given = before.filter((entry) => !left.has(entry)).map(({ op }) => op);
  if (given.length > 0) truncate(replica, Math.max(metadata.commitOp, Math.min(...given) - 1));
  // A dropped log record may have accepted a view. That acceptance must be rolled back.
  metadata.accepted = Math.max(replica.acceptedDurable, ...acceptedInFlight);
}

/** Invalidates logged entries above `keptTo`. The next metadata record makes this durable. */
export function recordTruncation(replica: Replica, keptTo: number): void {
  replica.cuts.push({ number: replica.metadata.number + 1, keptTo });
}

export function rememberStart(metadata: ReplicaMetadata, view: number, lastOp: number): void {
  if (metadata.starts.some((start) => start.view === view)) return;
  metadata.starts = [...metadata.starts, { view, lastOp }].slice(-viewStartsMax);
}

/** Drops the pending entries above `op`, which have never committed. */
export function truncate(replica: Replica, op: number): void {
  const { metadata, pending } = replica;
  assert(op >= metadata.commitOp, "a committed entry cannot be taken back");
  for (let above = op + 1; above <= metadata.lastOp; above += 1) pending.delete(above);
  metadata.lastOp = Math.min(metadata.lastOp, op);
}

/** Commits the entries up to `op`. `applied` is called for each after it was applied. */
export function commitTo(replica: Replica, op: number, applied?: (entry: Entry) => void): void {
  const { metadata, pending, effects } = replica;
  while (metadata.commitOp < op) {
    const entry = pending.get(metadata.commitOp + 1);
    assert(entry !== undefined, "an entry to commit is missing");
    applyEntry(replica, entry, metadata.overlayFrom === 0 ? "base" : "overlay");
    pending.delete(entry.op);
    metadata.commitOp = entry.op;
    if (metadata.overlayFrom === 0) metadata.baseOp = entry.op;
    effects.counters.commits += 1;
    effects.committed(replica, entry);
    applied?.(entry);
  }
}

/** Records that the base table is complete up to `op`, and discards all overlays. */
export function completeAt(metadata: ReplicaMetadata, op: number): void {
  metadata.overlayFrom = 0;
  metadata.overlays = [];
  metadata.damaged = false;
  delete metadata.lostToOp;
  metadata.incarnationLast += 1;
  metadata.overlayIncarnation = metadata.incarnationLast;
  metadata.baseOp = op;
}

/**
 * Makes the end of a catch-up or recovery durable. The log lacks the merged records, so this takes
 * a checkpoint. Until then the replica joins no new view and reports to no recovery: both would log
 * that it is complete, and after a crash it would not be.
 */
export function saveMerge(replica: Replica, durable: () => void): void {
  replica.isSavingMerge = true;
  replica.effects.checkpoint(() => {
    replica.isSavingMerge = false;
    durable();
    replica.effects.rejoin(replica);
  });
}

/** Whether the replica uses this table. Its first overlay has the incarnation of its base. */
export function isLiveTable(metadata: ReplicaMetadata, { kind, incarnation }: TableName): boolean {
  if (kind === "base") return incarnation === metadata.incarnation;
  return (
    incarnation === metadata.overlayIncarnation ||
    metadata.overlays.some((overlay) => overlay.incarnation === incarnation)
  );
}

/** The op ranges of all the replica's overlay (catch-up) tables, the current one last. */
export function overlaysOf(metadata: ReplicaMetadata): OverlayInterval[] {
  const {
    overlays,
    overlayFrom: fromOp,
    commitOp: toOp,
    overlayIncarnation: incarnation,
  } = metadata;
  return fromOp > 0 && toOp >= fromOp
    ? [...overlays, { incarnation, fromOp, toOp }]
    : [...overlays];
}
