import { assert } from "../../assert.ts";
import type { BrickNumber } from "../../sizes.ts";
import { mergeOverlay } from "./apply-entry.ts";
import {
  commitTo,
  completeAt,
  isComplete,
  journalEntry,
  journalMetadata,
  overlaysOf,
  recordTruncation,
  saveMerge,
  send,
  truncate,
} from "./replica.ts";
import { decodeOverlay, decodePrepare, decodeStart, encodeJson } from "./replica-messages.ts";
import { emptyMetadata, forkedAt, overlaysMax, sharedTo } from "./replica-metadata.ts";
import type { Backup, Replica } from "./replica-state.ts";
import { receiveRecords } from "./transfer.ts";

/**
 * A backup replica: a member of the view that is not its primary, or a candidate for membership.
 *
 * When a view begins, this log and the primary's may have diverged. A handshake reconciles them:
 *
 * 1. `start` lists the views that the primary's log has followed. The backup replica truncates
 *    its own log where the two diverge (`sharedTo`).
 * 2. `hello` reports up to which op the logs match. The primary sends the entries after that.
 * 3. If committed entries are missing, the primary no longer has them as entries. The backup
 *    replica then applies new entries to an overlay table (`overlay`) while the primary sends
 *    the missing records of the base table (`records`). Finally it merges the overlay.
 *
 * It begins to acknowledge entries once it has logged every entry that the view began with.
 */

/** The minimum interval between requests for missing entries. */
const needAfterMs = 20;
/**
 * A backup replica that gets no `start` for this long requests one: the primary may not know that
 * this brick has restarted.
 */
const askAfterMs = 500;
/** How often a merge that cannot go on yet is tried again. */
const mergeRetryMs = 100;

export function becomeBackupReplica(replica: Replica): void {
  replica.role = {
    is: "backup",
    greeted: false,
    acceptedBefore: replica.metadata.accepted,
    validatedOp: 0,
    durableOp: 0,
    startLastOp: 0,
    accepting: false,
    startDurable: false,
    completeDurable: false,
    ackDue: false,
    commitOpDue: null,
    lastNeedMs: Number.NEGATIVE_INFINITY,
    incoming: { transfer: 0, partNext: 1, end: false },
    mergedTo: null,
  };
  replica.effects.wakeAfter(replica.shard, askAfterMs);
}

export function onStart(
  replica: Replica,
  role: Backup,
  from: BrickNumber,
  commitOp: number,
  body: Buffer,
): void {
  const payload = decodeStart(body);
  const { view, candidates } = replica.view!;
  if (payload === null || replica.metadata.promised > view) return;
  // A damaged log may have lost a view's start, so it proves no fork.
  const forkOp = replica.metadata.damaged ? null : forkedAt(replica.metadata, payload.starts);
  if (forkOp !== null) {
    // If the new history has no known commit, ours wins: this `hello` makes the primary step down.
    if (commitOp <= forkOp || !candidates.includes(replica.self)) {
      sendHello(replica, role, from, forkOp);
      return;
    }
    // Hosts may have used the new history, and our records would hide those that reuse their ops.
    replica.effects.discardsFork(replica, forkOp);
    startAfresh(replica);
  }
  const { metadata } = replica;
  role.startLastOp = Math.max(payload.lastOp, commitOp);
  if (!role.greeted) {
    const sharedOp = sharedTo(metadata, payload.starts);
    const mayLead = !candidates.includes(replica.self) && !metadata.damaged;
    if (payload.isTorn && mayLead && sharedOp === payload.lastOp && sharedOp < metadata.lastOp) {
      sendHello(replica, role, from, sharedOp, { isLonger: true });
      return;
    }
    role.greeted = true;
    // Entries that the primary's log lacks never committed, so drop them. From here on this log is
    // a prefix of the primary's, even before the view is accepted.
    truncate(replica, sharedOp);
    recordTruncation(replica, metadata.lastOp);
    metadata.starts = payload.starts;
    metadata.promised = view;
    role.validatedOp = metadata.lastOp;
    journalMetadata(replica, 0, () => {});
  }
  sendHello(replica, role, from, role.validatedOp);
  acceptWhenReady(replica, role);
  if (role.startDurable) acknowledge(replica, role);
}

function sendHello(
  replica: Replica,
  role: Backup,
  primary: BrickNumber,
  matchOp: number,
  refusal: { isLonger?: true } = {},
): void {
  const { metadata } = replica;
  const hello = {
    boot: replica.effects.boot(),
    // A damaged log may have lost acknowledged unmaps whose tombstones no longer exist elsewhere.
    // Reporting 0 makes the primary rebuild this replica from an empty table.
    accepted: metadata.damaged ? 0 : role.acceptedBefore,
    commitOp: metadata.commitOp,
    baseOp: metadata.baseOp,
    ...refusal,
  };
  send(replica, primary, "hello", matchOp, [encodeJson(hello)]);
}

/** Starts catching up on missed commits. Meanwhile new entries go into an overlay table. */
export function onOverlay(replica: Replica, role: Backup, commitOp: number, body: Buffer): void {
  const payload = decodeOverlay(body);
  if (payload === null || !role.greeted || role.accepting || role.validatedOp >= commitOp) return;
  if (payload.fresh) startAfresh(replica);
  else {
    commitTo(replica, role.validatedOp);
    recordTruncation(replica, role.validatedOp);
    setOverlayAside(replica);
  }
  const { metadata } = replica;
  replica.pending.clear();
  metadata.promised = replica.view!.view;
  metadata.commitOp = commitOp;
  metadata.lastOp = commitOp;
  metadata.overlayFrom = commitOp + 1;
  metadata.windows = payload.windows;
  replica.newWindows = payload.windows;
  metadata.starts = payload.starts;
  // The control plane assumes that members hold the whole shard. Report that this one does not.
  if (replica.view!.members.includes(replica.self)) metadata.damaged = true;
  role.validatedOp = commitOp;
  journalMetadata(replica, 0, () => {});
  acceptWhenReady(replica, role);
}

/** Starts a new overlay table. The current one is kept, because a shard recovery may need it. */
function setOverlayAside(replica: Replica): void {
  const { metadata } = replica;
  const overlays = overlaysOf(metadata);
  if (overlays.length === metadata.overlays.length) return;
  if (overlays.length > overlaysMax) {
    overlays.shift();
    metadata.damaged = true;
  }
  metadata.overlays = overlays;
  metadata.incarnationLast += 1;
  metadata.overlayIncarnation = metadata.incarnationLast;
}

/** Resets the replica to empty tables. The table sweep removes the old tables' records. */
export function startAfresh(replica: Replica): void {
  const { promised, incarnationLast, number } = replica.metadata;
  recordTruncation(replica, 0);
  replica.metadata = { ...emptyMetadata(incarnationLast + 1), promised, number };
  replica.newWindows = replica.metadata.windows;
  replica.acceptedDurable = 0;
  replica.pending.clear();
  replica.mapped.clear();
}

/** Accepts the view once this log has all entries that the primary had when the view began. */
function acceptWhenReady(replica: Replica, role: Backup): void {
  const { metadata } = replica;
  const lacking = role.validatedOp < role.startLastOp || role.validatedOp < metadata.commitOp;
  if (role.accepting || lacking) return;
  role.accepting = true;
  const { view } = replica.view!;
  metadata.accepted = view;
  metadata.promised = view;
  // Members must hold the whole shard, so `damaged` is cleared only when rejoining as a candidate.
  if (replica.view!.candidates.includes(replica.self)) {
    metadata.damaged = false;
    delete metadata.lostToOp;
  }
  for (const entry of replica.pending.values()) entry.view = view;
  const acceptedTo = role.validatedOp;
  journalMetadata(replica, acceptedTo, () => {
    if (replica.role !== role) return;
    role.startDurable = true;
    role.durableOp = Math.max(role.durableOp, acceptedTo);
    if (isComplete(replica)) role.completeDurable = true;
    acknowledge(replica, role);
  });
}

export function onPrepare(replica: Replica, role: Backup, commitOp: number, body: Buffer): void {
  const decoded = decodePrepare(body);
  const view = replica.view!;
  if (decoded === null) return;
  const { entry } = decoded;
  const bare = entry.inlineBytes > 0 && entry.inline === null;
  if (bare && !replica.effects.hasChunk(entry.key!)) return;
  if (!role.greeted) {
    requestResend(replica, role, 0);
    return;
  }
  if (entry.op > role.validatedOp + 1) {
    requestResend(replica, role, role.validatedOp + 1);
    return;
  }
  if (entry.op <= role.validatedOp) {
    if (role.startDurable) acknowledge(replica, role);
    return;
  }
  assert(entry.op === replica.metadata.lastOp + 1, "a log that its primary does not know");
  entry.view = view.view;
  replica.pending.set(entry.op, entry);
  replica.metadata.lastOp = entry.op;
  role.validatedOp = entry.op;
  journalEntry(replica, entry, commitOp, () => {
    if (replica.role !== role) return;
    role.durableOp = Math.max(role.durableOp, entry.op);
    acknowledge(replica, role);
  });
  acceptWhenReady(replica, role);
  learnCommitSoon(replica, role, commitOp);
}

/**
 * Defers applying committed entries until the new entry's disk write has started: a host is waiting
 * for that flush, but nothing is waiting for the table.
 */
function learnCommitSoon(replica: Replica, role: Backup, commitOp: number): void {
  const isDue = role.commitOpDue !== null;
  role.commitOpDue = Math.max(role.commitOpDue ?? 0, commitOp);
  if (isDue) return;
  replica.effects.soon(() => {
    const op = role.commitOpDue!;
    role.commitOpDue = null;
    if (replica.role === role) learnCommit(replica, role, op);
  });
}

export function learnCommit(replica: Replica, role: Backup, commitOp: number): void {
  if (!role.greeted) {
    requestResend(replica, role, 0);
    return;
  }
  if (commitOp > role.validatedOp) requestResend(replica, role, role.validatedOp + 1);
  // Apply nothing before the view is accepted: an `overlay` message may still reset this log.
  if (role.accepting) commitTo(replica, Math.min(commitOp, role.validatedOp));
}

function requestResend(replica: Replica, role: Backup, op: number): void {
  const nowMs = replica.effects.nowMs();
  if (nowMs - role.lastNeedMs < needAfterMs) return;
  role.lastNeedMs = nowMs;
  send(replica, replica.view!.primary, "need", op);
}

/**
 * Sends one acknowledgement for all entries that a flush made durable. It is sent at once if
 * nothing else is in flight, or else at the end of this tick, so that the primary commits in
 * batches.
 */
function acknowledge(replica: Replica, role: Backup): void {
  if (role.ackDue || !role.startDurable) return;
  role.ackDue = true;
  const tell = () => {
    role.ackDue = false;
    if (replica.role === role) send(replica, replica.view!.primary, "ack", role.durableOp);
  };
  if (role.durableOp === role.validatedOp) queueMicrotask(tell);
  else replica.effects.soon(tell);
}

export function onRecords(replica: Replica, role: Backup, part: number, body: Buffer): void {
  // Until the view is accepted the base table may be reset, so ignore records. They are resent.
  if (!role.accepting) return;
  receiveRecords(replica, role.incoming, part, body);
  saveIfFull(replica);
  wakeBackup(replica, role);
}

/** A catch-up changes the table without the log, whose commits would otherwise see to this. */
function saveIfFull({ effects }: Replica): void {
  if (effects.isTableFull() && effects.mayCheckpoint()) effects.checkpoint(() => {});
}

/** On a timer: requests `start` again, or merges the overlay once the base table is received. */
export function wakeBackup(replica: Replica, role: Backup): void {
  const { metadata, effects, shard } = replica;
  if (!role.greeted) {
    requestResend(replica, role, 0);
    effects.wakeAfter(shard, askAfterMs);
    return;
  }
  if (!role.incoming.end || isComplete(replica)) return;
  // Without space for a checkpoint, `saveMerge` would keep this replica out of all later views.
  if (!role.startDurable || !effects.mayCheckpoint()) {
    effects.wakeAfter(shard, mergeRetryMs);
    return;
  }
  role.mergedTo = mergeOverlay(replica, metadata.overlayIncarnation, role.mergedTo);
  if (role.mergedTo !== null) {
    saveIfFull(replica);
    effects.wakeAfter(shard, 0);
    return;
  }
  completeAt(metadata, metadata.commitOp);
  saveMerge(replica, () => {
    if (replica.role === role) role.completeDurable = true;
  });
}
