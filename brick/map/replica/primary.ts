import { assert } from "../../assert.ts";
import { tombstonesSince } from "../../cluster/cluster-state.ts";
import { currentFallback } from "../../cluster/records/fallback.ts";
import { NumberMap } from "../../memory/number-map.ts";
import { stage } from "../../metrics/stage-times.ts";
import type { BrickNumber } from "../../sizes.ts";
import { type Entry, encodeEntryHead } from "../messages/entry.ts";
import { recordBytesIn } from "../messages/entry-tail.ts";
import { type EntryDraft, nextEntry } from "./entry-draft.ts";
import { commitLimits } from "./fallback.ts";
import { newHints } from "./new-hints.ts";
import { isOwnChange } from "./pending-changes.ts";
import {
  abandonQueuedRecords,
  commitTo,
  isComplete,
  journalEntry,
  journalMetadata,
  otherReplicas,
  rememberStart,
  send,
} from "./replica.ts";
import { decodeHello, encodeJson } from "./replica-messages.ts";
import type { PeerReplica, Primary, Replica } from "./replica-state.ts";
import { beginTransfer, sendNextPart } from "./transfer.ts";
import { entriesLateMax, imageOf } from "./windows.ts";

/**
 * The primary: the replica that leads a shard. A change becomes durable in these steps:
 *
 * 1. `propose` assigns the next op, sends the entry to the view's other bricks (`prepare`) and,
 *    in parallel, appends it to this brick's log.
 * 2. Each backup replica appends it to its own log and sends `ack` once it is flushed.
 * 3. When it is durable on every brick of the view, this one included, `advanceCommit` applies it
 *    to the map table and answers the gateway.
 * 4. Backup replicas learn of the commit from the next `prepare`, or from a `commit` message.
 *
 * Members hold the whole shard, candidates only what was logged since they joined. A commit waits
 * for both. A new view removes a brick that stops responding.
 */

/** The limits on a shard's in-flight entries. Beyond them, requests are answered `not_now`. */
export const pipelineOpsMax = 1024;
const pipelineBytesMax = 16 * 1024 * 1024;
assert(pipelineOpsMax <= entriesLateMax);
/**
 * A view that inherits more uncommitted entries than this does not correct their chunk locations,
 * or corrections would pile up across views that commit nothing. GC corrects them later.
 */
const pendingHintedMax = 4 * pipelineOpsMax;
/** Unanswered messages are resent after this time. */
const resendAfterMs = 100;
/** Commits are normally announced with the next entry. After this long, they are sent alone. */
const commitNewsAfterMs = 20;
/** How long a torn log gives way to a longer one. The planner may never let that replica lead. */
const yieldMsMax = 5000;

/**
 * Starts leading the current view. Entries left pending by older views may have committed on an
 * unreachable replica, so they are kept and committed on the bricks of this view.
 */
export function becomePrimary(replica: Replica): void {
  abandonQueuedRecords(replica);
  const { metadata, effects } = replica;
  const view = replica.view!;
  const mayLead = isComplete(replica) && !metadata.damaged && metadata.promised <= view.view;
  if (!mayLead || view.primaryBoot !== effects.boot()) {
    replica.role = { is: "idle" };
    return;
  }
  const before = metadata.accepted === view.view - 1 ? replica.role : null;
  const role: Primary = {
    is: "primary",
    sinceView: before?.is === "primary" ? before.sinceView : view.view,
    peers: new Map(),
    startOp: metadata.lastOp,
    isTorn: replica.torn?.afterOp === metadata.lastOp && effects.nowMs() < replica.torn.untilMs,
    hintedOp: 0,
    effectiveOp: 0,
    isNoting: false,
    durableOp: 0,
    startDurable: false,
    pendingBytes: 0,
    waitingCount: 0,
    fencing: new Map(),
    preserving: new Map(),
    ownChanges: 0,
    retireFromCount: 0,
    retiringCount: 0,
    bySequence: new Map(),
    waiting: new NumberMap(),
    transferNext: 1,
    released: false,
  };
  replica.role = role;
  metadata.promised = view.view;
  metadata.accepted = view.view;
  rememberStart(metadata, view.view, metadata.lastOp);
  for (let op = metadata.commitOp + 1; op <= metadata.lastOp; op += 1) {
    const entry = replica.pending.get(op);
    assert(entry !== undefined, "a pending entry is missing");
    if (entry.view < view.view) effects.counters.settleBytes += entry.inline?.length ?? 0;
    entry.view = view.view;
    trackEntry(role, entry);
  }
  for (const brick of otherReplicas(replica)) {
    role.peers.set(brick, newPeer(brick, metadata.commitOp));
  }
  const startOp = metadata.lastOp;
  journalMetadata(replica, startOp, () => {
    if (replica.role !== role) return;
    role.startDurable = true;
    role.durableOp = Math.max(role.durableOp, startOp);
    advanceCommit(replica, role);
  });
  for (const peer of role.peers.values()) sendStart(replica, peer);
  effects.wakeAfter(replica.shard, resendAfterMs);
  const mayHint = replica.pending.size <= pendingHintedMax && !effects.isLogShort();
  for (const fence of view.hasFallenBack ? effects.lostFences(replica) : []) {
    propose(replica, role, { kind: "fence", ...fence }, () => {});
  }
  for (const hint of mayHint ? newHints(replica) : []) {
    role.hintedOp = metadata.lastOp + 1;
    propose(replica, role, hint, () => {});
  }
}

function newPeer(brick: BrickNumber, commitOp: number): PeerReplica {
  return {
    brick,
    state: "greeting",
    boot: 0,
    nextOp: commitOp + 1,
    ackedOp: 0,
    acked: false,
    sentCommitOp: 0,
    sentCommitMs: 0,
    lastHeardMs: 0,
    transfer: null,
  };
}

function trackEntry(role: Primary, entry: Entry): void {
  const { branch, op, preserved } = entry;
  role.pendingBytes += bytesOf(entry);
  if (isOwnChange(entry)) role.ownChanges += 1;
  if (entry.kind === "fence") {
    const { epoch = 0, generation = 0 } = role.fencing.get(branch) ?? {};
    const newest = { epoch: Math.max(entry.epoch, epoch), last: entry };
    role.fencing.set(branch, { ...newest, generation: Math.max(entry.generation, generation) });
  }
  if (preserved.length > 0) {
    let grains = role.preserving.get(branch);
    if (grains === undefined) role.preserving.set(branch, (grains = new NumberMap()));
    for (const { grain } of preserved) grains.set(grain, op);
  }
  if (entry.sequence === 0) return;
  let sequences = role.bySequence.get(entry.branch);
  if (sequences === undefined) role.bySequence.set(entry.branch, (sequences = new NumberMap()));
  sequences.set(entry.sequence, entry);
}

/** Removes a committed entry from the primary's in-flight bookkeeping. */
function untrackEntry(role: Primary, entry: Entry): void {
  const { branch, op, preserved } = entry;
  role.pendingBytes -= bytesOf(entry);
  if (isOwnChange(entry)) role.ownChanges -= 1;
  // Once committed, a fence is found in the dedup window and a saved record in the table.
  if (role.fencing.get(branch)?.last === entry) role.fencing.delete(branch);
  if (preserved.length > 0) {
    const grains = role.preserving.get(branch)!;
    for (const { grain } of preserved) if (grains.get(grain) === op) grains.delete(grain);
    if (grains.size === 0) role.preserving.delete(branch);
  }
  const sequences = role.bySequence.get(branch);
  if (sequences?.get(entry.sequence) === entry) sequences.delete(entry.sequence);
  if (entry.kind === "retire") role.bySequence.delete(branch);
}

function bytesOf(entry: Entry): number {
  return entry.inlineBytes + recordBytesIn(entry);
}

/** The in-flight entry for a gateway's request, if there is one. */
export function findInFlight(
  role: Primary,
  { branch, epoch, sequence }: { branch: number; epoch: number; sequence: number },
): Entry | undefined {
  const entry = role.bySequence.get(branch)?.get(sequence);
  return entry?.epoch === epoch ? entry : undefined;
}

/** Whether the limits on in-flight entries and bytes allow one more entry. */
export function hasPipelineSlot(replica: Replica, role: Primary): boolean {
  const { metadata } = replica;
  return (
    metadata.lastOp - metadata.commitOp < pipelineOpsMax && role.pendingBytes < pipelineBytesMax
  );
}

/** Appends the draft to the log on all replicas, and calls `committed` when it commits. */
export function propose(
  replica: Replica,
  role: Primary,
  draft: EntryDraft,
  committed: (entry: Entry) => void,
): Entry {
  const { metadata } = replica;
  assert(replica.role === role && !role.released);
  const entry = nextEntry(replica, draft);
  metadata.lastOp = entry.op;
  replica.pending.set(entry.op, entry);
  trackEntry(role, entry);
  awaitCommit(role, entry, committed);
  const stages = replica.effects.stages();
  const sinceMs = stages.since(stage.writeCommit);
  if (sinceMs > 0) awaitCommit(role, entry, () => stages.took(stage.writeCommit, sinceMs));
  for (const peer of role.peers.values()) sendEntries(replica, role, peer);
  if (role.peers.size > 0) replica.effects.wakeAfter(replica.shard, resendAfterMs);
  journalEntry(replica, entry, metadata.commitOp, () => {
    if (replica.role !== role) return;
    role.durableOp = entry.op;
    advanceCommit(replica, role);
  });
  return entry;
}

export function awaitCommit(role: Primary, entry: Entry, done: (entry: Entry) => void): void {
  const waiting = role.waiting.get(entry.op);
  if (waiting === undefined) role.waiting.set(entry.op, [done]);
  else waiting.push(done);
}

/** Sends the peer the entries that it has not been sent yet. */
function sendEntries(replica: Replica, role: Primary, peer: PeerReplica): void {
  if (peer.state !== "streaming") return;
  const { metadata } = replica;
  while (peer.nextOp <= metadata.lastOp) {
    const entry = replica.pending.get(peer.nextOp);
    if (entry === undefined) {
      assert(peer.nextOp <= metadata.commitOp, "an entry to send is missing");
      peer.nextOp = metadata.commitOp + 1;
      continue;
    }
    const head = encodeEntryHead(entry, metadata.commitOp, entry.inline !== null);
    const parts = entry.inline === null ? [head] : [head, entry.inline];
    send(replica, peer.brick, "prepare", metadata.commitOp, parts);
    peer.nextOp += 1;
    noteCommitSent(replica, peer);
  }
  assert(replica.role === role);
}

function noteCommitSent({ metadata, effects }: Replica, peer: PeerReplica): void {
  peer.sentCommitOp = metadata.commitOp;
  peer.sentCommitMs = effects.nowMs();
}

/** Commits the entries that are durable on every brick of the view, and answers the requests. */
function advanceCommit(replica: Replica, role: Primary): void {
  if (!role.startDurable) return;
  let op = role.durableOp;
  for (const peer of role.peers.values()) op = Math.min(op, peer.acked ? peer.ackedOp : 0);
  if (op < role.hintedOp) return;
  const fallback = currentFallback(replica.view!);
  const limits = fallback && commitLimits(replica, role, fallback, op);
  const commitOp = limits?.commitOp ?? op;
  if (commitOp > replica.metadata.commitOp) {
    commitTo(replica, commitOp, (entry) => {
      untrackEntry(role, entry);
      answerWaiting(role, entry);
    });
    if (role.peers.size > 0) replica.effects.wakeAfter(replica.shard, commitNewsAfterMs);
  }
  if (limits !== undefined) applyFences(replica, role, limits.fencesToOp);
}

function answerWaiting(role: Primary, entry: Entry): void {
  const waiting = role.waiting.get(entry.op);
  if (waiting === undefined) return;
  role.waiting.delete(entry.op);
  for (const done of waiting) done(entry);
}

/** Lets the pending fences up to `toOp` take effect. Their commit changes nothing more. */
function applyFences({ metadata, pending }: Replica, role: Primary, toOp: number): void {
  for (let op = Math.max(role.effectiveOp, metadata.commitOp) + 1; op <= toOp; op += 1) {
    const entry = pending.get(op)!;
    role.effectiveOp = op;
    if (entry.kind !== "fence") continue;
    metadata.windows.fence(entry.branch, entry.epoch, entry.generation);
    if (role.fencing.get(entry.branch)?.last === entry) role.fencing.delete(entry.branch);
    answerWaiting(role, entry);
  }
}

/** The bricks that have yet to log the next entry to commit. Empty unless this replica leads. */
export function lateReplicas({
  role,
  metadata: { commitOp, lastOp },
  self,
}: Replica): BrickNumber[] {
  if (role.is !== "primary" || commitOp === lastOp) return [];
  const peers = [...role.peers.values()].filter(({ ackedOp }) => ackedOp <= commitOp);
  return [...(role.durableOp <= commitOp ? [self] : []), ...peers.map(({ brick }) => brick)];
}

function sendStart(replica: Replica, peer: PeerReplica): void {
  const { metadata } = replica;
  const role = replica.role as Primary;
  peer.lastHeardMs = replica.effects.nowMs();
  const start = { lastOp: role.startOp, starts: metadata.starts };
  const payload = encodeJson(role.isTorn ? { ...start, isTorn: true } : start);
  send(replica, peer.brick, "start", metadata.commitOp, [payload]);
}

/** Handles a peer's report of its log, which matches ours up to `matchOp`. */
export function onHello(
  replica: Replica,
  role: Primary,
  from: BrickNumber,
  matchOp: number,
  body: Buffer,
): void {
  const peer = role.peers.get(from);
  const hello = decodeHello(body);
  if (peer === undefined || hello === null) return;
  const { metadata } = replica;
  if (peer.state !== "greeting") {
    if (hello.boot > peer.boot) greetAgain(replica, peer);
    return;
  }
  peer.boot = hello.boot;
  if (hello.isLonger && replica.torn !== null) {
    replica.torn.untilMs = Math.min(replica.torn.untilMs, replica.effects.nowMs() + yieldMsMax);
    role.released = true;
    return;
  }
  // The peer knows of a commit that we lack, so this replica is not complete after all.
  if (hello.commitOp > Math.min(matchOp, metadata.lastOp)) {
    metadata.damaged = true;
    return;
  }
  peer.state = "streaming";
  peer.lastHeardMs = replica.effects.nowMs();
  if (matchOp >= metadata.commitOp) {
    peer.nextOp = matchOp + 1;
    // The peer's log reaches our commit point, but its base table is still incomplete.
    if (hello.baseOp < hello.commitOp) peer.transfer = beginTransfer(role, hello.baseOp);
  } else {
    // A replica that was down for longer than tombstones were kept would miss unmaps, so it
    // rebuilds from an empty table. No recovery needs its old content.
    const fresh = hello.accepted < tombstonesSince(replica.view!, from);
    const overlaid = hello.baseOp < hello.commitOp;
    peer.nextOp = metadata.commitOp + 1;
    peer.transfer = beginTransfer(role, fresh ? 0 : overlaid ? hello.baseOp : matchOp);
    const payload = encodeJson({
      fresh,
      windows: imageOf(metadata.windows),
      starts: metadata.starts,
    });
    send(replica, from, "overlay", metadata.commitOp, [payload]);
  }
  sendEntries(replica, role, peer);
}

export function onAck(replica: Replica, role: Primary, from: BrickNumber, op: number): void {
  const peer = role.peers.get(from);
  if (peer === undefined || peer.state !== "streaming" || op > replica.metadata.lastOp) return;
  peer.lastHeardMs = replica.effects.nowMs();
  const isFirst = !peer.acked;
  if (!isFirst && op <= peer.ackedOp) return;
  peer.acked = true;
  peer.ackedOp = op;
  advanceCommit(replica, role);
  if (isFirst) sendNextPart(replica, peer);
}

export function onNeed(replica: Replica, role: Primary, from: BrickNumber, op: number): void {
  const peer = role.peers.get(from);
  if (peer === undefined || peer.state !== "streaming" || op > peer.nextOp) return;
  if (op <= replica.metadata.commitOp) {
    // The peer restarted during this view, or lacks entries that we no longer hold.
    greetAgain(replica, peer);
    return;
  }
  peer.nextOp = Math.max(op, peer.ackedOp + 1);
  sendEntries(replica, role, peer);
}

function greetAgain(replica: Replica, peer: PeerReplica): void {
  Object.assign(peer, newPeer(peer.brick, replica.metadata.commitOp));
  sendStart(replica, peer);
  // The message may be lost, and nothing else may wake this shard to send it again.
  replica.effects.wakeAfter(replica.shard, resendAfterMs);
}

/** Resends unanswered messages and sends the commit point to the backup replicas. */
export function wakePrimary(replica: Replica, role: Primary): void {
  const { metadata, effects } = replica;
  const nowMs = effects.nowMs();
  if (replica.view!.fallback !== undefined) advanceCommit(replica, role);
  let again = false;
  for (const peer of role.peers.values()) {
    const late = nowMs - peer.lastHeardMs >= resendAfterMs;
    if (peer.state === "greeting") {
      if (late) sendStart(replica, peer);
      again = true;
      continue;
    }
    const behind = !peer.acked || peer.ackedOp < metadata.lastOp;
    if (behind && late) {
      // Repeat the handshake: a peer that missed the `overlay` message never acknowledges.
      if (!peer.acked) greetAgain(replica, peer);
      else {
        // Late is rarely lost, so repeat only the last entry. A peer that lacks more sends `need`.
        peer.nextOp = metadata.lastOp;
        peer.lastHeardMs = nowMs;
        sendEntries(replica, role, peer);
      }
    }
    const isNews = peer.sentCommitOp < metadata.commitOp;
    if (isNews && nowMs - peer.sentCommitMs < commitNewsAfterMs) {
      // Under load the next entry carries the commit point, so wait before sending it alone.
      effects.wakeAfter(replica.shard, commitNewsAfterMs);
    } else if (isNews) {
      send(replica, peer.brick, "commit", metadata.commitOp);
      noteCommitSent(replica, peer);
    }
    sendNextPart(replica, peer);
    if (behind || (peer.transfer !== null && replica.view!.transfer)) again = true;
  }
  if (again) effects.wakeAfter(replica.shard, resendAfterMs);
}
