import {
  type BrickRecord,
  type ClusterState,
  isReachable,
} from "../../brick/cluster/cluster-state.ts";
import {
  type DomainOf,
  domainsOf,
  numbersOf,
} from "../../brick/cluster/placement/failure-domain.ts";
import { isExpected } from "../../brick/cluster/placement/placement.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { raftLimits } from "../raft/raft-limits.ts";
import type { Configuration, MembershipChange } from "../raft/raft-types.ts";
import type { Command } from "../state/commands.ts";

/** The number of Raft voters: 1, 3 or 5, since an even number tolerates no more failures. */
export function votersWanted(brickCount: number): number {
  if (brickCount < 3) return 1;
  return brickCount < 5 ? 3 : 5;
}

/** How many bricks may be down before the cluster stops: fewer than half of the voters. */
export function failuresMaxOf(bricks: readonly { readonly voter: boolean }[]): number {
  return Math.max(0, Math.ceil(bricks.filter(({ voter }) => voter).length / 2) - 1);
}

/** How many bricks should vote, and between which failure domains the votes are divided. */
export interface VoteSpread {
  readonly wanted: number;
  readonly domainOf: DomainOf;
}

/**
 * Plans the Raft voters so that no failure domain has half of the votes. That needs three domains,
 * and may need fewer voters: five are unsafe on machines with three, one and one brick. With too
 * few racks, the votes are at least spread over machines.
 */
export function voteSpread(state: ClusterState, bricks: readonly BrickNumber[]): VoteSpread {
  const { levels } = domainsOf(state);
  for (const domainOf of levels) {
    for (let wanted = votersWanted(bricks.length); wanted >= 3; wanted -= 2) {
      const possible = [...Map.groupBy(bricks, domainOf).values()].reduce(
        (sum, { length }) => sum + Math.min(length, votesMax(wanted)),
        0,
      );
      if (possible >= wanted) return { wanted, domainOf };
    }
  }
  return { wanted: 1, domainOf: levels[0] };
}

/** The most votes that one failure domain may have, so that the others remain a majority. */
function votesMax(wanted: number): number {
  return (wanted - 1) / 2;
}

/**
 * The next change to Raft's configuration. The goal is that every brick is a member, the right
 * number vote, and no failed or removed brick votes. A voter that is only down keeps its vote,
 * because it returns with its log. A draining voter keeps it until it is replaced or its data have
 * moved: while two of three bricks hold all data, they must be able to elect a leader alone.
 */
export function planVoters(
  state: ClusterState,
  members: Configuration,
  drained: ReadonlySet<BrickNumber>,
): MembershipChange | null {
  const bricks = Object.values(state.bricks);
  const known = new Set([...members.voters, ...members.learners]);
  const [first, ...others] = bricks
    .filter((brick) => isMember(brick) && !known.has(brick.number))
    .map(({ number }) => number);
  if (first !== undefined) {
    return { type: "addLearner", brick: first, ...(others.length > 0 && { others }) };
  }
  const lasting = fitToVote(state);
  const fit = members.voters.filter((voter) => lasting.some(({ number }) => number === voter));
  const leaving = members.voters.filter(
    (voter) => state.bricks[voter]?.status === "draining" && !drained.has(voter),
  );
  const unfit = members.voters.filter((voter) => !fit.includes(voter) && !leaving.includes(voter));
  const numbers = lasting.map(({ number }) => number);
  const { wanted, domainOf } = voteSpread(state, [...numbers, ...leaving]);
  const votesBeside: Votes = (brick, of = domainOf) =>
    fit.filter((voter) => of(voter) === of(brick)).length;
  const next = nextVoter(state, members, votesBeside);
  // Promote before demoting, so that there are never too few voters. At the voter limit, a failed
  // or draining voter is demoted first.
  const isShort = fit.length < wanted && next !== null;
  const hasSpace = members.voters.length < raftLimits.votersMax;
  if (isShort && hasSpace) return { type: "promote", brick: next };
  if (unfit.length > 0 && fit.length > 0) return { type: "demote", brick: unfit[0]! };
  if (leaving.length > 0 && (isShort || fit.length + leaving.length > wanted)) {
    return { type: "demote", brick: surplusVoter(state, leaving, votesBeside) };
  }
  if (fit.length > wanted) return { type: "demote", brick: surplusVoter(state, fit, votesBeside) };
  // Moving a vote to another domain is a promotion and then a demotion. The number of voters is
  // even in between, so start only if every voter is reachable.
  const mayMove = wanted > 1 && members.voters.every((voter) => isReachable(state.bricks[voter]));
  const isCrowded = fit.some((voter) => votesBeside(voter) > votesMax(wanted));
  if (mayMove && isCrowded && next !== null && votesBeside(next) < votesMax(wanted)) {
    if (hasSpace) return { type: "promote", brick: next };
    return { type: "demote", brick: surplusVoter(state, fit, votesBeside) };
  }
  const gone = members.learners.find((learner) => {
    const brick = state.bricks[learner];
    return brick === undefined || brick.status === "removed";
  });
  return gone === undefined ? null : { type: "remove", brick: gone };
}

/**
 * The bricks that should keep or get a vote. One that is being rebuilt loses its vote only if the
 * others survive a failure without it. Otherwise its return may be what restores the quorum.
 */
function fitToVote(state: ClusterState): BrickRecord[] {
  const all = Object.values(state.bricks).filter(({ status }) => ["up", "down"].includes(status));
  const expected = all.filter(isExpected);
  if (expected.length === all.length) return all;
  const { wanted, domainOf } = voteSpread(state, numbersOf(expected));
  return wanted > 1 && domainOf === voteSpread(state, numbersOf(all)).domainOf ? expected : all;
}

/** Commands that copy the voters of Raft's configuration into the cluster state. */
export function voterCommands(state: ClusterState, { voters }: Configuration): Command[] {
  return Object.values(state.bricks)
    .filter((brick) => brick.voter !== voters.includes(brick.number))
    .map(({ number, voter }) => ({ type: "setVoter", number, voter: !voter }));
}

/** Whether the brick belongs in Raft. A failed one does, to learn its status if it returns. */
function isMember(brick: BrickRecord): boolean {
  return brick.status !== "removed";
}

/** Counts the voters in a brick's failure domain, by default at the level of `voteSpread`. */
type Votes = (brick: BrickNumber, domainOf?: DomainOf) => number;

/** The learner to promote: one that is up, in the domain with the fewest votes. */
function nextVoter(
  state: ClusterState,
  { voters, learners }: Configuration,
  votesBeside: Votes,
): BrickNumber | null {
  const able = learners.filter(
    (brick) => state.bricks[brick]?.status === "up" && !voters.includes(brick),
  );
  const compare = byVotes(state, votesBeside);
  return able.length === 0 ? null : able.reduce((a, b) => (compare(a, b) <= 0 ? a : b));
}

/** The voter to demote: an unreachable one, else the newest in the domain with the most votes. */
function surplusVoter(
  state: ClusterState,
  voters: readonly BrickNumber[],
  votesBeside: Votes,
): BrickNumber {
  const unreachable = voters.find((voter) => !isReachable(state.bricks[voter]));
  return unreachable ?? voters.toSorted(byVotes(state, votesBeside)).at(-1)!;
}

function byVotes(state: ClusterState, votesBeside: Votes) {
  const [rackOf, machineOf] = domainsOf(state).levels;
  return (a: BrickNumber, b: BrickNumber) =>
    votesBeside(a) - votesBeside(b) ||
    votesBeside(a, rackOf) - votesBeside(b, rackOf) ||
    votesBeside(a, machineOf) - votesBeside(b, machineOf) ||
    a - b;
}
