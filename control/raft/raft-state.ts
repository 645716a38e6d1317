import { assert } from "../../brick/assert.ts";
import type { Prng } from "../../brick/platform/prng.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { decodeConfiguration, emptyConfiguration, isVoter } from "./configuration.ts";
import { type Outbox, openOutbox } from "./outbox.ts";
import { type RaftLimits, type RaftTiming, raftLimits } from "./raft-limits.ts";
import { RaftLog } from "./raft-log.ts";
import type {
  Configuration,
  Entry,
  Healing,
  Hole,
  Loaded,
  RaftEffect,
  Snapshot,
} from "./raft-types.ts";

/** The state of one Raft server. Plain data, changed only during step() of raft.ts. */
export interface Raft {
  readonly self: BrickNumber;
  readonly timing: RaftTiming;
  readonly limits: RaftLimits;
  readonly prng: Prng;
  /** The time of the current step. */
  nowMs: number;
  /** When the driver must deliver a `wake` event; Infinity if nothing is due. */
  wakeAtMs: number;

  term: number;
  votedFor: BrickNumber;
  role: Role;
  /** The leader of the current term; 0 while unknown. */
  leader: BrickNumber;
  readonly log: RaftLog;
  snapshot: Snapshot | null;
  commitIndex: number;
  /** Invariant: appliedIndex <= commitIndex. */
  appliedIndex: number;
  /** Configurations by log index. The last one is in effect (thesis, section 4.1). */
  configurations: { index: number; configuration: Configuration }[];

  healing: Healing | null;
  /** This log matches the current leader's up to this index; 0 in a new term. */
  agreedIndex: number;

  electionDeadlineMs: number;
  /** When the last message from the current leader arrived. */
  leaderHeardMs: number;
  /** After it has resigned, this server's election timeout begins no sooner than this. */
  abstainsUntilMs: number;
  repairAtMs: number;
  /** A snapshot that is being received in chunks. */
  incoming: IncomingSnapshot | null;

  readonly outbox: Outbox;
  /** Effects of the current step, other than messages and writes to the store. */
  effects: RaftEffect[];
  /** The role last reported by a roleChanged effect. */
  announcedRole: { leads: boolean; term: number; leader: BrickNumber };
}

/**
 *     follower --timeout--> preCandidate --majority would--> candidate --majority does--> leader
 *        ^________________________|______________________________|__________higher term______|
 *
 * A learner is a follower that is never asked to vote and never starts an election.
 */
export type Role =
  | { readonly name: "follower" }
  | { readonly name: "preCandidate"; readonly granted: Set<BrickNumber> }
  | { readonly name: "candidate"; readonly granted: Set<BrickNumber>; readonly transfer: boolean }
  | Leader;

export interface Leader {
  readonly name: "leader";
  readonly peers: Map<BrickNumber, Peer>;
  /** The first entry of this term. Reads and membership changes wait until it is committed. */
  readonly firstIndex: number;
  heartbeatAtMs: number;
  roundAtMs: number;
  /** The latest heartbeat round that was started. */
  round: number;
  /** The latest round that a majority answered. */
  confirmedRound: number;
  /** Pending reads, ordered by the heartbeat round that confirms them. */
  reads: { readonly id: number; readonly round: number }[];
  transfer: { readonly to: BrickNumber; readonly untilMs: number } | null;
  /** Payload bytes proposed and not yet committed. */
  uncommittedBytes: number;
}

/**
 * A follower as its leader sees it. Invariant: matchIndex < nextIndex.
 *
 *     probe --accepted--> replicate --refused, or silent--> probe
 *       |__entries gone__> snapshot --installed--> probe
 */
export interface Peer {
  readonly brick: BrickNumber;
  /** The follower's log is known to be durable up to this index. */
  matchIndex: number;
  nextIndex: number;
  progress:
    | { readonly state: "probe"; waiting: boolean }
    | { readonly state: "replicate"; readonly inflight: number[] }
    | { readonly state: "snapshot"; readonly snapshot: Snapshot; offsetBytes: number };
  /** When an unanswered append or snapshot chunk is resent. */
  retryAtMs: number;
  /** The commit index last sent to the follower. */
  sentCommitIndex: number;
  lastContactMs: number;
  ackedRound: number;
}

interface IncomingSnapshot {
  readonly index: number;
  readonly term: number;
  readonly sizeBytes: number;
  readonly checksum: number;
  readonly chunks: Buffer[];
  receivedBytes: number;
}

interface RaftOptions {
  readonly self: BrickNumber;
  readonly loaded: Loaded;
  readonly timing: RaftTiming;
  readonly limits?: Partial<RaftLimits>;
  readonly prng: Prng;
  readonly nowMs: number;
}

export function createRaft(options: RaftOptions): Raft {
  const { self, loaded, timing, prng, nowMs } = options;
  const { hardState, snapshot, entries } = loaded;
  const log = new RaftLog(snapshot?.index ?? 0, snapshot?.term ?? 0);
  const raft: Raft = {
    self,
    timing,
    limits: { ...raftLimits, ...options.limits },
    prng,
    nowMs,
    // Wake immediately: the first step computes the real deadline.
    wakeAtMs: nowMs,
    term: hardState?.term ?? 0,
    votedFor: hardState?.votedFor ?? 0,
    role: { name: "follower" },
    leader: 0,
    log,
    snapshot,
    commitIndex: log.baseIndex,
    appliedIndex: log.baseIndex,
    configurations: [
      { index: log.baseIndex, configuration: snapshot?.configuration ?? emptyConfiguration },
    ],
    healing: hardState?.healing ?? null,
    agreedIndex: 0,
    electionDeadlineMs: 0,
    leaderHeardMs: Number.NEGATIVE_INFINITY,
    abstainsUntilMs: Number.NEGATIVE_INFINITY,
    repairAtMs: nowMs,
    incoming: null,
    outbox: openOutbox(log.baseIndex + entries.length),
    effects: [],
    announcedRole: { leads: false, term: hardState?.term ?? 0, leader: 0 },
  };
  for (const entry of entries) appendToLog(raft, entry);
  assert(raft.log.lastTerm <= raft.term, "the term was made durable before its entries");
  resetElectionTimer(raft);
  const { voters } = configurationOf(raft);
  // The only voter has no other leader to wait for.
  if (voters.length === 1 && voters[0] === self) raft.electionDeadlineMs = nowMs;
  return raft;
}

/** Appends an entry to the log in memory. The caller persists it if necessary. */
export function appendToLog(raft: Raft, entry: Entry | Hole): void {
  raft.log.append(entry);
  if ("payload" in entry) noteConfiguration(raft, entry);
}

/** A configuration takes effect as soon as it is in the log, committed or not. */
export function noteConfiguration(raft: Raft, entry: Entry): void {
  if (entry.kind !== "configuration") return;
  const configuration = decodeConfiguration(entry.payload);
  assert(configuration !== null, "the store and the codec checked configurations");
  raft.configurations.push({ index: entry.index, configuration });
  raft.configurations.sort((a, b) => a.index - b.index);
}

export function configurationOf(raft: Raft): Configuration {
  return raft.configurations.at(-1)!.configuration;
}

/** The configuration that was in effect when `index` was the last entry. */
export function configurationAt(raft: Raft, index: number): Configuration {
  return raft.configurations.findLast((change) => change.index <= index)!.configuration;
}

export function mayVote(raft: Raft): boolean {
  return raft.healing === null;
}

/**
 * Whether this server may start an election. It must have no lost or damaged entries, and be a
 * voter. A voter whose removal is not known to be committed also may, because its log may be the
 * only one that can win (thesis, section 4.2.2).
 */
export function mayCampaign(raft: Raft): boolean {
  if (raft.healing !== null || raft.log.holes.length > 0) return false;
  const ruling = raft.configurations.at(-1)!;
  const earlier = ruling.index > raft.commitIndex ? raft.configurations.at(-2) : undefined;
  const votes = isVoter(ruling.configuration, raft.self);
  return votes || (earlier !== undefined && isVoter(earlier.configuration, raft.self));
}

/** Picks a random timeout, so that split votes are rare (§5.2). The seed makes it repeatable. */
export function resetElectionTimer(raft: Raft): void {
  const { electionTimeoutMsMin, electionTimeoutMsMax } = raft.timing;
  const fromMs = Math.max(raft.nowMs, raft.abstainsUntilMs);
  raft.electionDeadlineMs = fromMs + raft.prng.between(electionTimeoutMsMin, electionTimeoutMsMax);
}
