import {
  type ClusterState,
  type JournalRecord,
  volumeByUuid,
} from "../../brick/cluster/cluster-state.ts";
import { newestRecoveryPoint } from "../../brick/cluster/recovery-points.ts";
import { isCrowded } from "../state/limits/shares.ts";
import { tenantOf } from "../state/limits/usage.ts";
import { isInconsistent } from "../state/mirrors/mirror-rules.ts";
import { hasEnded, thinned } from "../state/snapshots/journal-commands.ts";
import { snapshotObstacle } from "../state/snapshots/snapshot-commands.ts";

/** Decides when journals get recovery points, and when they are trimmed. */

/**
 * Volumes that are due for a recovery point. `changed` holds those written since their last one.
 * All intervals are aligned, so that several volumes can get one mutually consistent recovery
 * point.
 */
export function recoveryPointsDue(
  state: ClusterState,
  { nowMs, changed }: { readonly nowMs: number; readonly changed: ReadonlySet<string> },
): string[] {
  const due = Object.entries(state.journals).filter(([uuid, journal]) => {
    const volume = volumeByUuid(state, uuid);
    if (journal.windowMs === 0) return false;
    if (volume === undefined || snapshotObstacle(state, volume) !== null) return false;
    if (isInconsistent(state, uuid) || isCrowded(state, tenantOf(volume))) return false;
    const newest = newestRecoveryPoint(journal);
    if (newest === null) return true;
    const intervalOf = (ms: number) => Math.floor(ms / journal.everyMs);
    const isOver = intervalOf(nowMs) > intervalOf(1000 * newest.clusterS);
    return isOver && (changed.has(uuid) || journal.lines.at(-1)!.branch !== volume.branch);
  });
  return due.map(([uuid]) => uuid);
}

/** Whether the journal has recovery points that have expired, or are too dense for their age. */
export function isTrimDue(journal: JournalRecord, nowMs: number): boolean {
  return hasEnded(journal, nowMs) || thinned(journal, { nowMs }) !== journal;
}
