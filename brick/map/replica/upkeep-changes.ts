import { assert } from "../../assert.ts";
import { replicasOf } from "../../cluster/cluster-state.ts";
import { isTooOld } from "../../cluster/epochs.ts";
import { mergedGeneration } from "../../cluster/flattening.ts";
import { currentFallback } from "../../cluster/records/fallback.ts";
import type { BrickNumber } from "../../sizes.ts";
import {
  type DroppedKey,
  type Hint,
  hintsMax,
  type PreservedRecord,
  preservedBytesMax,
  preservedBytesOf,
  type RewrittenRecord,
} from "../messages/entry-tail.ts";
import { mayListUnasked } from "./latest-holders.ts";
import { isUpToDate } from "./look-up.ts";
import { isGrainChanging } from "./pending-changes.ts";
import { hasPipelineSlot, propose } from "./primary.ts";
import type { Primary, Replica } from "./replica-state.ts";
import { leadingRole } from "./requests.ts";

/**
 * Changes that the primary's own brick proposes, for garbage collection and rewrites. They need no
 * sequence numbers: each is safe to apply twice, or not at all.
 */

/**
 * Whether this replica leads and every other brick of the view has acknowledged it. Its table and
 * pending entries then hold all of the shard's chunk references, apart from its future proposals.
 */
export function isLeadConfirmed(replica: Replica): boolean {
  const { role } = replica;
  if (role.is !== "primary" || !isUpToDate(replica)) return false;
  return [...role.peers.values()].every((peer) => peer.acked);
}

/** Records that nothing reads can wait, so their removal must not outdate a fallback. */
function droppingRole(replica: Replica): Primary | null {
  const role = leadingRole(replica);
  if (role === null || currentFallback(replica.view!) !== undefined) return null;
  return hasPipelineSlot(replica, role) ? role : null;
}

/** Unmaps whole grains that no volume or snapshot reads. False if the caller must retry later. */
export function proposeUnmap(
  replica: Replica,
  run: { branch: number; grain: number; grainCount: number },
): boolean {
  const role = droppingRole(replica);
  if (role === null) return false;
  propose(replica, role, { ...run, kind: "unmap" }, () => {});
  return true;
}

/** Removes up to `droppedKeysMax` map records that nothing reads. False means retry later. */
export function proposeDrop(
  replica: Replica,
  branch: number,
  dropped: readonly DroppedKey[],
): boolean {
  const role = droppingRole(replica);
  if (role === null) return false;
  propose(replica, role, { kind: "drop", branch, dropped }, () => {});
  return true;
}

/** Whether a flattening's branch can take more records, and the table has all that it has got. */
export function mayProposeMerged(replica: Replica, branch: number): boolean {
  const role = leadingRole(replica);
  if (role === null || !isLeadConfirmed(replica) || role.preserving.has(branch)) return false;
  const { effects, view } = replica;
  // A replica that the shard falls back to would lack the records that have replaced the origins.
  if (view!.fallback !== undefined) return false;
  return hasPipelineSlot(replica, role) && effects.spaceIn(replicasOf(view!)) === "space";
}

/**
 * Adds records to a flattening's branch. They are stored as past records, so that walks reach them
 * after all of their sources, as they reach a past record after the present one that it was.
 */
export function proposeMerged(
  replica: Replica,
  branch: number,
  preserved: readonly PreservedRecord[],
  committed: () => void,
): void {
  const { role } = replica;
  assert(role.is === "primary");
  const draft = { kind: "preserve", branch, generation: mergedGeneration, preserved } as const;
  propose(replica, role, draft, committed);
  replica.effects.counters.mergedRecords += preserved.length;
}

interface Hints {
  readonly branch: number;
  readonly hints: readonly Hint[];
  /** Whether the brick has confirmed its copy. By default, each steady brick has. */
  readonly hasAnswered?: (hint: Hint, brick: BrickNumber) => boolean;
}

/**
 * Records the bricks that hold chunks, in one entry. They were asked in `gcEpoch` or later. False
 * if it cannot be proposed now, or would bring back a holder that nobody vouches for.
 */
export function proposeHints(
  replica: Replica,
  { branch, hints, hasAnswered = (_hint, brick) => replica.effects.isSteady(brick) }: Hints,
  gcEpoch: number,
  committed = () => {},
): boolean {
  assert(hints.length >= 1 && hints.length <= hintsMax);
  const role = leadingRole(replica);
  if (role === null || !hasPipelineSlot(replica, role)) return false;
  if (isTooOld(gcEpoch, replica.effects.gcEpoch())) return false;
  const isVouchedFor = (hint: Hint) =>
    hint.holders.every(
      (brick) =>
        hasAnswered(hint, brick) || mayListUnasked(replica, { branch, ...hint }, hint, brick),
    );
  if (!hints.every(isVouchedFor)) return false;
  propose(replica, role, { kind: "rehint", branch, hints }, committed);
  return true;
}

/**
 * Replaces a grain's records with equivalent ones whose new chunks were stored in `gcEpoch`. The
 * caller must build them from the table with no await in between. They may commit separately;
 * `committed` is called after the last.
 */
export function proposeRewrite(
  replica: Replica,
  { branch, grain, records }: { branch: number; grain: number; records: RewrittenRecord[] },
  gcEpoch: number,
  committed: () => void,
): "proposed" | "changed" | "not_now" | "stale" {
  const role = leadingRole(replica);
  if (role === null || !hasPipelineSlot(replica, role)) return "not_now";
  if (replica.effects.spaceIn(replicasOf(replica.view!)) !== "space") return "not_now";
  // A rewrite would undo any in-flight change to the grain.
  if (records.length === 0 || isGrainChanging(replica, branch, grain)) return "changed";
  if (isTooOld(gcEpoch, replica.effects.gcEpoch())) return "stale";
  const entries: RewrittenRecord[][] = [[]];
  let bytes = 0;
  for (const record of records) {
    bytes += preservedBytesOf(record);
    if (bytes <= preservedBytesMax) entries.at(-1)!.push(record);
    else {
      entries.push([record]);
      bytes = preservedBytesOf(record);
    }
  }
  for (const rewritten of entries) {
    const done = rewritten === entries.at(-1) ? committed : () => {};
    propose(replica, role, { kind: "rewrite", branch, grain, rewritten }, done);
  }
  return "proposed";
}
