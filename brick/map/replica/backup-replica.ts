import { assert } from "../../assert.ts";
import type { BrickNumber } from "../../sizes.ts";
import { mergeOverlay } from "./apply-entry.ts";
import {
  commitTo,
  completeAt,
  cutLog,
  isComplete,
  journalEntry,
  journalFacts,
  overlaysOf,
  send,
  truncate,
} from "./replica.ts";
import { emptyMetadata, overlaysMax, sharedTo } from "./replica-facts.ts";
import { decodeOverlay, decodePrepare, decodeStart, encodeJson } from "./replica-messages.ts";
import type { Backup, Replica } from "./replica-state.ts";
import { receiveRecords } from "./transfer.ts";

/**
 * A replica that does not lead its view: a member, or a candidate that is to become one.
 *
 * When a view begins, its log may hold entries that the primary's log lacks, or lack entries that
 * the primary's has. So they greet each other first:
 *
 * 1. `start` names the views through which the primary's log came to be what it is. The backup cuts
 *    off its own log where the two part (`sharedTo`).
 * 2. `hello` answers up to where the logs are the same. The primary sends the entries from there
 *    on.
 * 3. If the backup lacks entries that have committed, the primary no longer holds them one by one.
 *    The backup then collects new entries in an overlay, a table beside its base (`overlay`), while
 *    the primary sends it the missing records of the base (`records`). At the end the overlay is
 *    merged.
 *
 * Once it has logged everything that the view began with, it acknowledges what it has durable.
 */

/** A missing entry is asked for again after this. */
const needAfterMs = 20;
/**
 * A backup that has heard nothing of its view for this long asks for its start: the primary may not
 * know that this brick has restarted.
 */
const askAfterMs = 500;

export function becomeBackup(replica: Replica): void {
  replica.role = {
    is: "backup",
    greeted: false,
    acceptedBefore: replica.facts.accepted,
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
  const { facts } = replica;
  const { view } = replica.view!;
  if (payload === null || facts.promised > view) return;
  role.startLastOp = Math.max(payload.lastOp, commitOp);
  if (!role.greeted) {
    role.greeted = true;
    // An entry that the primary's log lacks has never committed. From here on this log is a part of
    // the primary's, even before the view is accepted.
    truncate(replica, sharedTo(facts, payload.starts));
    cutLog(replica, facts.lastOp);
    facts.starts = payload.starts;
    facts.promised = view;
    role.validatedOp = facts.lastOp;
    journalFacts(replica, 0, () => {});
  }
  const hello = {
    boot: replica.effects.boot(),
    // A damaged log may lack unmaps that it had acknowledged, and whose tombstones are gone
    // elsewhere. 0 makes the primary have this replica begin with an empty table.
    accepted: facts.damaged ? 0 : role.acceptedBefore,
    commitOp: facts.commitOp,
    baseOp: facts.baseOp,
  };
  send(replica, from, "hello", role.validatedOp, [encodeJson(hello)]);
  acceptWhenReady(replica, role);
  if (role.startDurable) acknowledge(replica, role);
}

/** The primary has committed entries that we lack: new entries go into an overlay from here on. */
export function onOverlay(replica: Replica, role: Backup, commitOp: number, body: Buffer): void {
  const payload = decodeOverlay(body);
  if (payload === null || !role.greeted || role.accepting || role.validatedOp >= commitOp) return;
  if (payload.fresh) startAfresh(replica);
  else {
    commitTo(replica, role.validatedOp);
    cutLog(replica, role.validatedOp);
    setOverlayAside(replica);
  }
  const { facts } = replica;
  replica.pending.clear();
  facts.promised = replica.view!.view;
  facts.commitOp = commitOp;
  facts.lastOp = commitOp;
  facts.overlayFrom = commitOp + 1;
  facts.windows = payload.windows;
  replica.newWindows = payload.windows;
  facts.starts = payload.starts;
  // A member had acknowledged these entries, and counts as complete until the control plane knows.
  if (replica.view!.members.includes(replica.self)) facts.damaged = true;
  role.validatedOp = commitOp;
  journalFacts(replica, 0, () => {});
  acceptWhenReady(replica, role);
}

/** Keeps the present overlay, because a recovery may need it, and begins a new one beside it. */
function setOverlayAside(replica: Replica): void {
  const { facts } = replica;
  const overlays = overlaysOf(facts);
  if (overlays.length === facts.overlays.length) return;
  if (overlays.length > overlaysMax) {
    overlays.shift();
    facts.damaged = true;
  }
  facts.overlays = overlays;
  facts.incarnationLast += 1;
  facts.overlayIncarnation = facts.incarnationLast;
}

/** Begins with empty tables. The sweep removes the records of the old ones. */
export function startAfresh(replica: Replica): void {
  const { promised, incarnationLast, number } = replica.facts;
  cutLog(replica, 0);
  replica.facts = { ...emptyMetadata(incarnationLast + 1), promised, number };
  replica.newWindows = replica.facts.windows;
  replica.acceptedDurable = 0;
  replica.pending.clear();
  replica.mapped.clear();
}

/** Logs that everything the view began with is here. After that it may acknowledge. */
function acceptWhenReady(replica: Replica, role: Backup): void {
  const { facts } = replica;
  const lacking = role.validatedOp < role.startLastOp || role.validatedOp < facts.commitOp;
  if (role.accepting || lacking) return;
  role.accepting = true;
  const { view } = replica.view!;
  facts.accepted = view;
  facts.promised = view;
  // A member stays damaged until the control plane has made it a candidate: it counts as complete.
  if (replica.view!.candidates.includes(replica.self)) {
    facts.damaged = false;
    delete facts.lostToOp;
  }
  for (const entry of replica.pending.values()) entry.view = view;
  const acceptedTo = role.validatedOp;
  journalFacts(replica, acceptedTo, () => {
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
  assert(entry.op === replica.facts.lastOp + 1, "a log that its primary does not know");
  entry.view = view.view;
  replica.pending.set(entry.op, entry);
  replica.facts.lastOp = entry.op;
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
 * Applies what has committed a moment later, when the new entry is on its way to the disk: a writer
 * waits for that flush, and nobody waits for the table.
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
  // Before the view is accepted, an `overlay` message may still replace what is here.
  if (role.accepting) commitTo(replica, Math.min(commitOp, role.validatedOp));
}

function requestResend(replica: Replica, role: Backup, op: number): void {
  const nowMs = replica.effects.nowMs();
  if (nowMs - role.lastNeedMs < needAfterMs) return;
  role.lastNeedMs = nowMs;
  send(replica, replica.view!.primary, "need", op);
}

/**
 * Sends one acknowledgement for everything that a flush made durable. It leaves at once when
 * nothing else is in flight. Otherwise it waits for the end of this tick, so that the primary
 * commits more at a time.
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
  // An `overlay` message that replaces the base may still be on its way. The records come again.
  if (!role.accepting) return;
  receiveRecords(replica, role.incoming, part, body);
  wakeBackup(replica, role);
}

/** Asks for the start of the view, or merges the overlay into a base that has become whole. */
export function wakeBackup(replica: Replica, role: Backup): void {
  const { facts, effects, shard } = replica;
  if (!role.greeted) {
    requestResend(replica, role, 0);
    effects.wakeAfter(shard, askAfterMs);
    return;
  }
  if (!role.incoming.end || facts.overlayFrom === 0 || !role.startDurable) {
    if (role.incoming.end && facts.overlayFrom !== 0) effects.wakeAfter(shard, 10);
    return;
  }
  if (!mergeOverlay(replica, facts.overlayIncarnation)) {
    effects.wakeAfter(shard, 0);
    return;
  }
  completeAt(facts, facts.commitOp);
  effects.checkpoint(() => {
    if (replica.role === role) role.completeDurable = true;
  });
}
