import { z } from "zod";
import {
  brickOf,
  type ClusterState,
  isReachable,
  type ShardRecord,
} from "../../../brick/cluster/cluster-state.ts";
import { isGone, lossChecksOf, volumesIn } from "../../../brick/cluster/losses.ts";
import {
  lostBranchesMax,
  lostGenerationsMax,
  lostRangesMax,
  type ShardLoss,
} from "../../../brick/cluster/records/loss-records.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { type CommandIn, leaderCommand, plainCommand } from "../command-row.ts";
import { firstView } from "./first-view.ts";
import { chainBricks, liveMembers } from "./shard-commands.ts";

/** The time allowed for a shard to recover, as after a power loss that damaged all its replicas. */
const recoveryMsMax = 60_000;

const counter = z.int().min(0);
const lostBytes = z.object({
  bytes: counter,
  ranges: z
    .array(z.tuple([counter, counter]).readonly())
    .max(lostRangesMax)
    .readonly(),
});
const branchLoss = z.object({
  branch: counter,
  present: lostBytes,
  past: lostBytes,
  generations: z.array(counter).max(lostGenerationsMax).readonly(),
  isInJournal: z.boolean(),
});

/** Commands about lost data (brick/cluster/records/loss-records.ts). */
export const lossCommands = {
  /** Records the result of a primary's scan for lost chunks. `loss` is null if it found none. */
  noteLossCheck: plainCommand(noteLossCheck, {
    shard: counter,
    view: counter,
    round: counter,
    loss: z
      .object({
        chunks: counter,
        branches: z.array(branchLoss).max(lostBranchesMax).readonly(),
        isPartial: z.boolean(),
      })
      .nullable(),
  }),
  /** Resets an unrecoverable shard to empty, once no volume uses it. */
  restartShard: leaderCommand(restartShard, { shard: counter }),
  /** Requests a scan of every shard for lost chunks, because a chunk may have been lost. */
  beginLossCheck: plainCommand(beginLossCheck, {}),
};
type CommandOf<Type> = CommandIn<typeof lossCommands, Type>;

/** Requests a loss check of every shard, which searches for lost chunks. */
export function withLossCheckDue(state: ClusterState): ClusterState {
  const lossChecks = lossChecksOf(state);
  return { ...state, lossChecks: { ...lossChecks, round: lossChecks.round + 1 } };
}

function beginLossCheck(state: ClusterState): Applied {
  return done(withLossCheckDue(state));
}

function noteLossCheck(state: ClusterState, command: CommandOf<"noteLossCheck">): Applied {
  const { shard, view, round, loss } = command;
  const lossChecks = lossChecksOf(state);
  const known = lossChecks.shards[shard];
  if (
    state.shards[shard]?.view !== view ||
    round > lossChecks.round ||
    round < (known?.round ?? 0)
  ) {
    const message = `the loss check of shard ${shard} in view ${view} and round ${round} is out of date`;
    return refuse(state, "stale", message);
  }
  const hadReaders = (known?.loss?.branches.length ?? 0) > 0;
  const sinceMs = hadReaders ? known!.loss!.sinceMs : state.wallTimeMs;
  return done(withLossChecked(state, shard, round, loss && { ...loss, sinceMs }));
}

export function withLossChecked(
  state: ClusterState,
  shard: number,
  round: number,
  loss: ShardLoss | null,
) {
  const lossChecks = lossChecksOf(state);
  const shards = { ...lossChecks.shards, [shard]: loss === null ? { round } : { round, loss } };
  return { ...state, lossChecks: { ...lossChecks, shards } };
}

/**
 * Whether a shard has no complete replica, and waiting cannot help: each of its bricks is either
 * gone permanently, or up but damaged or incomplete. Recovery from those replicas may still
 * succeed.
 */
export function isShardStranded(state: ClusterState, shard: ShardRecord): boolean {
  if (liveMembers(state, shard).length > 0) return false;
  const bricks = chainBricks(shard);
  const left = bricks.filter((number) => !isGone(state, number));
  if (!left.every((number) => isReachable(brickOf(state, number)))) return false;
  return left.length < bricks.length || state.clusterTimeMs - shard.shortSinceMs > recoveryMsMax;
}

/** Commands that reset unrecoverable shards to empty. They are refused for shards still in use. */
export function restartsDue(state: ClusterState): CommandOf<"restartShard">[] {
  return [...state.shards.keys()]
    .filter((shard) => isShardStranded(state, state.shards[shard]!))
    .map((shard) => ({ type: "restartShard", shard }));
}

/**
 * Resets an unrecoverable shard to empty, or it would block GC and repair forever. This is refused
 * while a volume uses the shard, because the volume's lost data would read as zeros.
 */
function restartShard(state: ClusterState, { shard }: CommandOf<"restartShard">): Applied {
  const old = state.shards[shard];
  const takers = Object.values(state.bricks).filter(
    (brick) => brick.status === "up" && !brick.spare,
  );
  if (old === undefined || !isShardStranded(state, old) || takers.length === 0) {
    return refuse(state, "not_now", `shard ${shard} is not lost, or no brick can take it`);
  }
  const [volume] = volumesIn(state, [shard]);
  if (volume !== undefined) {
    return refuse(state, "not_now", `volume ${volume.name} still uses the lost shard ${shard}`);
  }
  const taker = takers[shard % takers.length]!;
  // Skip a view: a recovery in progress may be merging records under the next view's number.
  const view = old.view + 2;
  const record: ShardRecord = { ...firstView(taker, [taker.number]), view, restartedIn: view };
  const checked = withLossChecked(state, shard, lossChecksOf(state).round, null);
  return done({ ...checked, shards: state.shards.with(shard, record) }, view);
}
