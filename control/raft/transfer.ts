import type { BrickNumber } from "../../brick/sizes.ts";
import { isVoter } from "./configuration.ts";
import { startElection } from "./election.ts";
import { send } from "./outbox.ts";
import { configurationOf, type Leader, mayCampaign, type Raft } from "./raft-state.ts";
import { becomeFollower } from "./roles.ts";

/** A server that has resigned starts no election for so many of the longest election timeouts. */
const abstainTimeouts = 4;
/** If it leads again within so many more, it stays: the others seem unable to do without it. */
const stayTimeouts = 20;

/** Transfers leadership: stops proposals, catches `to` up, and has it campaign (thesis §3.10). */
export function takeTransfer(raft: Raft, to: BrickNumber): void {
  const { role } = raft;
  if (role.name !== "leader" || to === raft.self) return;
  if (!isVoter(configurationOf(raft), to)) return;
  role.transfer = { to, untilMs: raft.nowMs + raft.timing.electionTimeoutMsMax };
  continueTransfer(raft, role);
}

/** Called on each reply of the target, and at each heartbeat in case `timeoutNow` was lost. */
export function continueTransfer(raft: Raft, leader: Leader): void {
  if (leader.transfer === null) return;
  const { to, untilMs } = leader.transfer;
  if (raft.nowMs >= untilMs || !isVoter(configurationOf(raft), to)) {
    leader.transfer = null;
    return;
  }
  if (leader.peers.get(to)?.matchIndex !== raft.log.lastIndex) return;
  send(raft.outbox, to, { type: "timeoutNow", term: raft.term });
}

export function receiveTimeoutNow(raft: Raft): void {
  if (raft.role.name !== "leader" && mayCampaign(raft)) startElection(raft, true);
}

/**
 * Steps down, so that the others elect a leader as if this one had died. Unlike a transfer, that
 * needs no message from this server. It abstains for a while, since its long log would win again.
 */
export function takeResign(raft: Raft): void {
  const { role, nowMs, abstainsUntilMs } = raft;
  const timeoutMs = raft.timing.electionTimeoutMsMax;
  if (role.name !== "leader" || nowMs < abstainsUntilMs + stayTimeouts * timeoutMs) return;
  raft.abstainsUntilMs = nowMs + abstainTimeouts * timeoutMs;
  becomeFollower(raft, raft.term, 0);
}
