import { handoffBranch, ownBranch, pastBranch } from "../../cluster/branch-numbers.ts";
import { liveGeneration } from "../../cluster/branches.ts";
import { grainsPerShardRun, type Point } from "../../cluster/cluster-state.ts";
import { groupPartsMax } from "../messages/group.ts";
import {
  lookupGrainBytes,
  type MapLookupReply,
  type MapLookupRequest,
  type MapStatus,
  type UnmappedSectors,
} from "../messages/map-messages.ts";
import type { Extent } from "../table/grain.ts";
import type { GrainKey } from "../table/map-table-keys.ts";
import { isLogEndNoted } from "./fallback.ts";
import { withPendingHints } from "./latest-holders.ts";
import { type GrainExtents, readThrough, unmappedAt } from "./read-points.ts";
import type { Replica } from "./replica-state.ts";
import { leadingRole } from "./requests.ts";

/** The approximate size limit of a reply. The gateway requests the rest separately. */
const lookupBytesMax = 256 * 1024;
const handoffScanRecords = 64;

/**
 * Reads the extents of a range of grains from the primary's table, which has every acknowledged
 * change. For a clone, the origins' extents fill the gaps.
 */
export function lookUp(replica: Replica, request: MapLookupRequest): MapLookupReply {
  const view = replica.view?.view ?? 0;
  const { metadata } = replica;
  const window = metadata.windows.get(request.branch);
  const generation = window?.generation ?? 0;
  const refuse = (status: MapStatus): MapLookupReply => {
    return { status, view, generation, coveredCount: 0, grains: new Map() };
  };
  if (!isUpToDate(replica)) return refuse("not_now");
  if (replica.effects.stateVersion() < (request.stateVersionMin ?? 0)) return refuse("not_now");
  const epoch = window?.epoch ?? 0;
  if (request.epoch < epoch) return refuse("fenced");
  if (request.epoch > epoch) return refuse("not_now");
  const found = { status: "ok", view, generation } as const;
  if (request.isHandoff) return { ...found, ...findHandoffs(replica, request) };
  const origins = replica.effects.originsOf(request.branch);
  // A clone's origins are not known yet. Answering now would show inherited data as zeros.
  if (origins === null) return refuse("not_now");
  if (request.grainCount > grainsPerShardRun) {
    const first = lookUp(replica, { ...request, grainCount: 1 });
    if (first.grains.size > 0) return first;
    return { ...first, coveredCount: nextRecorded(replica, request, origins) - request.firstGrain };
  }
  const grains = readPresent(replica, request, origins);
  // Only a host's copy command sets `stateVersionMin`. It lists holders that are down, unasked.
  if (request.stateVersionMin) applyPendingHints(replica, grains, [request, ...origins]);
  const page = firstPage(grains, request);
  const unmapped = unmappedIn(replica, { ...request, grainCount: page.coveredCount }, origins);
  return { ...found, ...page, ...(unmapped.length > 0 && { unmapped }) };
}

function applyPendingHints(
  replica: Replica,
  grains: GrainExtents,
  layers: readonly { branch: number }[],
): void {
  if (leadingRole(replica)!.ownChanges === 0) return;
  for (const [grain, extents] of grains) {
    const isRead = (record: GrainKey) =>
      record.grain === grain && layers.some(({ branch }) => branch === ownBranch(record.branch));
    grains.set(grain, withPendingHints(replica, extents, isRead));
  }
}

/** Whether this replica is the primary and its table has every acknowledged change. */
export function isUpToDate(replica: Replica): boolean {
  const role = leadingRole(replica);
  if (role === null || !role.startDurable || !isLogEndNoted(replica)) return false;
  return Math.max(replica.metadata.commitOp, role.effectiveOp) >= role.startOp;
}

/** Takes as many of the found grains as fit into one reply. */
export function firstPage(
  found: GrainExtents,
  { firstGrain, grainCount }: { readonly firstGrain: number; readonly grainCount: number },
): Pick<MapLookupReply, "coveredCount" | "grains"> {
  const grains: GrainExtents = new Map();
  let bytes = 0;
  let coveredCount = grainCount;
  for (const [grain, extents] of found) {
    bytes += lookupGrainBytes(extents.length);
    if (bytes > lookupBytesMax && grains.size > 0) {
      coveredCount = grain - firstGrain;
      break;
    }
    if (extents.length > 0) grains.set(grain, extents);
  }
  return { coveredCount, grains };
}

function readPresent(
  replica: Replica,
  { branch, firstGrain, grainCount }: MapLookupRequest,
  origins: readonly Point[],
): GrainExtents {
  if (origins.length > 0) {
    const points = [{ branch, generation: liveGeneration }, ...origins];
    return readThrough(replica, points, firstGrain, grainCount);
  }
  const { table, shard, metadata } = replica;
  const found = table.lookup(shard, metadata.incarnation, branch, firstGrain, grainCount);
  return new Map(found.map(({ grain, value }) => [grain, value.extents]));
}

/** The next grain of the range for which some layer may have a record, or the range's end. */
function nextRecorded(
  { table, shard, metadata }: Replica,
  { branch, firstGrain, grainCount }: MapLookupRequest,
  origins: readonly Point[],
): number {
  const layers = [branch, ...origins.flatMap(({ branch }) => [branch, pastBranch(branch)])];
  const nextIn = (layer: number) =>
    table.firstRecorded(
      shard,
      metadata.incarnation,
      layer,
      firstGrain + 1,
      firstGrain + grainCount,
    );
  return Math.min(...layers.map(nextIn));
}

/** The unmapped sectors that a running restore has not reached. They must read as zeros. */
function unmappedIn(
  replica: Replica,
  { branch, firstGrain, grainCount }: MapLookupRequest,
  origins: readonly Point[],
): UnmappedSectors[] {
  const unrestored = replica.effects.unrestoredIn(branch);
  const first = Math.max(firstGrain, unrestored.firstGrain);
  const count = Math.min(firstGrain + grainCount, unrestored.endGrain) - first;
  if (count <= 0) return [];
  return unmappedAt(replica, [{ branch, generation: liveGeneration }, ...origins], first, count);
}

/** The first grains from `firstGrain` on that must still be forwarded to another shard. */
function findHandoffs(
  { table, shard, metadata }: Replica,
  request: MapLookupRequest,
): Pick<MapLookupReply, "coveredCount" | "grains"> {
  const branch = handoffBranch(request.branch);
  const grains = new Map<number, readonly Extent[]>();
  const found = { coveredCount: groupPartsMax, grains };
  // `after` is exclusive, so start one grain earlier. Grain 0 is never forwarded.
  let after: GrainKey | null = {
    branch,
    grain: Math.max(0, request.firstGrain - 1),
    generation: 0,
  };
  let first: number | null = null;
  while (after !== null) {
    const page = table.scan("base", shard, metadata.incarnation, after, handoffScanRecords);
    for (const { branch: recordBranch, grain, value } of page.entries) {
      if (recordBranch !== branch || grain >= (first ?? grain) + groupPartsMax) return found;
      if (value.extents.length === 0) continue;
      first ??= grain;
      grains.set(grain, value.extents);
    }
    after = page.next;
  }
  return found;
}
