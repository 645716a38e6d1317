import type { BrickNumber } from "../../brick/sizes.ts";
import { members } from "./configuration.ts";
import { persistHardState, send } from "./outbox.ts";
import { configurationOf, type Raft } from "./raft-state.ts";
import type { RepairReply, RepairRequest } from "./raft-types.ts";
import { fillHole } from "./replication.ts";

/**
 * Repairs entries that were damaged on disk. Index and term identify an entry (figure 3, "Log
 * Matching"), so any peer may send its content, leader or not. If the term is lost too, only a
 * leader can supply the entry.
 */
export function requestRepairs(raft: Raft, from: readonly BrickNumber[]): void {
  raft.repairAtMs = raft.nowMs + raft.timing.retryMs;
  const { holes } = raft.log;
  if (holes.length === 0) return;
  const fromIndex = holes[0]!;
  let toIndex = fromIndex;
  for (const hole of holes) if (hole === toIndex + 1) toIndex = hole;
  for (const brick of from) {
    if (brick === raft.self) continue;
    send(raft.outbox, brick, { type: "repairRequest", term: raft.term, fromIndex, toIndex });
  }
}

/**
 * The members to ask for copies of damaged entries. The list may be incomplete if a configuration
 * entry is damaged, so receive() in raft.ts also asks any brick that sends a message.
 */
export function knownMembers(raft: Raft): BrickNumber[] {
  return members(configurationOf(raft));
}

export function receiveRepairRequest(raft: Raft, from: BrickNumber, message: RepairRequest): void {
  const entries = raft.log.slice(message.fromIndex, {
    toIndex: Math.min(message.toIndex, raft.log.lastIndex),
    bytesMax: raft.limits.appendBytesMax,
    countMax: raft.limits.appendEntriesMax,
  });
  if (entries.length === 0) return;
  send(raft.outbox, from, { type: "repairReply", term: raft.term, entries });
}

export function receiveRepairReply(raft: Raft, from: BrickNumber, message: RepairReply): void {
  let filled = 0;
  for (const entry of message.entries) {
    if (!raft.log.isHole(entry.index) || raft.log.termAt(entry.index) !== entry.term) continue;
    fillHole(raft, entry);
    filled += 1;
  }
  if (filled > 0) requestRepairs(raft, [from]);
}

/**
 * Lets a server that lost log entries vote again, once it has all that it may have helped to
 * commit. That holds if its durable log matches the leader's through the last entry that it ever
 * acknowledged. It also holds if the log matches a later leader's through an entry committed in
 * that leader's term, because a leader has all earlier committed entries (figure 3, "Leader
 * Completeness").
 */
export function endHealing(raft: Raft): void {
  const { healing } = raft;
  if (healing === null || raft.leader === 0) return;
  const durableIndex = Math.min(raft.agreedIndex, raft.outbox.durableIndex);
  const gotAll = durableIndex >= healing.throughIndex;
  const laterLeader =
    raft.term > healing.term &&
    durableIndex >= raft.commitIndex &&
    raft.log.termAt(raft.commitIndex) === raft.term;
  if (!gotAll && !laterLeader) return;
  raft.healing = null;
  persistHardState(raft.outbox);
}
