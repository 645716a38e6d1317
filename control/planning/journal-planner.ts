import {
  type ClusterState,
  type JournalRecord,
  keptVolumes,
  volumeByUuid,
} from "../../brick/cluster/cluster-state.ts";
import { quotaPercents, reachedPercent } from "../../brick/cluster/records/projects.ts";
import { decodeRecoveryPoints, newestRecoveryPoint } from "../../brick/cluster/recovery-points.ts";
import type { CommandOf } from "../state/commands.ts";
import { isCrowded } from "../state/limits/shares.ts";
import { tenantOf } from "../state/limits/usage.ts";
import { isInconsistent } from "../state/mirrors/mirror-rules.ts";
import { thinned } from "../state/snapshots/journal-commands.ts";
import { snapshotObstacle } from "../state/snapshots/snapshot-commands.ts";

/** Decides when journals get recovery points, and when they give way to a quota. */

/** The share of its time span that is cut from a journal per step. */
const shortenedShare = 1 / 4;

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
  return thinned(journal, { nowMs }) !== journal;
}

/**
 * One step for each project that has nearly used up its quota. A full project is no more urgent:
 * its writes are refused, and its history may be needed to undo what has filled it.
 */
export function journalsShortenedForQuotas(
  state: ClusterState,
  nowMs: number,
): CommandOf<"trimJournals">[] {
  return Object.values(state.projects).flatMap((project) => {
    if (reachedPercent(project) < quotaPercents.journals) return [];
    const own = keptVolumes(state).filter((volume) => volume.project === project.name);
    const uuids = new Set(own.map(({ uuid }) => uuid));
    const journals = Object.entries(state.journals).filter(([uuid]) => uuids.has(uuid));
    const trim = shortened(journals, nowMs);
    return trim === null ? [] : [{ ...trim, forQuota: true as const }];
  });
}

function shortened(
  journals: readonly [string, JournalRecord][],
  nowMs: number,
): CommandOf<"trimJournals"> | null {
  // The cutoff must reach a journal's second-oldest recovery point before the oldest is dropped.
  const seconds = journals.flatMap(([uuid, { lines }]) => {
    const [, second] = lines
      .slice(0, 2)
      .flatMap(({ recoveryPoints }) => decodeRecoveryPoints(recoveryPoints));
    return second === undefined ? [] : [{ uuid, atMs: 1000 * second.clusterS }];
  });
  if (seconds.length === 0) return null;
  const oldestMs = Math.min(...seconds.map(({ atMs }) => atMs));
  const beforeMs = Math.floor(oldestMs + shortenedShare * Math.max(0, nowMs - oldestMs));
  const uuids = seconds.filter(({ atMs }) => atMs <= beforeMs).map(({ uuid }) => uuid);
  return { type: "trimJournals", uuids, beforeMs };
}
