import { replicasOf, type ShardView } from "../../cluster/cluster-state.ts";
import type { BrickNumber } from "../../sizes.ts";
import { forkedAt, type OverlayInterval, sharedTo, type ViewStart } from "./replica-metadata.ts";
import type { WindowsImage } from "./windows.ts";

/** A brick's report of its replica for a recovery. It now ignores views below `promised`. */
export interface ReplicaReport {
  readonly brick: BrickNumber;
  readonly promised: number;
  readonly accepted: number;
  readonly baseOp: number;
  readonly overlays: readonly OverlayInterval[];
  readonly commitOp: number;
  readonly lastOp: number;
  /** The brick holds the entries from this op to `lastOp`. */
  readonly pendingFrom: number;
  readonly damaged: boolean;
  /** Ops up to this one are known to have committed, but the brick's log lacks them. */
  readonly lostToOp?: number;
  readonly windows: WindowsImage;
  readonly starts: readonly ViewStart[];
  /** The brick has no space for a checkpoint, so it can lead only if it has nothing to merge. */
  readonly noSpace?: boolean;
}

/** A recovery plan: the steps that bring the table of brick `leader` to the end of the log. */
export interface MergePlan {
  readonly leader: BrickNumber;
  readonly endOp: number;
  readonly steps: readonly MergeStep[];
  /** The request dedup windows as they were after log entry `windowsOp`. */
  readonly windows: WindowsImage;
  readonly windowsOp: number;
  /** The newest view that the merged log has accepted. */
  readonly accepted: number;
  readonly starts: readonly ViewStart[];
}

export interface MergeStep {
  readonly kind: "overlay" | "entries";
  readonly from: BrickNumber;
  readonly firstOp: number;
  readonly lastOp: number;
}

export type MergeDecision = { ok: true; plan: MergePlan } | { ok: false; reason: string };

/**
 * Decides whether the bricks' reports suffice to recover a shard, and plans the merge of their logs
 * (docs/internals/replication.md, "Recovery"). `views` are the shard's recent views, oldest first.
 * `allReported` means that every brick of these views has reported, except failed ones.
 */
export function planMerge(
  views: readonly ShardView[],
  reports: readonly ReplicaReport[],
  allReported: boolean,
): MergeDecision {
  const sound = reports.filter((report) => !report.damaged);
  if (!allReported) {
    for (const view of views) {
      const bricks = replicasOf(view);
      if (!sound.some((report) => bricks.includes(report.brick))) {
        const text = `view ${view.view} (bricks ${bricks.join(", ")}) has no undamaged reporter`;
        return { ok: false, reason: text };
      }
    }
  }
  const usable = allReported ? reports : sound;
  if (usable.length === 0) return { ok: false, reason: "no brick has reported" };
  const outdated = whyOutdated(views, reports, usable);
  if (outdated !== null) return { ok: false, reason: outdated };
  const history = historyOf(usable);
  // Continuing from before a hole in the log would silently lose acknowledged writes.
  const committedOp = Math.max(...usable.map(({ lostToOp = 0 }) => lostToOp));
  if (history.endOp < committedOp)
    return { ok: false, reason: lacking(history.endOp, committedOp) };
  let reason = "";
  let withoutSpace: MergePlan | null = null;
  for (const base of history.bases) {
    const steps = cover(base.baseOp, history);
    if (typeof steps === "string") {
      reason ||= steps;
      continue;
    }
    const plan = planFrom(base, steps, history);
    const isOwn = hasOnlyOwnEntries(plan);
    if (base.noSpace !== true || isOwn) return { ok: true, plan };
    withoutSpace ??= plan;
  }
  // A plan whose leader is out of space is the last resort: it is retried until there is space.
  return withoutSpace === null ? { ok: false, reason } : { ok: true, plan: withoutSpace };
}

/**
 * Why the `usable` reports may lack all that a view has committed, or null. Snapshots, clones,
 * backups and gateways rely on those entries, so the shard must not go on without them, even if
 * that view's bricks are gone for good. Any one of them can tell: each commit needed them all.
 */
function whyOutdated(
  views: readonly ShardView[],
  reports: readonly ReplicaReport[],
  usable: readonly ReplicaReport[],
): string | null {
  const hasReported = (member: BrickNumber) => reports.some(({ brick }) => brick === member);
  if (views.every(({ members }) => members.every(hasReported))) return null;
  const joined = views.findLast((view) => usable.some((report) => tookPartIn(view, report)));
  if (joined === undefined) return "no brick that answers has taken part in a recent view";
  const knownView = Math.max(joined.view, ...usable.map(({ accepted }) => accepted));
  const later = views.filter(({ view }) => view > knownView);
  // The list omits a view that includes all bricks of another one, which may be an earlier one.
  const areAllListed = later.length >= views.at(-1)!.view - knownView;
  const silent = (areAllListed ? later : views).find((view) => !replicasOf(view).some(hasReported));
  return silent === undefined ? null : `all bricks of view ${silent.view} are gone`;
}

/**
 * False for a candidate that has not heard from its primary. What it holds is nothing, or dates
 * from an earlier time with the shard, and must not pass for the shard's content.
 */
function tookPartIn({ view, members }: ShardView, { brick, accepted }: ReplicaReport): boolean {
  return accepted > 0 && (accepted >= view || members.includes(brick));
}

/** Whether the leader needs only entries of its own log. Any other step takes a checkpoint. */
export function hasOnlyOwnEntries({ steps, leader }: MergePlan): boolean {
  return steps.every(({ kind, from }) => kind === "entries" && from === leader);
}

/** An inclusive range of op numbers (positions in a shard's log). */
export interface OpRange {
  readonly firstOp: number;
  readonly lastOp: number;
}

/**
 * Plans the merge with the fewest missing ops, to salvage what is left of a shard. A view must
 * never start from this plan. Returns null if there are no reports.
 */
export function planWithGaps(
  reports: readonly ReplicaReport[],
): { plan: MergePlan; gaps: readonly OpRange[] } | null {
  if (reports.length === 0) return null;
  const history = historyOf(reports);
  let best: { plan: MergePlan; gaps: readonly OpRange[]; missing: number } | null = null;
  for (const base of history.bases) {
    const gaps: OpRange[] = [];
    const steps = cover(base.baseOp, history, gaps) as MergeStep[];
    const missing = gaps.reduce((sum, { firstOp, lastOp }) => sum + lastOp + 1 - firstOp, 0);
    if (best !== null && best.missing <= missing) continue;
    best = { plan: planFrom(base, steps, history), gaps, missing };
  }
  return best;
}

interface History {
  readonly newest: ReplicaReport;
  readonly endOp: number;
  readonly logs: readonly SoundReport[];
  /** The reports, most complete base table first: it needs the least from other bricks. */
  readonly bases: readonly ReplicaReport[];
}

/**
 * An entry commits only when every brick of its view has it. So the longest log of the newest
 * accepted view ends where the shard's history does.
 */
function historyOf(reports: readonly ReplicaReport[]): History {
  const newest = winnerOf(reports);
  const endOp = Math.max(newest.lastOp, ...reports.map((report) => report.commitOp));
  // Each other log is usable only as far as it matches the newest log.
  const logs = reports.map((report) => {
    return { ...report, soundTo: report === newest ? endOp : sharedTo(report, newest.starts) };
  });
  const bases = [...reports].sort((a, b) => b.baseOp - a.baseOp || a.brick - b.brick);
  return { newest, endOp, logs, bases };
}

function planFrom(
  base: ReplicaReport,
  steps: readonly MergeStep[],
  { newest, endOp, logs }: History,
): MergePlan {
  const mostCommitted = logs.reduce((a, b) => (b.commitOp > a.commitOp ? b : a));
  return {
    leader: base.brick,
    endOp,
    steps,
    windows: mostCommitted.windows,
    windowsOp: mostCommitted.commitOp,
    accepted: newest.accepted,
    starts: newest.starts,
  };
}

/**
 * Drops reports that diverge from the newest history. A brick that was declared lost may hold
 * committed ops that the shard later continued without.
 */
export function inOneHistory(reports: readonly ReplicaReport[]): readonly ReplicaReport[] {
  if (reports.length === 0) return reports;
  const { starts } = newestOf(reports);
  return reports.filter((report) => forkedAt(report, starts) === null);
}

/** The newest log, unless it has forked from an older one and has committed nothing since. */
function winnerOf(reports: readonly ReplicaReport[]): ReplicaReport {
  const newest = newestOf(reports);
  const followers = inOneHistory(reports);
  const commitOp = Math.max(...followers.map((report) => report.commitOp));
  const ahead = reports.filter(
    (report) => !report.damaged && commitOp <= (forkedAt(report, newest.starts) ?? -1),
  );
  return ahead.length === 0 ? newest : newestOf(ahead);
}

function newestOf(reports: readonly ReplicaReport[]): ReplicaReport {
  return reports.reduce((a, b) => (isNewer(b, a) ? b : a));
}

function isNewer(a: ReplicaReport, b: ReplicaReport): boolean {
  return a.accepted > b.accepted || (a.accepted === b.accepted && a.lastOp > b.lastOp);
}

type SoundReport = ReplicaReport & { readonly soundTo: number };

/**
 * Finds the steps from a base table to the end of the log. If no brick holds the next op, returns
 * an error text or, if `gaps` is given, records the gap there and continues after it.
 */
function cover(baseOp: number, { endOp, logs }: History, gaps?: OpRange[]): MergeStep[] | string {
  const steps: MergeStep[] = [];
  let at = baseOp;
  while (at < endOp) {
    const step = overlayAt(at + 1, logs) ?? entriesAt(at + 1, logs);
    if (step !== null) {
      steps.push(step);
      at = step.lastOp;
    } else if (gaps === undefined) return lacking(at, endOp);
    else {
      const lastOp = Math.min(endOp, nextHeld(at + 1, logs) - 1);
      gaps.push({ firstOp: at + 1, lastOp });
      at = lastOp;
    }
  }
  return steps;
}

function lacking(heldOp: number, endOp: number): string {
  return `no brick that answers holds op ${heldOp + 1} (of ${endOp})`;
}

/** The first op after `op` that some brick holds, or infinity if there is none. */
function nextHeld(op: number, logs: readonly SoundReport[]): number {
  const held = logs.flatMap(({ overlays, pendingFrom, lastOp, soundTo }) => [
    ...overlays.map(({ fromOp }) => fromOp),
    ...(pendingFrom <= Math.min(lastOp, soundTo) ? [pendingFrom] : []),
  ]);
  return Math.min(...held.filter((firstOp) => firstOp > op), Number.POSITIVE_INFINITY);
}

/** Among the reported overlay tables that contain `op`, finds the one that ends latest. */
function overlayAt(op: number, reports: readonly SoundReport[]): MergeStep | null {
  let best: MergeStep | null = null;
  for (const { brick: from, overlays } of reports) {
    for (const { fromOp: firstOp, toOp: lastOp } of overlays) {
      if (firstOp > op || lastOp < op || (best !== null && best.lastOp >= lastOp)) continue;
      best = { kind: "overlay", from, firstOp, lastOp };
    }
  }
  return best;
}

/** Finds the brick that holds the most consecutive log entries from `op` on. */
function entriesAt(op: number, reports: readonly SoundReport[]): MergeStep | null {
  let best: MergeStep | null = null;
  for (const { brick: from, pendingFrom, lastOp: heldTo, soundTo } of reports) {
    const lastOp = Math.min(heldTo, soundTo);
    if (pendingFrom > op || lastOp < op || (best !== null && best.lastOp >= lastOp)) continue;
    best = { kind: "entries", from, firstOp: op, lastOp };
  }
  return best;
}
