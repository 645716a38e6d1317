import {
  type ClusterState,
  type JournalRecord,
  volumeByUuid,
} from "../../brick/cluster/cluster-state.ts";
import { decodeRecoveryPoints, newestRecoveryPoint } from "../../brick/cluster/recovery-points.ts";
import { isSpaceComing } from "../../brick/cluster/space-freed.ts";
import type { CommandOf } from "../state/commands.ts";
import { earlyFreeShareMin, isShortOfSpace } from "../state/free-space.ts";
import { thinned } from "../state/journal-commands.ts";
import { cutObstacle } from "../state/snapshot-commands.ts";

/** When journals take recovery points, and when they give way. */

/** Journals lose this share of the time that they reach back, unless writes are about to fail. */
const shortenedShare = 1 / 4;

/**
 * Volumes whose journals need a recovery point now. `changed` are those that were changed since
 * their last one. Their intervals begin at the same time, so that recovery points of several
 * volumes can be taken together, and fit each other.
 */
export function recoveryPointsDue(
  state: ClusterState,
  { nowMs, changed }: { readonly nowMs: number; readonly changed: ReadonlySet<string> },
): string[] {
  const due = Object.entries(state.journals).filter(([uuid, journal]) => {
    const volume = volumeByUuid(state, uuid);
    if (volume === undefined || cutObstacle(state, volume) !== null) return false;
    const newest = newestRecoveryPoint(journal);
    if (newest === null) return true;
    const intervalOf = (ms: number) => Math.floor(ms / journal.everyMs);
    const isOver = intervalOf(nowMs) > intervalOf(1000 * newest.clusterS);
    return isOver && (changed.has(uuid) || journal.lines.at(-1)!.branch !== volume.branch);
  });
  return due.map(([uuid]) => uuid);
}

/**
 * Whether the journal has recovery points that have come too close together, or too old, with time.
 */
export function isTrimDue(journal: JournalRecord, nowMs: number): boolean {
  return thinned(journal, { nowMs }) !== journal;
}

/**
 * Shortens the journals that reach back furthest while space is short, and then waits until that
 * space is free. If hosts write faster than that, every journal loses all but its newest recovery
 * point.
 */
export function journalsShortened(
  state: ClusterState,
  nowMs: number,
): CommandOf<"trimJournals"> | null {
  if (!isShortOfSpace(state, earlyFreeShareMin)) return null;
  const isUrgent = isShortOfSpace(state);
  if (!isUrgent && isSpaceComing(state.journalSpaceFreed, nowMs)) return null;
  // A journal's oldest recovery point can go from the time of its second one on.
  const seconds = Object.entries(state.journals).flatMap(([uuid, { lines }]) => {
    const [, second] = lines
      .slice(0, 2)
      .flatMap(({ recoveryPoints }) => decodeRecoveryPoints(recoveryPoints));
    return second === undefined ? [] : [{ uuid, atMs: 1000 * second.clusterS }];
  });
  if (seconds.length === 0) return null;
  const oldestMs = Math.min(...seconds.map(({ atMs }) => atMs));
  const share = isUrgent ? 1 : shortenedShare;
  const beforeMs = Math.floor(oldestMs + share * Math.max(0, nowMs - oldestMs));
  const uuids = seconds.filter(({ atMs }) => atMs <= beforeMs).map(({ uuid }) => uuid);
  return { type: "trimJournals", uuids, beforeMs };
}
