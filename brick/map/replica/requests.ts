import { type Point, replicasOf } from "../../cluster/cluster-state.ts";
import { isTooOld } from "../../cluster/epochs.ts";
import { currentFallback } from "../../cluster/records/fallback.ts";
import { joined } from "../../memory/parts.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { Entry } from "../messages/entry.ts";
import type { MapGroupRequest } from "../messages/group-messages.ts";
import type {
  MapCancelRequest,
  MapFenceRequest,
  MapReply,
  MapStatus,
  MapWriteRequest,
} from "../messages/map-messages.ts";
import type { EntryDraft } from "./entry-draft.ts";
import { awaitCommit, findInFlight, hasPipelineSlot, pipelineOpsMax, propose } from "./primary.ts";
import { inlineHolders } from "./replica.ts";
import type { Primary, Replica } from "./replica-state.ts";
import { type ChangedGrains, type ChangeTerms, hiddenGrains, termsOf } from "./snapshot-rules.ts";
import { windowSpanMax, windowsMax } from "./windows.ts";

/**
 * Handles requests that change a shard. A gateway numbers its requests, and a dedup window for each
 * volume (windows.ts) records which numbers have committed. A retried request therefore gets the
 * same reply and is not executed twice.
 */

type Answer = (reply: MapReply) => void;

/** The primary's state, if this replica may take requests now: it leads, under a valid lease. */
export function leadingRole(replica: Replica): Primary | null {
  const { role, metadata, effects } = replica;
  if (role.is !== "primary" || role.released || metadata.damaged || !effects.leaseValid())
    return null;
  return role;
}

function answerStatus(
  replica: Replica,
  answer: Answer,
  status: MapStatus,
  holders: readonly BrickNumber[] = [],
) {
  answer({ status, view: replica.view?.view ?? 0, holders });
}

/** Makes the callback that replies on commit. It rechecks the primary's lease before replying. */
function answerWhenCommitted(
  replica: Replica,
  role: Primary,
  answer: Answer,
): (entry: Entry) => void {
  return (entry) => {
    if (replica.role !== role || leadingRole(replica) === null) return;
    const cancelled = entry.kind === "cancel";
    // An inline chunk is stored on this view's bricks, even if an older view proposed the entry.
    const holders = entry.inlineBytes > 0 ? inlineHolders(replica.view!) : entry.holders;
    answerStatus(replica, answer, cancelled ? "cancelled" : "ok", holders);
  };
}

/** The fields that identify a gateway's request and, for a write, its chunk. */
interface SequencedRequest {
  branch: number;
  epoch: number;
  sequence: number;
  lowWater: number;
  grain?: number;
  key?: Buffer | null;
}

/**
 * The bricks that hold the chunk of an already committed write, according to the map record. Other
 * bricks of the current view received the record, but not the chunk. None if it was coded since.
 */
function holdersInForce(
  replica: Replica,
  { branch, grain, key }: SequencedRequest,
): readonly BrickNumber[] {
  if (grain === undefined || !key) return [];
  const { table, shard, metadata } = replica;
  const found = table.lookup(shard, metadata.incarnation, branch, grain, 1);
  const extents = found
    .flatMap(({ value }) => value.extents)
    .filter((extent) => extent.key.equals(key) && extent.dataFragments === undefined);
  return extents.sort((a, b) => a.holders.length - b.holders.length)[0]?.holders ?? [];
}

/** Answers a request that is a duplicate or not allowed. Returns false if it is a new request. */
function answerKnown(
  replica: Replica,
  role: Primary,
  request: SequencedRequest,
  answer: Answer,
): boolean {
  const { windows } = replica.metadata;
  const window = windows.get(request.branch);
  const fencing = Math.max(role.fencing.get(request.branch)?.epoch ?? 0, window?.epoch ?? 0);
  if (request.epoch < fencing) answerStatus(replica, answer, "fenced");
  else if (window === undefined || window.epoch !== request.epoch)
    answerStatus(replica, answer, "not_now");
  else if (request.sequence < window.lowWater) answerStatus(replica, answer, "refused");
  else if (request.sequence >= window.lowWater + windowSpanMax)
    answerStatus(replica, answer, "refused");
  else {
    const landed = window.settled.get(request.sequence);
    if (landed !== undefined) {
      if (landed) answerStatus(replica, answer, "ok", holdersInForce(replica, request));
      else answerStatus(replica, answer, "cancelled");
      return true;
    }
    const entry = findInFlight(role, request);
    if (entry === undefined) return false;
    awaitCommit(role, entry, answerWhenCommitted(replica, role, answer));
  }
  return true;
}

/** Returns the primary's state if the request may be proposed. Else replies and returns null. */
function leadingForNew(
  replica: Replica,
  request: SequencedRequest,
  answer: Answer,
): Primary | null {
  const role = leadingRole(replica);
  if (role !== null && answerKnown(replica, role, request, answer)) return null;
  const mayBegin = !replica.metadata.windows.isRagged || request.sequence === request.lowWater;
  if (role !== null && hasPipelineSlot(replica, role) && mayBegin) return role;
  answerStatus(replica, answer, "not_now");
  return null;
}

/**
 * Whether every brick of the view has log space for writes. If not, answers the request. Unmaps
 * skip this check and may use the last reserve, because they free space.
 */
function hasSpace(replica: Replica, answer: Answer): boolean {
  const space = replica.effects.spaceIn(replicasOf(replica.view!));
  if (space !== "space") answerStatus(replica, answer, space === "soon" ? "not_now" : "no_space");
  return space === "space";
}

/** Whether GC may have deleted a chunk stored in `gcEpoch`. If so, answers the request. */
function isStale(replica: Replica, gcEpoch: number, answer: Answer): boolean {
  const stale = isTooOld(gcEpoch, replica.effects.gcEpoch());
  if (stale) answerStatus(replica, answer, "stale");
  return stale;
}

/**
 * Retries the request as soon as `entry` commits. That takes a few milliseconds, which is less than
 * a retry by the gateway would.
 */
function repeatAfter(
  replica: Replica,
  role: Primary,
  entry: Entry,
  { inline = null }: { inline?: readonly Buffer[] | null },
  answer: Answer,
  repeat: () => void,
): void {
  if (role.waitingCount >= pipelineOpsMax) {
    answerStatus(replica, answer, "not_now");
    return;
  }
  const bytes = inline?.reduce((sum, { length }) => sum + length, 0) ?? 0;
  role.waitingCount += 1;
  role.pendingBytes += bytes;
  awaitCommit(role, entry, () => {
    role.waitingCount -= 1;
    role.pendingBytes -= bytes;
    replica.effects.soon(repeat);
  });
  // A fallback may hold a rehint back until an entry outdates it, as this request's would.
  const mayBeHeld = entry.kind === "rehint" && currentFallback(replica.view!) !== undefined;
  if (mayBeHeld) propose(replica, role, { kind: "noop", branch: entry.branch }, () => {});
}

/**
 * Returns what a change needs for copy-on-write: its snapshot generation, the old records to save,
 * and the clone's origins. Returns null if the request was answered or will be retried later.
 */
function takeTerms(
  replica: Replica,
  role: Primary,
  request: SequencedRequest & { inline?: readonly Buffer[] | null },
  changes: readonly ChangedGrains[],
  answer: Answer,
  repeat: () => void,
): (ChangeTerms & { origins: readonly Point[] }) | null {
  const { branch } = request;
  const origins = replica.effects.originsOf(branch);
  if (origins === null) {
    // This brick's cluster state does not have the volume yet, so its origins are unknown.
    answerStatus(replica, answer, "not_now");
    return null;
  }
  const terms = termsOf(replica, role, branch, changes);
  if ("entry" in terms) {
    repeatAfter(replica, role, terms.entry, request, answer, repeat);
    return null;
  }
  const { generation, preserved, isPartial } = terms;
  if (!isPartial) return { ...terms, origins };
  const draft: EntryDraft = { kind: "preserve", branch, generation, preserved };
  const entry = propose(replica, role, draft, () => {});
  repeatAfter(replica, role, entry, request, answer, repeat);
  return null;
}

export function onWrite(replica: Replica, request: MapWriteRequest, answer: Answer): void {
  const role = leadingForNew(replica, request, answer);
  if (role === null) return;
  const { key, inline, part, holders, gcEpoch } = request;
  if (key !== null && !hasSpace(replica, answer)) return;
  if (key !== null && inline === null && isStale(replica, gcEpoch, answer)) return;
  const repeat = () => onWrite(replica, request, answer);
  const terms = takeTerms(replica, role, request, [request], answer, repeat);
  if (terms === null) return;
  const draft: EntryDraft = {
    ...request,
    ...terms,
    hidden: key === null ? hiddenGrains(replica, request.branch, terms.origins, request) : null,
    kind: key === null ? "unmap" : part === null ? "write" : "reference",
    // Copied: a slice of the request would keep its whole buffer in memory.
    key: key === null ? null : Buffer.from(key),
    holders: inline === null ? holders : inlineHolders(replica.view!),
    inline: inline === null ? null : joined(inline),
  };
  propose(replica, role, draft, answerWhenCommitted(replica, role, answer));
}

/** Changes several grains atomically, in one entry. */
export function onGroup(replica: Replica, request: MapGroupRequest, answer: Answer): void {
  const role = leadingForNew(replica, request, answer);
  if (role === null) return;
  if (request.parts.some(({ key }) => key !== null)) {
    if (!hasSpace(replica, answer) || isStale(replica, request.gcEpoch, answer)) return;
  }
  const repeat = () => onGroup(replica, request, answer);
  const terms = takeTerms(replica, role, request, request.parts, answer, repeat);
  if (terms === null) return;
  const parts = request.parts.map((part) => {
    if (part.key !== null || part.isHandoff) return part;
    return { ...part, hidden: hiddenGrains(replica, request.branch, terms.origins, part) };
  });
  const { grain } = parts[0]!;
  const draft: EntryDraft = { ...request, ...terms, parts, kind: "group", grain };
  propose(replica, role, draft, answerWhenCommitted(replica, role, answer));
}

/** Fences off the volume's gateways whose attachment epoch is older than the request's. */
export function onFence(replica: Replica, request: MapFenceRequest, answer: Answer): void {
  const role = leadingRole(replica);
  if (role === null || !hasPipelineSlot(replica, role)) {
    answerStatus(replica, answer, "not_now");
    return;
  }
  const { branch, epoch, generation } = request;
  const { windows } = replica.metadata;
  const present = windows.get(branch) ?? { epoch: 0, generation: 0 };
  const inFlight = role.fencing.get(branch);
  const covers = (fence: { epoch: number; generation: number } | undefined) =>
    fence?.epoch === epoch && generation <= Math.max(fence.generation, present.generation);
  const answerFenced = answerWhenCommitted(replica, role, answer);
  const newest = Math.max(inFlight?.epoch ?? 0, present.epoch);
  // A late fence must not recreate the dedup window of a deleted volume.
  if (epoch < newest || replica.effects.isDead(branch)) answerStatus(replica, answer, "fenced");
  else if (covers(present)) answerStatus(replica, answer, "ok");
  else if (covers(inFlight)) awaitCommit(role, inFlight!.last, answerFenced);
  else if (present.epoch === 0 && windows.size >= windowsMax) {
    answerStatus(replica, answer, "not_now");
  } else propose(replica, role, { kind: "fence", branch, epoch, generation }, answerFenced);
  retireDead(replica, role);
}

/** A shard looks for deleted volumes' dedup windows each time it has gained this many windows. */
const retireStep = 256;
/** The most dedup windows removed in one batch: as many as fences can add meanwhile. */
const retiredAtOnceMax = pipelineOpsMax;

/**
 * Removes the dedup windows of deleted volumes. Only fences add windows, so it is enough to do this
 * on each fence. A late write then finds no window and changes nothing.
 */
function retireDead(replica: Replica, role: Primary): void {
  const { windows } = replica.metadata;
  if (role.retiringCount > 0 || windows.size < role.retireFromCount) return;
  // With a full log these entries would queue, and block the shard's later fences.
  if (replica.effects.isLogShort()) return;
  const dead = [...windows.branches()].filter((branch) => replica.effects.isDead(branch));
  role.retireFromCount = windows.size - dead.length + retireStep;
  for (const branch of dead.slice(0, retiredAtOnceMax)) {
    role.retiringCount += 1;
    propose(replica, role, { kind: "retire", branch }, () => {
      role.retiringCount -= 1;
    });
  }
}

/** Records a request as cancelled, unless it has already committed. */
export function onCancel(replica: Replica, request: MapCancelRequest, answer: Answer): void {
  const role = leadingForNew(replica, request, answer);
  if (role === null) return;
  const answerCancelled = answerWhenCommitted(replica, role, answer);
  propose(replica, role, { ...request, kind: "cancel" }, answerCancelled);
}
