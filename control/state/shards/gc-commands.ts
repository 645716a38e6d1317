import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import {
  brickOf,
  type ClusterState,
  isReachable,
  shardsMax,
} from "../../../brick/cluster/cluster-state.ts";
import { isSteady, mayGetReleases } from "../../../brick/cluster/epochs.ts";
import type {
  SkippedShards,
  SpaceFreedRecord,
  SteadyBrick,
} from "../../../brick/cluster/records/gc-records.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { brickNumber, type CommandIn, counter, leaderCommand } from "../command-row.ts";
import { liveMembers } from "./shard-commands.ts";

export const gcCommands = {
  /** Starts epoch `expect + 1` of garbage collection, in which the shards mark live chunks. */
  beginGc: leaderCommand(beginGc, { expect: counter }),
  /** Ends epoch `expect` without a sweep, and starts one without these unavailable shards. */
  skipShards: leaderCommand(skipShards, {
    expect: counter,
    shards: z.array(counter).min(1).max(shardsMax).readonly(),
  }),
  /** All `shards` have sent their marks in that epoch: the bricks check them. */
  checkGc: leaderCommand(checkGc, { epoch: counter, shards: counter }),
  /** The checks of these bricks have not passed: the shards mark their chunks again. */
  recheckGc: leaderCommand(recheckGc, {
    epoch: counter,
    doubted: z.array(brickNumber).min(1).max(65_535).readonly(),
  }),
  /** Every check has passed, or all `shards` have marked again: the bricks may sweep. */
  finishGc: leaderCommand(finishGc, { epoch: counter, shards: counter }),
};
type CommandOf<Type> = CommandIn<typeof gcCommands, Type>;

/** Starts a GC epoch, provided that marking in the previous one has finished. */
function beginGc(state: ClusterState, { expect }: CommandOf<"beginGc">): Applied {
  const { marked } = state.gc;
  if (state.gcEpoch !== expect) return stale(state, expect);
  if (marked !== expect) {
    const message = `epoch ${expect} of garbage collection is not marked yet`;
    return refuse(state, "not_now", message);
  }
  return withNextEpoch(state, isSkipOver(state) ? undefined : state.gc.skipped);
}

function skipShards(state: ClusterState, { expect, shards }: CommandOf<"skipShards">): Applied {
  if (state.gcEpoch !== expect) return stale(state, expect);
  const places = shards.map((shard) => [shard, placeOfStopped(state, shard)] as const);
  if (places.some(([, place]) => place === null)) {
    return refuse(state, "not_now", "garbage collection skips only shards that are unavailable");
  }
  const unclaimed = Object.values(state.bricks)
    .map(({ number }) => number)
    .filter(
      (brick) => !mayGetReleases(state, brick) || state.gc.skipped?.unclaimed.includes(brick),
    );
  const skipped = Object.fromEntries(places.map(([shard, place]) => [shard, place!]));
  return withNextEpoch(state, { since: expect + 1, shards: skipped, unclaimed });
}

/** What `SkippedShards` keeps of a shard. Null if it does not exist, or has a complete replica. */
function placeOfStopped(state: ClusterState, number: number): readonly [number, number] | null {
  const shard = state.shards[number];
  if (shard === undefined || liveMembers(state, shard).length > 0) return null;
  return [shard.view, brickOf(state, shard.primary)?.absences ?? 0];
}

/** Whether a skipped shard may have served since, and so may name chunks that nobody spares. */
export function isSkipOver(state: ClusterState): boolean {
  return Object.entries(state.gc.skipped?.shards ?? {}).some(
    ([shard, place]) => !isDeepStrictEqual(placeOfStopped(state, Number(shard)), place),
  );
}

/**
 * For each brick that is up, `steady` records the epoch since which it has had all marks. That
 * begins anew when other shards are skipped, so no brick sweeps by the marks from before.
 */
function withNextEpoch(state: ClusterState, skipped: SkippedShards | undefined): Applied {
  const marked = state.gcEpoch;
  const gcEpoch = marked + 1;
  const isSame = skipped === state.gc.skipped;
  const steady: { [number: string]: SteadyBrick } = {};
  for (const brick of Object.values(state.bricks)) {
    if (!isReachable(brick)) continue;
    const { number, boot, absences } = brick;
    const since = isSame && isSteady(state, number) ? state.gc.steady[number]!.since : gcEpoch;
    steady[number] = { boot, absences, since };
  }
  const gc = { marked, begunMs: state.clusterTimeMs, steady, ...(skipped && { skipped }) };
  return done({ ...state, gcEpoch, gc }, gcEpoch);
}

function checkGc(state: ClusterState, { epoch, shards }: CommandOf<"checkGc">): Applied {
  if (state.gcEpoch !== epoch) return stale(state, epoch);
  if (state.gc.marked === epoch || state.gc.isChecking || state.gc.doubted !== undefined) {
    return refuse(state, "no_change", `epoch ${epoch} of garbage collection is marked already`);
  }
  if (shards !== state.shards.length) return uncounted(state, epoch, shards);
  return done({ ...state, gc: { ...state.gc, isChecking: true } });
}

function recheckGc(state: ClusterState, { epoch, doubted }: CommandOf<"recheckGc">): Applied {
  if (state.gcEpoch !== epoch) return stale(state, epoch);
  const { isChecking, ...gc } = state.gc;
  if (!isChecking) {
    return refuse(state, "no_change", `the checks of epoch ${epoch} are over or have not begun`);
  }
  return done({ ...state, gc: { ...gc, doubted } });
}

/**
 * Ends a GC epoch's marking. A brick that was down meanwhile may not know all of its live chunks,
 * so it is dropped from `steady` and does not sweep.
 */
function finishGc(state: ClusterState, { epoch, shards }: CommandOf<"finishGc">): Applied {
  const { begunMs, steady, marked, skipped } = state.gc;
  if (state.gcEpoch !== epoch) return stale(state, epoch);
  if (marked === epoch) {
    return refuse(state, "no_change", `epoch ${epoch} of garbage collection is marked already`);
  }
  if (shards !== state.shards.length) return uncounted(state, epoch, shards);
  const stayed = Object.entries(steady).filter(([number]) => isSteady(state, Number(number)));
  const gc = {
    marked: epoch,
    begunMs,
    steady: Object.fromEntries(stayed),
    ...(skipped && { skipped }),
  };
  const markedMs = state.clusterTimeMs;
  const { spaceFreed, journalSpaceFreed } = state;
  const isAwaited = (freed?: SpaceFreedRecord): freed is SpaceFreedRecord =>
    freed !== undefined && freed.epoch > marked && freed.epoch <= epoch;
  return done({
    ...state,
    gc,
    ...(isAwaited(spaceFreed) && { spaceFreed: { ...spaceFreed, markedMs } }),
    ...(isAwaited(journalSpaceFreed) && {
      journalSpaceFreed: { ...journalSpaceFreed, markedMs },
    }),
  });
}

/** A shard may have been appended between the leader's count and its command. */
function uncounted(state: ClusterState, epoch: number, shards: number): Applied {
  const message = `${shards} of ${state.shards.length} shards are marked in epoch ${epoch}; try again`;
  return refuse(state, "stale", message);
}

function stale(state: ClusterState, expect: number): Applied {
  const message = `garbage collection is in epoch ${state.gcEpoch}, not ${expect}; try again`;
  return refuse(state, "stale", message);
}
