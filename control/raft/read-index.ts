import type { BrickNumber } from "../../brick/sizes.ts";
import { quorumValue } from "./configuration.ts";
import { send } from "./outbox.ts";
import { configurationOf, type Leader, type Raft } from "./raft-state.ts";

/**
 * Linearizable reads (thesis, section 6.4): a read is confirmed by a heartbeat round that starts
 * after the read was requested. Reads that arrive during a round share the next one.
 */
export function takeRead(raft: Raft, id: number): void {
  const { role } = raft;
  if (role.name !== "leader") {
    const fault = { code: "not_leader", leader: raft.leader } as const;
    raft.effects.push({ type: "readRejected", id, fault });
    return;
  }
  if (role.reads.length >= raft.limits.readsMax) {
    raft.effects.push({ type: "readRejected", id, fault: { code: "busy" } });
    return;
  }
  role.reads.push({ id, round: role.round + 1 });
  // If a round is in flight, `confirmReads` starts the next one when that is confirmed.
  if (role.confirmedRound === role.round) beginRound(raft, role);
}

/**
 * Only voters can confirm a round, so learners are left out. Every brick's keepalive starts a
 * round, so including learners would make the traffic quadratic in the number of bricks.
 */
export function beginRound(raft: Raft, leader: Leader): void {
  leader.round += 1;
  leader.roundAtMs = raft.nowMs;
  sendHeartbeats(raft, leader, configurationOf(raft).voters);
}

export function sendHeartbeats(raft: Raft, leader: Leader, to: readonly BrickNumber[]): void {
  for (const brick of to) {
    const peer = leader.peers.get(brick);
    if (peer === undefined) continue;
    send(raft.outbox, brick, {
      type: "heartbeat",
      term: raft.term,
      round: leader.round,
      commitIndex: Math.min(raft.commitIndex, peer.matchIndex),
    });
  }
}

/** Called at the end of every step of a leader, after its commit index has advanced. */
export function confirmReads(raft: Raft, leader: Leader): void {
  for (;;) {
    leader.confirmedRound = quorumValue(configurationOf(raft), (voter) =>
      voter === raft.self ? leader.round : (leader.peers.get(voter)?.ackedRound ?? 0),
    );
    // A leader knows the commit index only after it has committed an entry of its own term.
    if (raft.commitIndex < leader.firstIndex) return;
    while (leader.reads.length > 0 && leader.reads[0]!.round <= leader.confirmedRound) {
      const { id } = leader.reads.shift()!;
      raft.effects.push({ type: "readConfirmed", id, index: raft.commitIndex });
    }
    const waiting = leader.reads.length > 0 && leader.reads[0]!.round > leader.round;
    if (!waiting || leader.confirmedRound < leader.round) return;
    beginRound(raft, leader);
  }
}
