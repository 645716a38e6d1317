import { grainState } from "../../backup/backup-data.ts";
import type { Point } from "../../cluster/cluster-state.ts";
import type { MapLookupReply } from "../messages/map-messages.ts";
import type { MapChangesReply, MapPastRequest } from "../messages/past-messages.ts";
import { hasChunk } from "../table/grain.ts";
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
export function lookUpSnapshot(replica: Replica, request: MapPastRequest): MapLookupReply {
  const { points, firstGrain, grainCount } = request;
  const about = { view: replica.view?.view ?? 0, generation: 0 };
  if (!isFinalAt(replica, points)) {
    return { ...about, status: "not_now", coveredCount: 0, grains: new Map() };
  }
  const found = readThrough(replica, points, firstGrain, grainCount);
  return { ...about, status: "ok", ...firstPage(found, request) };
}

/** Reports which grains changed between generation `since` and the requested snapshot. */
export function findChanges(replica: Replica, request: MapPastRequest): MapChangesReply {
  const { points, firstGrain, grainCount, since } = request;
  const view = replica.view?.view ?? 0;
  if (!isFinalAt(replica, points)) return { status: "not_now", view, states: new Uint8Array() };
  const { branch } = points[0]!;
  const { windows } = replica.facts;
  if (since > 0 && !windows.mayHaveChangedSince(branch, since, firstGrain)) {
    const states = new Uint8Array(grainCount).fill(grainState.same);
    return { status: "ok", view, states };
  }
  const count = Math.min(grainCount, comparedMax);
  return { status: "ok", view, states: compare(replica, { ...request, grainCount: count }) };
}

/**
 * Whether these snapshots can no longer change in this shard. Each one's generation must have
 * started here, or its volume must be no longer written (and may have lost its dedup window).
 */
function isFinalAt(replica: Replica, points: readonly Point[]): boolean {
  const { facts, effects } = replica;
  return (
    isUpToDate(replica) &&
    points.every(({ branch, generation }) => {
      const begun = facts.windows.get(branch)?.generation ?? 0;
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
  // A clone's origins never change, so only its own records matter. Unmaps leave records too.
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
