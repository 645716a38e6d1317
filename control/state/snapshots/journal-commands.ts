import { z } from "zod";
import {
  type ClusterState,
  type JournalLine,
  type JournalRecord,
  type PendingSnapshot,
  type SnapshotVolume,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import { epochsToWait } from "../../../brick/cluster/epochs.ts";
import { liveGrace } from "../../../brick/cluster/records/keep-rule.ts";
import {
  decodeRecoveryPoints,
  encodeRecoveryPoints,
  newestRecoveryPoint,
  type RecoveryPoint,
  withRecoveryPoint,
} from "../../../brick/cluster/recovery-points.ts";
import { isSpaceComing } from "../../../brick/cluster/space-freed.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { addingCommand, type CommandIn, counter, id128, leaderCommand } from "../command-row.ts";
import { limits } from "../limits/limits.ts";
import { endsGrace, graceMs } from "../schedules/grace.ts";
import { journalRule } from "./snapshot-schema.ts";

/**
 * A journal provides point-in-time recovery of a volume. Its recovery points are unnamed snapshots
 * that are thinned out with age. Ages are in cluster time, so neither a wrong clock nor weeks of
 * downtime make them expire.
 */

const minuteS = 60;
const hourS = 60 * minuteS;
const dayS = 24 * hourS;
/** Among recovery points older than `ageS`, only the last in each interval of `slotS` is kept. */
const thinning = [
  { ageS: dayS, slotS: 10 * minuteS },
  { ageS: hourS, slotS: minuteS },
] as const;

export const journalCommands = {
  /** A null rule turns the journal off. Its recovery points go when the grace period ends. */
  setJournal: addingCommand(setJournal, { uuid: id128, journal: journalRule.nullable(), graceMs }),
  /**
   * Drops expired recovery points. Only 1.0.0-rc.1 gives a `beforeMs` (cluster time) other than 0,
   * which drops all older ones to free space or quota.
   */
  trimJournals: leaderCommand(trimJournals, {
    uuids: z.array(id128).min(1).max(limits.journals.max).readonly(),
    beforeMs: counter,
    forQuota: z.literal(true).optional(),
  }),
};
type CommandOf<Type> = CommandIn<typeof journalCommands, Type>;

function setJournal(state: ClusterState, command: CommandOf<"setJournal">): Applied {
  const { uuid, journal, graceMs } = command;
  const volume = volumeByUuid(state, uuid);
  if (volume === undefined) {
    return refuse(state, "unknown", `cannot set the journal of volume ${uuid}: there is none`);
  }
  const { [uuid]: known, ...others } = state.journals;
  const nowMs = state.clusterTimeMs;
  const rule = journal ?? { windowMs: 0, everyMs: known?.everyMs ?? 0 };
  const isSame = (known?.windowMs ?? 0) === rule.windowMs && (known?.everyMs ?? 0) === rule.everyMs;
  if (isSame && !endsGrace(known, nowMs, graceMs)) {
    const what = journal === null ? "no journal" : "this journal already";
    return refuse(state, "no_change", `volume ${volume.name} has ${what}`);
  }
  const lines = known?.lines ?? [];
  const former = lines.length === 0 ? 0 : windowInForce(known!, nowMs);
  const isShorter = graceMs !== undefined && former > rule.windowMs;
  const changed = {
    lines,
    ...rule,
    ...(isShorter && { grace: { former, untilMs: nowMs + graceMs } }),
  };
  if (hasEnded(changed, nowMs)) return done({ ...state, journals: others });
  return done({ ...state, journals: { ...others, [uuid]: thinned(changed, { nowMs }) } });
}

function windowInForce(journal: JournalRecord, nowMs: number): number {
  return liveGrace(journal, nowMs)?.former ?? journal.windowMs;
}

/** Whether the journal is turned off, and its grace period is over. */
export function hasEnded(journal: JournalRecord, nowMs: number): boolean {
  return windowInForce(journal, nowMs) === 0;
}

function trimJournals(state: ClusterState, command: CommandOf<"trimJournals">): Applied {
  const { uuids, beforeMs } = command;
  const nowMs = state.clusterTimeMs;
  const changed = uuids.flatMap((uuid) => {
    const journal = state.journals[uuid];
    const after = journal && thinned(journal, { nowMs, beforeMs });
    return after === journal && !(after && hasEnded(after, nowMs)) ? [] : [[uuid, after!] as const];
  });
  if (changed.length === 0) {
    return refuse(state, "no_change", "the journals have no expired recovery points");
  }
  const journals = { ...state.journals, ...Object.fromEntries(changed) };
  for (const [uuid, journal] of changed) if (hasEnded(journal, nowMs)) delete journals[uuid];
  const after = { ...state, journals };
  if (command.forQuota) return done(after);
  // If an earlier trim is still waiting for garbage collection, do not restart that wait.
  if (beforeMs === 0 || isSpaceComing(state.journalSpaceFreed, nowMs)) return done(after);
  const epoch = state.gcEpoch + epochsToWait;
  return done({ ...after, journalSpaceFreed: { atMs: nowMs, epoch, markedMs: 0 } });
}

/** Adds the recovery point to the journals of its volumes. */
export function withRecoveryPoints(
  state: ClusterState,
  { volumes }: PendingSnapshot,
): ClusterState {
  const nowMs = state.clusterTimeMs;
  const clusterS = Math.floor(nowMs / 1000);
  const wallS = Math.ceil(state.wallTimeMs / 1000);
  const journals = { ...state.journals };
  for (const [uuid, volume] of Object.entries(volumes)) {
    const journal = journals[uuid];
    // The journal was removed while the recovery point was pending.
    if (journal === undefined) continue;
    const recoveryPoint = { generation: volume.generation, clusterS, wallS };
    const longer = { ...journal, lines: linesWith(journal.lines, volume, recoveryPoint) };
    // Thin the journal at most once a minute: little expires in between.
    const minuteOf = (atS = 0) => Math.floor(atS / minuteS);
    const isSame = minuteOf(newestRecoveryPoint(journal)?.clusterS) === minuteOf(clusterS);
    journals[uuid] = isSame ? longer : thinned(longer, { nowMs });
  }
  return { ...state, journals };
}

function linesWith(
  lines: readonly JournalLine[],
  { branch, origins, sizeBytes }: SnapshotVolume,
  recoveryPoint: RecoveryPoint,
): JournalLine[] {
  const last = lines.at(-1);
  if (last?.branch !== branch || last.sizeBytes !== sizeBytes) {
    return [
      ...lines,
      { branch, origins, sizeBytes, recoveryPoints: encodeRecoveryPoints([recoveryPoint]) },
    ];
  }
  return [...lines.slice(0, -1), withRecoveryPoint(last, recoveryPoint)];
}

/**
 * Applies retention to the journal. A recovery point represents the volume until the next one, so
 * the newest is always kept, and so is the last one before the retention period.
 */
export function thinned(
  journal: JournalRecord,
  { nowMs, beforeMs = 0 }: { readonly nowMs: number; readonly beforeMs?: number },
): JournalRecord {
  const nowS = nowMs / 1000;
  const horizonS = Math.max(nowMs - windowInForce(journal, nowMs), beforeMs) / 1000;
  const lines: JournalLine[] = [];
  let next: RecoveryPoint | null = null;
  for (const line of journal.lines.toReversed()) {
    const recoveryPoints = decodeRecoveryPoints(line.recoveryPoints);
    const kept: RecoveryPoint[] = [];
    for (const recoveryPoint of recoveryPoints.toReversed()) {
      if (next !== null && (next.clusterS <= horizonS || isSameSlot(recoveryPoint, next, nowS)))
        continue;
      kept.push(recoveryPoint);
      next = recoveryPoint;
    }
    if (kept.length === recoveryPoints.length) lines.push(line);
    else if (kept.length > 0) {
      lines.push({ ...line, recoveryPoints: encodeRecoveryPoints(kept.toReversed()) });
    }
  }
  const isSame = lines.every((line, index) => line === journal.lines.at(-1 - index));
  if (isSame && lines.length === journal.lines.length) return journal;
  return { ...journal, lines: lines.toReversed() };
}

/** Whether thinning drops this recovery point, because the next is in the same time interval. */
function isSameSlot(recoveryPoint: RecoveryPoint, next: RecoveryPoint, nowS: number): boolean {
  const slotS = thinning.find(({ ageS }) => nowS - recoveryPoint.clusterS > ageS)?.slotS;
  if (slotS === undefined) return false;
  return Math.floor(recoveryPoint.clusterS / slotS) === Math.floor(next.clusterS / slotS);
}
