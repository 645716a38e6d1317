import { replicasOf } from "../../cluster/cluster-state.ts";
import { isTooOld } from "../../cluster/epochs.ts";
import type { BrickNumber } from "../../sizes.ts";
import {
  type DroppedKey,
  preservedBytesMax,
  preservedBytesOf,
  type RewrittenRecord,
} from "../messages/entry-tail.ts";
import { isUpToDate } from "./look-up.ts";
import { isGrainChanging } from "./pending-changes.ts";
import { hasPipelineSlot, propose } from "./primary.ts";
import type { Replica } from "./replica-state.ts";
import { leadingRole } from "./requests.ts";

/**
 * Changes that the shard's own brick proposes, for garbage collection and rewrites. They
 * need no sequence: each may land twice, or not at all.
 */

/**
 * Whether this replica's table and pending entries are all that the shard refers to, except for
 * what it will propose itself: it leads, and every other brick of the view has acknowledged that.
 */
export function isLeadConfirmed(replica: Replica): boolean {
  const { role } = replica;
  if (role.is !== "primary" || !isUpToDate(replica)) return false;
  return [...role.peers.values()].every((peer) => peer.acked);
}

/** Unmaps whole grains of a branch that nobody reads; false: not now. */
export function proposeUnmap(
  replica: Replica,
  run: { branch: number; grain: number; grainCount: number },
): boolean {
  const role = leadingRole(replica);
  if (role === null || !hasPipelineSlot(replica, role)) return false;
  propose(replica, role, { ...run, kind: "unmap" }, () => {});
  return true;
}

/** Removes records that nobody reads, at most `droppedKeysMax` of one branch; false: not now. */
export function proposeDrop(
  replica: Replica,
  branch: number,
  dropped: readonly DroppedKey[],
): boolean {
  const role = leadingRole(replica);
  if (role === null || !hasPipelineSlot(replica, role)) return false;
  propose(replica, role, { kind: "drop", branch, dropped }, () => {});
  return true;
}

/** Names the bricks that were found to have a chunk; false: not now. */
export function proposeHolders(
  replica: Replica,
  chunk: {
    branch: number;
    generation: number;
    grain: number;
    key: Buffer;
    holders: readonly BrickNumber[];
  },
  gcEpoch: number,
): boolean {
  const role = leadingRole(replica);
  if (role === null || !hasPipelineSlot(replica, role)) return false;
  if (isTooOld(gcEpoch, replica.effects.gcEpoch())) return false;
  propose(replica, role, { ...chunk, kind: "rehint" }, () => {});
  return true;
}

/**
 * Replaces records of a grain by others with the same content, whose new chunks were stored in
 * `gcEpoch`. The records must be made from the table in this very turn. Each may land without the
 * others. `committed` is called when all have landed.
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
  // The records would undo what an entry in flight does.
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
