import { pastBranch } from "../../cluster/branch-numbers.ts";
import { grainsPerShardRun, type Point, runOf } from "../../cluster/cluster-state.ts";
import { grainState } from "../../cluster/snapshot-source.ts";
import type { MapLookupReply } from "../messages/map-messages.ts";
import type { MapChangesReply, MapPastRequest } from "../messages/past-messages.ts";
import { hasChunk } from "../table/grain.ts";
import { uint48Max } from "../table/map-table-keys.ts";
import { firstPage, isUpToDate } from "./look-up.ts";
import { readPoint, readThrough } from "./read-points.ts";
import type { Replica } from "./replica-state.ts";

/**
 * Serves reads of snapshots. A snapshot is immutable, so a reader needs no attachment, and the
 * primary of any view gives the same answer.
 */

/** The most map records compared for one reply. That takes about half a millisecond. */
const comparedMax = 128;

/** Returns the extents that the requested grains have in a snapshot. */
export function lookUpSnapshot(replica: Replica, asked: MapPastRequest): MapLookupReply {
  const request = withPresentOrigins(replica, asked);
  const { points, firstGrain, grainCount } = request;
  const about = { view: replica.view?.view ?? 0, generation: 0 };
  if (!isFinalAt(replica, points)) {
    return { ...about, status: "not_now", coveredCount: 0, grains: new Map() };
  }
  const found = readThrough(replica, points, firstGrain, grainCount);
  return { ...about, status: "ok", ...firstPage(found, request) };
}

/**
 * Reports which grains changed between generation `since` and the requested snapshot. The reply
 * also says how far an unchanged or empty stretch goes on, so that a thin volume takes few
 * requests.
 */
export function findChanges(replica: Replica, asked: MapPastRequest): MapChangesReply {
  const request = withPresentOrigins(replica, asked);
  const { points, firstGrain, grainCount } = request;
  const view = replica.view?.view ?? 0;
  if (!isFinalAt(replica, points)) {
    return { status: "not_now", view, states: new Uint8Array(), repeatsToGrain: 0 };
  }
  if (!mayDiffer(replica, request, runOf(firstGrain))) {
    const states = new Uint8Array(grainCount).fill(grainState.same);
    return { status: "ok", view, states, repeatsToGrain: stretchEnd(replica, request) };
  }
  const states = compare(replica, { ...request, grainCount: Math.min(grainCount, comparedMax) });
  const endsEmpty = states.at(-1) === grainState.empty;
  const repeatsToGrain = endsEmpty ? emptyEnd(replica, request, firstGrain + states.length) : 0;
  return { status: "ok", view, states, repeatsToGrain };
}

/**
 * A backup may read for hours with the origins that it began with, while a flattening replaces them
 * and their records are dropped. So the primary uses those of its own cluster state. If that lacks
 * the branch, the snapshot is deleted, or the reader's state is the newer one.
 */
function withPresentOrigins({ effects }: Replica, request: MapPastRequest): MapPastRequest {
  const own = request.points[0]!;
  const origins = effects.pastOriginsOf(own.branch);
  return origins === null ? request : { ...request, points: [own, ...origins] };
}

/** False if the run is known to be the same as in the older snapshot. */
function mayDiffer({ metadata }: Replica, { points, since }: MapPastRequest, run: number): boolean {
  const { branch } = points[0]!;
  return (
    since === 0 || metadata.windows.mayHaveChangedSince(branch, since, run * grainsPerShardRun)
  );
}

/** The grain at which the runs end for which `mayDiffer` says the same as for the requested one. */
function stretchEnd(replica: Replica, request: MapPastRequest): number {
  const { points, since, firstGrain } = request;
  const run = replica.metadata.windows.stretchEnd(points[0]!.branch, since, runOf(firstGrain));
  return Math.min(run * grainsPerShardRun, uint48Max);
}

/** The first grain from `fromGrain` on for which some layer may have a live or preserved record. */
function emptyEnd(replica: Replica, request: MapPastRequest, fromGrain: number): number {
  const { table, shard, metadata } = replica;
  let end = stretchEnd(replica, request);
  for (const branch of request.points.flatMap(({ branch }) => [branch, pastBranch(branch)])) {
    if (fromGrain < end)
      end = table.firstRecorded(shard, metadata.incarnation, branch, fromGrain, end);
  }
  return end;
}

/**
 * Whether these snapshots can no longer change in this shard. Each one's generation must have
 * started here, or its volume must be no longer written (and may have lost its dedup window).
 */
function isFinalAt(replica: Replica, points: readonly Point[]): boolean {
  const { metadata, effects } = replica;
  return (
    isUpToDate(replica) &&
    points.every(({ branch, generation }) => {
      const begun = metadata.windows.get(branch)?.generation ?? 0;
      return begun >= generation || effects.isDead(branch);
    })
  );
}

function compare(
  replica: Replica,
  { points, firstGrain, grainCount, since }: MapPastRequest,
): Uint8Array {
  const states = new Uint8Array(grainCount).fill(grainState.empty);
  const own = readPoint(replica, points[0]!, firstGrain, grainCount);
  // An origin's data never change, so only a clone's own records matter. Unmaps leave records too.
  const changedIn = new Map(own.map(({ grain, value }) => [grain, value.generation]));
  const held =
    points.length === 1
      ? own.map(({ grain, value }) => [grain, value.extents] as const)
      : readThrough(replica, points, firstGrain, grainCount);
  for (const [grain, extents] of held) {
    if (!extents.some(hasChunk)) continue;
    const isSame = (changedIn.get(grain) ?? 0) < since;
    states[grain - firstGrain] = isSame ? grainState.same : grainState.changed;
  }
  return states;
}
