import { type ClusterState, keptVolumes } from "../../cluster/cluster-state.ts";
import {
  currentFallback,
  type Fallback,
  type FallbackLogEnd,
  fallbackStartsMax,
} from "../../cluster/records/fallback.ts";
import type { Entry } from "../messages/entry.ts";
import { type MergePlan, planMerge, type ReplicaReport } from "./merge-plan.ts";
import { sharedTo } from "./replica-metadata.ts";
import type { Primary, Replica } from "./replica-state.ts";
import { firstGeneration } from "./windows.ts";

/**
 * A replica that was down may lead again without the bricks that went on, if they have changed
 * nothing. For that, a primary with a fallback commits only what it has inherited. Before it
 * commits more, it has the cluster state note that the fallback is outdated.
 *
 * Reads and snapshots need fences, and change nothing. So fences take effect without a commit, and
 * a shard that falls back makes them again from the cluster state.
 */

/** With more entries waiting, the fallback is given up, so that they do not fill the pipeline. */
const heldOpsMax = 512;

/** Whether the primary may answer from its table, as far as the fallback is concerned. */
export function isLogEndNoted({ view }: Replica): boolean {
  const fallback = currentFallback(view!);
  return fallback === undefined || fallback.logEnd !== undefined;
}

/**
 * How far the primary may commit, if all replicas have the log up to `durableOp`. Asks for the note
 * that the cluster state needs next. Entries up to `fencesToOp` may take effect uncommitted.
 */
export function commitLimits(
  replica: Replica,
  role: Primary,
  fallback: Fallback,
  durableOp: number,
): { commitOp: number; fencesToOp: number } {
  const { metadata, pending } = replica;
  const nothing = { commitOp: 0, fencesToOp: 0 };
  if (durableOp < role.startOp) return nothing;
  const logEnd = fallback.logEnd ?? inheritedLog(replica, fallback);
  let op = Math.max(logEnd.op, metadata.commitOp, role.effectiveOp);
  while (op < durableOp && mayWait(pending.get(op + 1)!, role)) op += 1;
  // A disk that ignores flushes can shorten the log. New entries then have the inherited ops.
  const isShortened = role.startOp < logEnd.op;
  const isOutdated = op < durableOp || op - logEnd.op > heldOpsMax || isShortened;
  if (isOutdated) note(replica, role, null);
  else if (fallback.logEnd === undefined) note(replica, role, logEnd);
  if (fallback.logEnd === undefined || isShortened) return nothing;
  return { commitOp: logEnd.op, fencesToOp: op };
}

function inheritedLog({ metadata: { starts } }: Replica, { view }: Fallback): FallbackLogEnd {
  const later = starts.filter((start) => start.view > view);
  const op = Math.min(...later.map(({ lastOp }) => lastOp));
  return { op, starts: starts.slice(-fallbackStartsMax) };
}

/** Whether the entry can stay pending. The rehints are those that begin a view. */
function mayWait({ kind, op }: Entry, { startOp, hintedOp }: Primary): boolean {
  if (kind === "rehint") return op <= Math.max(startOp, hintedOp);
  return kind === "fence" || kind === "retire";
}

/** Submits one note at a time. Whatever its outcome, the primary then looks again. */
function note(replica: Replica, role: Primary, logEnd: FallbackLogEnd | null): void {
  if (role.isNoting) return;
  role.isNoting = true;
  const { shard, view, effects } = replica;
  effects.submit({ type: "noteFallback", shard, view: view!.view, logEnd }, () => {
    role.isNoting = false;
  });
}

/** The fences that a shard which has fallen back may lack: those of attachments and snapshots. */
export function lostFences(state: ClusterState, { shard, view, metadata, effects }: Replica) {
  const cuts = Object.values(state.pendingSnapshots);
  return keptVolumes(state).flatMap(({ uuid, branch, shards, generation: newest }) => {
    if (!shards.includes(shard) || effects.isDead(branch)) return [];
    // A snapshot that is being taken must begin its generation itself, while it holds answers.
    const begun = cuts.flatMap(({ volumes }) => volumes[uuid]?.generation ?? []);
    const generation = Math.min(newest, ...begun.map((pending) => pending - 1));
    const epoch = state.attachments[uuid]?.epoch ?? 0;
    // While there is a fallback, a window may show a fence that is no longer in the log.
    const known = view!.fallback === undefined ? metadata.windows.get(branch) : undefined;
    const isKnown =
      epoch <= (known?.epoch ?? 0) && generation <= (known?.generation ?? firstGeneration);
    return isKnown ? [] : { branch, epoch: Math.max(epoch, 1), generation };
  });
}

/**
 * Plans to go on with one replica of the fallback's view. It is `current` if it lacks nothing that
 * was committed or answered. An `outdated` one is taken only with `acceptsLoss`, and gets what
 * the other reports add to it.
 */
export function planFallback(
  fallback: Fallback,
  reports: readonly ReplicaReport[],
  acceptsLoss: boolean,
): { plan: MergePlan; fallsBack: "current" | "outdated" } | null {
  const { bricks, logEnd, isOutdated } = fallback;
  const complete = reports
    .filter((it) => bricks.includes(it.brick) && !it.damaged && it.baseOp === it.commitOp)
    // A replica that was emptied has accepted no view, and must not pass for the shard's content.
    .filter(({ accepted }) => accepted > 0)
    .sort((a, b) => b.accepted - a.accepted || b.lastOp - a.lastOp);
  const alone = (report: ReplicaReport, fallsBack: "current" | "outdated") => {
    const decision = planMerge([], [report], true);
    return decision.ok ? { plan: decision.plan, fallsBack } : null;
  };
  for (const report of isOutdated ? [] : complete) {
    if (logEnd === undefined) return alone(report, "current");
    // Hosts may have read that the entries behind that end are absent.
    const lastOp = Math.max(logEnd.op, report.commitOp);
    if (sharedTo(report, logEnd.starts) >= logEnd.op)
      return alone({ ...report, lastOp }, "current");
  }
  const [newest] = complete;
  if (!acceptsLoss || newest === undefined) return null;
  // Another brick of the machine may have stood in for a while, and logged later writes.
  const merge = planMerge(
    [],
    reports.filter(({ damaged }) => !damaged),
    true,
  );
  const isMerged = merge.ok && complete.some(({ brick }) => brick === merge.plan.leader);
  const older = isMerged
    ? ({ plan: merge.plan, fallsBack: "outdated" } as const)
    : alone(newest, "outdated");
  // A replica with later commits would refuse the new view as a fork.
  return older && reports.every(({ commitOp }) => commitOp <= older.plan.endOp) ? older : null;
}
