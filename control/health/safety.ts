import { copiesMadeOf } from "../../brick/cluster/branches.ts";
import {
  type BrickRecord,
  type ClusterState,
  isReachable,
  replicasOf,
  type ShardRecord,
  type VolumeRecord,
} from "../../brick/cluster/cluster-state.ts";
import {
  hasUnnamedLoss,
  isGone,
  isLossCheckDue,
  isRefilling,
  shardLosses,
  volumesIn,
} from "../../brick/cluster/losses.ts";
import { areTogether } from "../../brick/cluster/placement/failure-domain.ts";
import { mayHoldChunks } from "../../brick/cluster/placement/placement.ts";
import type { Problem } from "../api/resources/cluster-resources.ts";
import type { BrickStats } from "../node/brick-stats.ts";
import { isRebuilt } from "../state/bricks/brick-commands.ts";
import { bricksText, listText } from "../state/counted-text.ts";
import { isDamaged, liveMembers } from "../state/shards/shard-commands.ts";
import { ofAllVolumes, ofVolumes } from "./concerns.ts";
import { causesOf, type Finding, type HealthInput } from "./health-input.ts";
import type { ProblemCode } from "./problem-codes.ts";
import { codingOf } from "./volumes/coding.ts";

/**
 * Decides whether every byte has a good copy on a running brick. Counting the bricks that are down
 * is not enough: a write may have got fewer copies than configured, and a copy may be damaged. So
 * this also uses the reports of repair and healing, and checks that they are up to date.
 */

export type Facts = Pick<HealthInput, "state" | "stats">;

const unsafeCodes: ReadonlySet<string> = new Set<ProblemCode>([
  "data_lost",
  "data_incomplete",
  "data_in_doubt",
  "data_unreachable",
  "shards_unavailable",
  "health_unknown",
]);

/** True only if the data is known to be safe, apart from damage that no read or scrub has found. */
export function isDataSafe(facts: Facts, problems: readonly Problem[]): boolean {
  const { state, stats } = facts;
  const codes = problems.flatMap(({ code, effects }) => [
    code,
    ...effects.map((effect) => effect.code),
  ]);
  if (codes.some((code) => unsafeCodes.has(code))) return false;
  const up = Object.values(state.bricks).filter((brick) => isReachable(brick));
  if (up.some(({ number }) => stats.get(number)?.chunksInDoubt !== false)) return false;
  const away = downBricks(state);
  const lacking = up.filter((brick) => mayLackChunks(facts, brick)).map(({ number }) => number);
  const weak = [...away, ...lacking];
  if ((away.length > 0 || weak.length > 1) && !isCounted(facts)) return false;
  if (lacking.length > 0 && hasDataOnlyOn(facts, weak)) return false;
  const [first, ...others] = [...stats.values()].map(({ keysLacking }) => keysLacking);
  const isKeyLost = first?.some((name) => others.every((names) => names.includes(name)));
  return !isKeyLost && volumesNeeding(facts, weak).length === 0;
}

/**
 * The volumes for which all copies of a correctly placed chunk, or m + 1 of its fragments, could be
 * on just these bricks. A failure domain has up to m fragments, so two domains are enough for that.
 */
export function volumesNeeding(facts: Facts, bricks: readonly number[]): VolumeRecord[] {
  const { state } = facts;
  const needed = [...Object.values(state.volumes), ...Object.values(state.destroyed ?? {})];
  return needed.filter((volume) => {
    const copies = copiesMadeOf(volume);
    const domains = mayHaveFragments(facts, volume) ? Math.min(2, copies) : copies;
    return bricks.length >= copies && !areTogether(state, bricks, domains);
  });
}

/** Turning a code off sets `coldAtMs`. Fragments remain until no data have the wrong form. */
function mayHaveFragments(facts: Facts, volume: VolumeRecord): boolean {
  if (volume.dataFragments !== undefined) return true;
  const coding = volume.coldAtMs === undefined ? undefined : codingOf(facts, volume);
  return coding !== undefined && (!coding.counted || coding.waitingBytes > 0);
}

/** Reports data whose copies are, or may be, all on bricks that are down. */
export function unreachableProblems(facts: HealthInput): Finding[] {
  const { state } = facts;
  const away = downBricks(state);
  if (away.length === 0) return [];
  const isKnown = hasDataOnlyOn(facts, away);
  // Only under-replicated chunks are tracked, so any other may be on just the down bricks. Bricks
  // started from an older disk copy count too, because they may lack chunks.
  const older = Object.values(state.bricks)
    .filter((brick) => isReachable(brick) && isRefilling(brick))
    .map(({ number }) => number);
  const needing = volumesNeeding(facts, [...away, ...older]);
  const isPossible = needing.some(({ copies }) => copies > 1);
  if (!isKnown && !isPossible) return [];
  return [
    {
      code: "data_unreachable",
      concerns: lacksCopiesOutside(facts, away) ? ofAllVolumes(state) : ofVolumes(needing),
      subject: "cluster",
      what: `some data ${isKnown ? "has" : "may have"} no copy on a running brick, so reads of it wait`,
      sinceMs: 0,
      doing: "hosts are told to try again; nothing is lost if the bricks return",
      advice: `start ${bricksText(away)} again`,
      because: causesOf(away),
    },
  ];
}

/**
 * Why removing the brick would or might lose data; null if it is safe. `isFinal` is false if a
 * later check may give another answer.
 */
export function removalRisk(
  facts: Facts,
  number: number,
): { why: string; isFinal: boolean } | null {
  const { state, stats } = facts;
  const isCheckingLosses = state.shards.some((_, shard) => isLossCheckDue(state, shard));
  if (isGone(state, number)) {
    // The brick is already declared lost, but if it came back its chunks could still be read.
    if (shardLosses(state).some(({ chunks }) => chunks > 0)) {
      return { why: "some data has no copy on any other brick", isFinal: true };
    }
    return isCheckingLosses || hasUnnamedLoss(state) ? uncounted : null;
  }
  const needing = shardsNeeding(state, number);
  const mapless = needing.filter((at) => olderReplicas(state, state.shards[at]!).length === 0);
  const waiting = volumesIn(state, mapless).map(({ name }) => name);
  if (waiting.length > 0) {
    const why = `it may have the only current address map of ${listText(waiting)}, and a volume without its map must be restored or rescued`;
    return { why, isFinal: false };
  }
  const behind = volumesIn(state, needing).map(({ name }) => name);
  if (behind.length > 0) {
    const why = `no other brick has what was written to ${listText(behind)} since it went on alone`;
    return { why, isFinal: false };
  }
  if (hasDataOnlyOn(facts, [number])) {
    return { why: "it has the only copy of some data", isFinal: true };
  }
  const doubting = [...stats].filter(([, report]) => report.chunksInDoubt).map(([brick]) => brick);
  if (doubting.length > 0) {
    const why = `it may have the only good copy of data that is damaged on ${bricksText(doubting)}`;
    return { why, isFinal: false };
  }
  return isCounted(facts) ? null : uncounted;
}

/** The running bricks that an unserved shard can fall back to. */
export function olderReplicas(state: ClusterState, shard: ShardRecord): number[] {
  const { bricks = [] } = shard.fallback ?? {};
  return bricks.filter((brick) => isReachable(state.bricks[brick]) && !isDamaged(shard, brick));
}

/** The unserved shards that had this brick in a recent view whose bricks are all down or gone. */
function shardsNeeding(state: ClusterState, number: number): number[] {
  const isRunning = (brick: number) => isReachable(state.bricks[brick]);
  return [...state.shards.keys()].filter((at) => {
    const shard = state.shards[at]!;
    if (liveMembers(state, shard).length > 0) return false;
    const views = [...shard.chain, shard].map(replicasOf);
    return views.some((bricks) => bricks.includes(number) && !bricks.some(isRunning));
  });
}

const uncounted = {
  why: "END cannot tell yet whether it has the only copy of some data",
  isFinal: false,
};

/** The bricks that may hold needed chunks: no spares, and none that is rebuilt or never started. */
export function dataBricks({ bricks }: ClusterState): BrickRecord[] {
  return Object.values(bricks).filter(
    (brick) =>
      mayHoldChunks(brick) && brick.status !== "joining" && !brick.spare && !isRebuilt(brick),
  );
}

/** Bricks that may hold chunks, but do not answer. */
export function downBricks(state: ClusterState): number[] {
  return dataBricks(state)
    .filter((brick) => !isReachable(brick))
    .map(({ number }) => number);
}

/** Whether every shard's primary has checked for missing copies since a brick last left. */
export function isCounted({ state, stats }: Facts): boolean {
  const reports = [...stats.values()];
  const led = reports.reduce((sum, { shardsLed }) => sum + shardsLed, 0);
  return led >= state.shards.length && reports.every((report) => report.uncountedShards === 0);
}

/**
 * Whether the brick may lack chunks because it started with unhealed damage or from an older disk
 * copy, and is not yet known to be repaired. Only the next GC epoch reveals which chunks it lacks.
 */
export function mayLackChunks({ state, stats }: Facts, record: BrickRecord): boolean {
  const { number } = record;
  const own = stats.get(number);
  if (isRefilling(record) || own?.hasUnhealedDamage || own?.logLoss) return true;
  if (own === undefined || !hasDamagedLog(own)) return false;
  const isRestoring = state.shards.some((shard) => isDamaged(shard, number));
  return isRestoring || own.healingChunks > 0;
}

export function hasDamagedLog({ damagedRanges, logLoss }: BrickStats): boolean {
  return damagedRanges > 0 || logLoss;
}

/** Whether the reports name data that has no copy outside these bricks. */
function hasDataOnlyOn(facts: Facts, bricks: readonly number[]): boolean {
  const single = [...facts.stats.values()].flatMap(({ singleHolders }) => singleHolders);
  const isAmongThem = (holder: number) => bricks.includes(holder) && !isGone(facts.state, holder);
  return single.some(isAmongThem) || lacksCopiesOutside(facts, bricks);
}

/** Like `hasDataOnlyOn`, but only for data that should have more than one copy. */
export function lacksCopiesOutside({ state, stats }: Facts, bricks: readonly number[]): boolean {
  const isAmongThem = (holders: readonly number[]) => {
    const left = holders.filter((holder) => !isGone(state, holder));
    // An empty list means that the chunk's location is unknown, so assume the worst.
    return (
      holders.length === 0 || (left.length > 0 && left.every((holder) => bricks.includes(holder)))
    );
  };
  return [...stats.values()].some(({ thinHolders }) => thinHolders.some(isAmongThem));
}
