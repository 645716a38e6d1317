import { assert } from "../../brick/assert.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { raftLimits } from "./raft-limits.ts";
import type { Entry, HardState, RaftEffect, RaftMessage, Snapshot } from "./raft-types.ts";

/**
 * Collects a server's outgoing messages and its writes to the store. A message that promises
 * something (a vote, stored entries) is held until that is durable. The table `promiseOf` defines
 * what each message promises.
 */
export interface Outbox {
  /** The number of the newest write issued to the store. Such numbers are called tickets. */
  issuedTicket: number;
  durableTicket: number;
  /** The number of the store write that holds the latest change of term or vote. */
  hardStateTicket: number;
  /** For each store write in flight, the last log index that it makes durable. */
  logTickets: { readonly ticket: number; lastIndex: number }[];
  /** The log is durable up to this index. */
  durableIndex: number;
  held: { readonly ticket: number; readonly to: BrickNumber; readonly message: RaftMessage }[];
  /** Messages produced by the current step. */
  messages: { readonly to: BrickNumber; readonly message: RaftMessage }[];
  dirty: Dirty;
}

interface Dirty {
  hardState: boolean;
  snapshot: Snapshot | null;
  resetsLog: boolean;
  cutAfterIndex: number | null;
  repairs: Entry[];
  entries: Entry[];
}

/**
 * What must be durable before a message is sent (Raft figure 2: "updated on stable storage before
 * responding to RPCs").
 */
const promiseOf = {
  // A vote request implies the candidate's vote for itself.
  vote: "hardState",
  voteReply: "hardState",
  // These replies acknowledge entries, so all writes issued so far must be durable.
  appendReply: "everything",
  snapshotReply: "everything",
  heartbeatReply: "hardState",
  preVote: "nothing",
  preVoteReply: "nothing",
  // The leader sends entries while it flushes them, because its own copy counts towards a commit
  // only once it is durable (advanceCommit in raft.ts). Its term was durable before it was elected.
  append: "nothing",
  heartbeat: "nothing",
  snapshotChunk: "nothing",
  timeoutNow: "nothing",
  repairRequest: "nothing",
  repairReply: "nothing",
} as const satisfies Record<RaftMessage["type"], "nothing" | "hardState" | "everything">;

export function openOutbox(durableIndex: number): Outbox {
  return {
    issuedTicket: 0,
    durableTicket: 0,
    hardStateTicket: 0,
    logTickets: [],
    durableIndex,
    held: [],
    messages: [],
    dirty: clean(),
  };
}

function clean(): Dirty {
  return {
    hardState: false,
    snapshot: null,
    resetsLog: false,
    cutAfterIndex: null,
    repairs: [],
    entries: [],
  };
}

export function send(outbox: Outbox, to: BrickNumber, message: RaftMessage): void {
  outbox.messages.push({ to, message });
}

export function persistHardState(outbox: Outbox): void {
  outbox.dirty.hardState = true;
}

export function persistEntry(outbox: Outbox, entry: Entry): void {
  outbox.dirty.entries.push(entry);
}

export function persistRepair(outbox: Outbox, entry: Entry): void {
  outbox.dirty.repairs.push(entry);
}

export function persistSnapshot(outbox: Outbox, snapshot: Snapshot): void {
  outbox.dirty.snapshot = snapshot;
}

/** Truncates the log after `index`, including entries that have not reached the store yet. */
export function persistCut(outbox: Outbox, index: number): void {
  const { dirty } = outbox;
  dirty.entries = dirty.entries.filter((entry) => entry.index <= index);
  dirty.repairs = dirty.repairs.filter((entry) => entry.index <= index);
  dirty.cutAfterIndex = Math.min(dirty.cutAfterIndex ?? index, index);
  outbox.durableIndex = Math.min(outbox.durableIndex, index);
  for (const entry of outbox.logTickets) entry.lastIndex = Math.min(entry.lastIndex, index);
}

/** Discards the whole log, which restarts after the snapshot at `index`. */
export function persistReset(outbox: Outbox, index: number): void {
  outbox.dirty = {
    ...outbox.dirty,
    resetsLog: true,
    cutAfterIndex: null,
    repairs: [],
    entries: [],
  };
  outbox.durableIndex = Math.min(outbox.durableIndex, index);
  for (const entry of outbox.logTickets) entry.lastIndex = Math.min(entry.lastIndex, index);
}

export function isHardStateDurable(outbox: Outbox): boolean {
  return !outbox.dirty.hardState && outbox.durableTicket >= outbox.hardStateTicket;
}

/** Records that every write up to `ticket` is durable. */
export function takePersisted(outbox: Outbox, ticket: number): void {
  assert(ticket > outbox.durableTicket && ticket <= outbox.issuedTicket);
  outbox.durableTicket = ticket;
  while (outbox.logTickets.length > 0 && outbox.logTickets[0]!.ticket <= ticket) {
    outbox.durableIndex = outbox.logTickets.shift()!.lastIndex;
  }
}

/** Ends a step. Returns the store write, then the messages that no longer wait for a flush. */
export function flushOutbox(
  outbox: Outbox,
  present: { hardState: HardState; lastIndex: number; compactThroughIndex: number },
): RaftEffect[] {
  const effects: RaftEffect[] = [];
  const { dirty } = outbox;
  const changesLog =
    dirty.snapshot !== null ||
    dirty.cutAfterIndex !== null ||
    dirty.repairs.length > 0 ||
    dirty.entries.length > 0;
  if (dirty.hardState || changesLog) {
    const ticket = (outbox.issuedTicket += 1);
    if (dirty.hardState) outbox.hardStateTicket = ticket;
    if (changesLog) outbox.logTickets.push({ ticket, lastIndex: present.lastIndex });
    const { snapshot, resetsLog, cutAfterIndex, repairs, entries } = dirty;
    const hardState = dirty.hardState ? present.hardState : null;
    const { compactThroughIndex } = present;
    effects.push({
      type: "persist",
      ticket,
      hardState,
      snapshot,
      resetsLog,
      cutAfterIndex,
      repairs,
      entries,
      compactThroughIndex,
    });
    outbox.dirty = clean();
  }
  for (const { to, message } of outbox.messages) {
    outbox.held.push({ ticket: ticketFor(outbox, message), to, message });
  }
  outbox.messages = [];
  const isFree = (held: { ticket: number }) => held.ticket <= outbox.durableTicket;
  for (const { to, message } of outbox.held.filter(isFree)) {
    effects.push({ type: "send", to, message });
  }
  outbox.held = outbox.held.filter((held) => !isFree(held)).slice(-raftLimits.heldMessagesMax);
  return effects;
}

function ticketFor(outbox: Outbox, message: RaftMessage): number {
  switch (promiseOf[message.type]) {
    case "nothing":
      return 0;
    case "hardState":
      return outbox.hardStateTicket;
    case "everything":
      return outbox.issuedTicket;
  }
}
