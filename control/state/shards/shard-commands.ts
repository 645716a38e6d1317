import { z } from "zod";
import {
  type AwaitedReplica,
  brickOf,
  type ClusterState,
  isLed,
  isReachable,
  replicasOf,
  replicasWanted,
  type ShardRecord,
  type ShardView,
} from "../../../brick/cluster/cluster-state.ts";
import { pinsOfShard, replicasWithPins } from "../../../brick/cluster/placement/pins.ts";
import { isLasting } from "../../../brick/cluster/placement/placement.ts";
import { currentFallback, fallbackStartsMax } from "../../../brick/cluster/records/fallback.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import {
  brickNumber,
  type CommandIn,
  counter,
  leaderCommand,
  plainCommand,
} from "../command-row.ts";
import { afterFallingBack, nextFallback, outdated } from "./fallbacks.ts";

/**
 * The most earlier views that a shard remembers for recovery (its `chain`). Beyond this, the second
 * oldest is dropped. Recovery may then find a gap in the log; it waits, and never skips the gap.
 */
export const chainViewsMax = 16;

/** The most replicas of a shard in one view, including those still catching up. */
export const replicasMax = 16;
const replicas = z.array(brickNumber).max(replicasMax);

export const shardCommands = {
  /** Starts view `expect + 1` of a shard, if its current view is `expect`. */
  changeView: leaderCommand(changeView, {
    shard: counter,
    expect: counter,
    primary: brickNumber,
    members: replicas,
    candidates: replicas,
    transfer: z.boolean(),
    /** The new replicas that reported in view `expect` that they have caught up. */
    completed: replicas,
    /** True if the old primary is up, and reported that it has stopped serving view `expect`. */
    released: z.boolean(),
    /** True if this ends a recovery: the new primary has durably merged the earlier views' logs. */
    recovery: z.boolean(),
    /** Set if that recovery goes on with one replica of the shard's fallback instead. */
    fallsBack: z.enum(["current", "outdated"]).optional(),
  }),
  /** A primary says where the log ends that the fallback must have, or that it is outdated. */
  noteFallback: plainCommand(noteFallback, {
    shard: counter,
    view: counter,
    logEnd: z
      .object({
        op: counter,
        starts: z
          .array(z.object({ view: counter, lastOp: counter }))
          .max(fallbackStartsMax)
          .readonly(),
      })
      .nullable(),
  }),
  setTransfer: leaderCommand(setTransfer, { shard: counter, view: counter, transfer: z.boolean() }),
  /** A brick found that its replica of the shard is damaged. */
  markDamaged: leaderCommand(markDamaged, { shard: counter, view: counter, brick: brickNumber }),
};
type CommandOf<Type> = CommandIn<typeof shardCommands, Type>;

/**
 * How many replicas each shard should have now: as many as wanted, but no more than there are
 * bricks to hold them. A `down` brick counts, because it is expected back.
 */
export function replicasNow(
  state: ClusterState,
  wanted = replicasWanted(state),
): (shard: number) => number {
  let holders = 0;
  for (const brick of Object.values(state.bricks)) {
    if (isLasting(brick)) holders += 1;
  }
  const most = Math.max(1, Math.min(holders, replicasMax));
  const usual = Math.min(wanted, most);
  return (shard) => Math.min(replicasWithPins(state, shard, usual), most);
}

/** The complete, undamaged replicas of the current view whose bricks are reachable. */
export function liveMembers(state: ClusterState, shard: ShardRecord): BrickNumber[] {
  return shard.members.filter(
    (number) => isReachable(brickOf(state, number)) && !isDamaged(shard, number),
  );
}

export function isDamaged(shard: ShardRecord, number: BrickNumber): boolean {
  return shard.damaged.includes(number);
}

/** Whether the brick has a replica in the shard's current view or in a remembered earlier one. */
export function holdsReplica(shard: ShardRecord, number: BrickNumber): boolean {
  return inView(shard, number) || shard.chain.some((view) => inView(view, number));
}

/** All bricks in the shard's current view and its remembered earlier views, sorted and unique. */
export function chainBricks(shard: ShardRecord): BrickNumber[] {
  const bricks = new Set<BrickNumber>();
  for (const view of [...shard.chain, shard]) {
    for (const number of view.members) bricks.add(number);
    for (const number of view.candidates) bricks.add(number);
  }
  return [...bricks].sort((a, b) => a - b);
}

export function withDamaged(shard: ShardRecord, number: BrickNumber): ShardRecord {
  if (!holdsReplica(shard, number) || isDamaged(shard, number)) return shard;
  return { ...shard, damaged: [...shard.damaged, number] };
}

export function withInterruption(shard: ShardRecord, downBrick: BrickNumber): ShardRecord {
  if (shard.primary !== downBrick || shard.interrupted) return shard;
  return { ...shard, interrupted: true };
}

/**
 * Updates each shard's `shortSinceMs`, the time since which it has been under-replicated. Every
 * brick does this for every command, so it looks only at shards that the command can have affected.
 */
export function withShortage(before: ClusterState, state: ClusterState): ClusterState {
  const isLocal =
    before.bricks === state.bricks &&
    before.volumes === state.volumes &&
    before.deleted === state.deleted &&
    before.destroyed === state.destroyed;
  if (isLocal && before.shards === state.shards) return state;
  const wanted = replicasNow(state);
  let shards: ShardRecord[] | null = null;
  for (let number = 0; number < state.shards.length; number += 1) {
    const shard = state.shards[number]!;
    if (isLocal && shard === before.shards[number]) continue;
    const short = liveMembers(state, shard).length < wanted(number);
    if (short === shard.shortSinceMs > 0) continue;
    shards ??= [...state.shards];
    shards[number] = { ...shard, shortSinceMs: short ? state.clusterTimeMs : 0 };
  }
  return shards === null ? state : { ...state, shards };
}

function changeView(state: ClusterState, command: CommandOf<"changeView">): Applied {
  const shard = state.shards[command.shard];
  if (shard === undefined) return unknownShard(state, command.shard);
  if (shard.view !== command.expect) return staleView(state, command.shard, shard, command.expect);
  const wrong =
    wrongReplicas(state, command) ??
    (command.recovery ? wrongRecovery(state, shard, command) : wrongStep(state, shard, command));
  if (wrong !== null) {
    const message = `shard ${command.shard} view ${command.expect} cannot be followed: ${wrong}`;
    return refuse(state, "not_now", message);
  }
  const view = shard.view + 1;
  const { primary, members, candidates } = command;
  const next: ShardView = {
    view,
    primary,
    primaryBoot: brickOf(state, primary)!.boot,
    members,
    candidates,
  };
  const chain = nextChain(shard, next, replicasNow(state)(command.shard));
  const awaited = awaitedAfter(state, command.shard, next, chain);
  const fallback = chain.length > 0 && nextFallback(state, command.shard, next, command);
  const record: ShardRecord = {
    ...next,
    transfer: candidates.length > 0 && command.transfer,
    chain,
    shortSinceMs: shard.shortSinceMs,
    damaged: [],
    interrupted: false,
    ...(awaited.length > 0 && { awaited }),
    ...(shard.restartedIn !== undefined && { restartedIn: shard.restartedIn }),
    ...(fallback && { fallback }),
    ...((shard.hasFallenBack || command.fallsBack) && { hasFallenBack: true }),
  };
  const after = withShard(state, command.shard, record);
  if (command.fallsBack === undefined) return done(after, view);
  return done(afterFallingBack(after, command.shard, command.fallsBack === "outdated"), view);
}

function noteFallback(state: ClusterState, command: CommandOf<"noteFallback">): Applied {
  const { shard: number, view, logEnd } = command;
  const shard = state.shards[number];
  if (shard === undefined) return unknownShard(state, number);
  if (shard.view !== view) return staleView(state, number, shard, view);
  // Once the primary was down or damaged, a recovery may rely on the fallback as it is.
  if (!isLed(state, shard) || shard.interrupted || isDamaged(shard, shard.primary)) {
    return refuse(state, "stale", `view ${view} of shard ${number} has lost its primary`);
  }
  const known = currentFallback(shard);
  if (known === undefined || (logEnd !== null && known.logEnd !== undefined)) {
    return refuse(state, "no_change", `the fallback of shard ${number} needs no note`);
  }
  const fallback = logEnd === null ? outdated(known) : { ...known, logEnd };
  return done(withShard(state, number, { ...shard, fallback }));
}

function setTransfer(state: ClusterState, command: CommandOf<"setTransfer">): Applied {
  const { shard: number, view, transfer } = command;
  const shard = state.shards[number];
  if (shard === undefined) return unknownShard(state, number);
  if (shard.view !== view) return staleView(state, number, shard, view);
  if (shard.transfer === transfer) {
    return refuse(state, "no_change", `shard ${number} has transfer ${transfer} already`);
  }
  if (shard.candidates.length === 0) {
    const message = `shard ${number} has no candidate in view ${view} to transfer to`;
    return refuse(state, "not_now", message);
  }
  return done(withShard(state, number, { ...shard, transfer }));
}

function markDamaged(state: ClusterState, command: CommandOf<"markDamaged">): Applied {
  const { shard: number, view, brick } = command;
  const shard = state.shards[number];
  if (shard === undefined) return unknownShard(state, number);
  if (shard.view !== view) return staleView(state, number, shard, view);
  const marked = withDamaged(shard, brick);
  if (marked === shard) {
    const message = `brick ${brick} is not in view ${view} of shard ${number}, or is marked already`;
    return refuse(state, "no_change", message);
  }
  return done(withShard(state, number, marked));
}

/**
 * Validates the replicas of a new view, regardless of the previous view. Null if they are valid.
 */
function wrongReplicas(state: ClusterState, command: CommandOf<"changeView">): string | null {
  const { primary, members, candidates } = command;
  if (!members.includes(primary)) {
    return `primary ${primary} is not among the members ${listed(members)}`;
  }
  if (!isSorted(members) || !isSorted(candidates)) {
    return `members ${listed(members)} and candidates ${listed(candidates)} must be sorted, each once`;
  }
  const both = candidates.find((number) => members.includes(number));
  if (both !== undefined) return `brick ${both} is named both member and candidate`;
  if (members.length + candidates.length > replicasMax) {
    return `${members.length + candidates.length} replicas; at most ${replicasMax}`;
  }
  for (const number of replicasOf(command)) {
    const brick = brickOf(state, number);
    if (isReachable(brick)) continue;
    return `brick ${number} is ${brick?.status ?? "unknown"}; every replica of a new view must answer`;
  }
  return null;
}

/** Validates an ordinary view change, in which an up-to-date replica stays in the view. */
function wrongStep(
  state: ClusterState,
  shard: ShardRecord,
  command: CommandOf<"changeView">,
): string | null {
  const { primary, members, candidates, completed, released } = command;
  if (command.fallsBack !== undefined) return "only a recovery falls back";
  for (const number of completed) {
    if (shard.candidates.includes(number) && !isDamaged(shard, number)) continue;
    return `brick ${number} is no undamaged candidate of that view, so it cannot have completed in it`;
  }
  for (const number of members) {
    if (completed.includes(number)) continue;
    if (shard.members.includes(number) && !isDamaged(shard, number)) continue;
    return `brick ${number} is no complete replica of that view; it may only be a candidate`;
  }
  if (!shard.members.includes(primary)) {
    return `primary ${primary} was no member of that view; the members were ${listed(shard.members)}`;
  }
  // The old primary may serve under its lease until it is marked down, restarts, or steps down.
  const oldMayAnswer = isLed(state, shard);
  if (primary !== shard.primary && oldMayAnswer && !released) {
    return `primary ${shard.primary} may still answer; it must be down, restarted or released`;
  }
  if (members.length + candidates.length === 0) return "a view without replicas";
  return null;
}

/** Validates a view change that completes a recovery. */
function wrongRecovery(
  state: ClusterState,
  shard: ShardRecord,
  command: CommandOf<"changeView">,
): string | null {
  const { primary, members } = command;
  const live = liveMembers(state, shard);
  if (live.length > 0) return `members ${listed(live)} are complete and answer; one of them leads`;
  if (members.length !== 1) {
    return `members ${listed(members)}; after a recovery the primary is the only complete replica`;
  }
  if (!holdsReplica(shard, primary)) {
    return `brick ${primary} is not in the chain; its bricks are ${listed(chainBricks(shard))}`;
  }
  if (command.fallsBack === undefined) return null;
  const fallback = command.fallsBack === "current" ? currentFallback(shard) : shard.fallback;
  if (fallback?.bricks.includes(primary)) return null;
  return `brick ${primary} has no ${command.fallsBack} replica to fall back to`;
}

/**
 * The earlier views that recovery may need after this view change. None if the new view is fully
 * replicated. Otherwise the current view is appended, and redundant views are dropped.
 */
function nextChain(shard: ShardRecord, next: ShardView, wanted: number): readonly ShardView[] {
  if (next.candidates.length === 0 && next.members.length >= wanted) return [];
  const { view, primary, primaryBoot, members, candidates } = shard;
  const old: ShardView = { view, primary, primaryBoot, members, candidates };
  const chain = withoutRedundant([...shard.chain, old], next);
  while (chain.length > chainViewsMax) chain.splice(1, 1);
  return chain;
}

/**
 * The pinned bricks that drop out of the view but may return with stale records, so the shard must
 * keep tombstones for them. None is added while a non-empty `chain` ensures that anyway.
 */
function awaitedAfter(
  state: ClusterState,
  number: number,
  next: ShardView,
  chain: readonly ShardView[],
): readonly AwaitedReplica[] {
  const shard = state.shards[number]!;
  const [oldest = shard] = shard.chain;
  return pinsOfShard(state, number).flatMap((brick) => {
    if (next.members.includes(brick)) return [];
    const known = shard.awaited?.find((awaited) => awaited.brick === brick);
    if (known !== undefined) return [known];
    return chain.length === 0 && holdsReplica(shard, brick) ? [{ brick, view: oldest.view }] : [];
  });
}

/**
 * Whether the shard keeps tombstones for a brick to which none of its volumes is pinned any more.
 */
export function awaitsInVain(state: ClusterState, number: number): boolean {
  const { awaited = [] } = state.shards[number]!;
  if (awaited.length === 0) return false;
  const pins = pinsOfShard(state, number);
  return awaited.some(({ brick }) => !pins.includes(brick));
}

/**
 * Drops earlier views that recovery does not need: all their replicas are also in other views, and
 * they include every replica of some other view. The oldest view is always kept.
 */
function withoutRedundant(chain: readonly ShardView[], next: ShardView): ShardView[] {
  const kept = [...chain];
  for (let at = 1; at < kept.length;) {
    const view = kept[at]!;
    const others = [...kept.slice(0, at), ...kept.slice(at + 1), next];
    const covered = others.some((other) =>
      replicasOf(other).every((replica) => inView(view, replica)),
    );
    const met = replicasOf(view).every((replica) => others.some((other) => inView(other, replica)));
    if (covered && met) kept.splice(at, 1);
    else at += 1;
  }
  return kept;
}

function inView(view: ShardView, number: BrickNumber): boolean {
  return view.members.includes(number) || view.candidates.includes(number);
}

function withShard(state: ClusterState, number: number, record: ShardRecord): ClusterState {
  return { ...state, shards: state.shards.with(number, record) };
}

function isSorted(numbers: readonly BrickNumber[]): boolean {
  return numbers.every((number, at) => at === 0 || numbers[at - 1]! < number);
}

function listed(numbers: readonly BrickNumber[]): string {
  return numbers.length === 0 ? "none" : numbers.join(", ");
}

function unknownShard(state: ClusterState, shard: number): Applied {
  const message = `there is no shard ${shard}; they are 0 to ${state.shards.length - 1}`;
  return refuse(state, "unknown", message);
}

function staleView(state: ClusterState, number: number, shard: ShardRecord, expect: number) {
  const message = `shard ${number} is in view ${shard.view}, not ${expect}; try again`;
  return refuse(state, "stale", message);
}
