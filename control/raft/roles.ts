import { assert } from "../../brick/assert.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { persistHardState } from "./outbox.ts";
import { type Raft, resetElectionTimer } from "./raft-state.ts";

/** Becomes a follower in this or a later term. `leader` is 0 if no leader is known. */
export function becomeFollower(raft: Raft, term: number, leader: BrickNumber): void {
  assert(term >= raft.term, "terms do not go down");
  if (raft.role.name === "leader") {
    for (const { id } of raft.role.reads) {
      raft.effects.push({ type: "readRejected", id, fault: { code: "not_leader", leader } });
    }
    resetElectionTimer(raft);
  }
  raft.role = { name: "follower" };
  if (term > raft.term) enterTerm(raft, term, 0);
  raft.leader = leader;
}

/** The term and the vote change together, so that one flush persists both. */
export function enterTerm(raft: Raft, term: number, votedFor: BrickNumber): void {
  assert(term > raft.term);
  raft.term = term;
  raft.votedFor = votedFor;
  raft.leader = 0;
  raft.agreedIndex = 0;
  raft.incoming = null;
  persistHardState(raft.outbox);
}

/** Called for every message that only the leader of this term sends. */
export function followLeader(raft: Raft, leader: BrickNumber): void {
  // Election safety (figure 3): a term has one leader.
  assert(raft.role.name !== "leader", "two leaders in one term");
  assert(raft.leader === 0 || raft.leader === leader, "two leaders in one term");
  if (raft.role.name !== "follower") becomeFollower(raft, raft.term, leader);
  raft.leader = leader;
  raft.leaderHeardMs = raft.nowMs;
  resetElectionTimer(raft);
}

/**
 * Leader stickiness (thesis, section 4.2.3): a server with a live leader does not help to replace
 * it. This cannot block elections forever: a leader without a majority steps down (check-quorum).
 */
export function isSticky(raft: Raft): boolean {
  if (raft.role.name === "leader") return true;
  const silentMs = raft.nowMs - raft.leaderHeardMs;
  return raft.leader !== 0 && silentMs < raft.timing.electionTimeoutMsMin;
}
