import { handoffBranch, ownBranch } from "../../cluster/branch-numbers.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { isGone } from "../../cluster/losses.ts";
import { areTogether } from "../../cluster/placement/failure-domain.ts";
import { copiesFor, isShort } from "../../cluster/placement/redundancy.ts";
import { readPartOf } from "../../map/replica/needed-records.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { type Extent, hasChunk } from "../../map/table/grain.ts";
import { formKeyOf, type HeldChunk } from "../../map/table/stored-parts.ts";
import { fatalSets, lacksFragments } from "../repair/fragment-plan.ts";
import {
  isBeingRaised,
  isRaisedByCoder,
  planRedundancy,
  raiseCause,
} from "../repair/raise-plan.ts";
import { extentsByChunk, repairCause, spreadCause } from "../repair/repair-plan.ts";
import type { Finding } from "./backlog.ts";
import type { CopyRow, RecordFacts } from "./copy-row.ts";

/** Keeps every chunk in the copies that it had, in as many failure domains as possible. */
export const repairRow: CopyRow = {
  name: "repair",
  urgency: "repair",
  counter: "rebalanceBytes",
  goalsIn(state) {
    const goal = repairGoal(state);
    return () => goal;
  },
  // A raise that has ended changes which chunks count as thin or single.
  refreshIn: raiseCause,
  plan(entry, facts) {
    const extents = extentsOf(entry, facts);
    const risks = extents.flatMap((extent) => risksOf(extent, facts));
    return [...risks, ...planChunks("repair", entry, extents, facts)];
  },
  judgeNew(_record, chunk, facts) {
    const { copies, copiesMade } = copiesFor(facts.wanted, chunk);
    if (needsRepair(chunk, facts)) return [{ is: "missed", subject: 0 }, ...risksOf(chunk, facts)];
    const isThin =
      copiesMade < Math.max(2, copies) || areTogether(facts.state, chunk.holders, copies);
    return isThin ? risksOf(chunk, facts) : [];
  },
};

/** Makes the further copies that an operator has asked for (raise-plan.ts). */
export const raiseRow: CopyRow = {
  name: "further copies",
  urgency: "raise",
  counter: "rebalanceBytes",
  goalsIn(state) {
    const raise = raiseCause(state);
    const goal = raise === "" ? null : `${repairGoal(state)};${raise}`;
    return () => goal;
  },
  mayAct: (_state, job) => !job.isRepairing,
  plan: (entry, facts) =>
    isBeingRaised(facts.wanted) ? planChunks("raise", entry, extentsOf(entry, facts), facts) : [],
  judgeNew({ branch }, chunk, facts) {
    const { copies, copiesMade } = copiesFor(facts.wanted, chunk);
    const waits = copiesMade < copies || (isBeingRaised(facts.wanted) && needsRepair(chunk, facts));
    return waits ? [{ is: "waiting", subject: ownBranch(branch) }] : [];
  },
};

function repairGoal(state: ClusterState): string {
  return `${repairCause(state)};${spreadCause(state)}`;
}

function extentsOf({ value }: TableEntry, { replica, isWrittenOff }: RecordFacts): Extent[] {
  return value.extents.filter((it) => hasChunk(it) && !isWrittenOff(replica, formKeyOf(it)));
}

/** A due task counts for the brick whose copy it replaces, and a deferred one for its branch. */
function planChunks(
  work: "repair" | "raise",
  entry: TableEntry,
  extents: readonly Extent[],
  facts: RecordFacts,
): Finding[] {
  const isLeft = (extent: Extent) => isLeftToCoder(entry, extent, facts);
  const tasks = [...extentsByChunk(extents)].flatMap((same) =>
    planRedundancy(work, facts.state, facts.wanted, { grain: entry.grain, extents: same }, isLeft),
  );
  return tasks.map((task): Finding => {
    if (task === "stuck") return { is: "stuck", subject: 0 };
    if ("blockedBytes" in task) {
      const bytes = task.blockedBytes;
      return { is: bytes > 0 ? "blocked" : "waiting", subject: ownBranch(entry.branch), bytes };
    }
    const bytes = task.targets.length * task.chunkBytes;
    return { is: "due", subject: task.from, bytes, move: task };
  });
}

/** The coder skips grains that await their handoff, and extents that nobody reads. */
function isLeftToCoder(entry: TableEntry, extent: Extent, facts: RecordFacts): boolean {
  const { state, branches, replica, wanted } = facts;
  const form = branches.coldFormOf(state, entry.branch)!;
  if (entry.branch === handoffBranch(ownBranch(entry.branch))) return false;
  if (!isRaisedByCoder(state, wanted, form, extent)) return false;
  const { extents = [] } = readPartOf(replica, branches, state, entry) ?? {};
  return extents.some(
    (read) => read.key.equals(extent.key) && isRaisedByCoder(state, wanted, form, read),
  );
}

function needsRepair(chunk: HeldChunk, { state, wanted }: RecordFacts): boolean {
  const copies = copiesFor(wanted, chunk).copiesMade;
  return chunk.dataFragments === undefined
    ? isShort(state, { copies }, chunk.holders)
    : lacksFragments(state, copies, chunk);
}

/** Finds out if the chunk is on a single brick, too few bricks or too few failure domains. */
function risksOf(chunk: HeldChunk, { state, wanted }: RecordFacts): Finding[] {
  const copies = copiesFor(wanted, chunk).copiesMade;
  if (chunk.dataFragments !== undefined) {
    return fatalSets(state, copies, chunk).map((it) => ({ is: "thin", subject: it.join() }));
  }
  const left = chunk.holders.filter((brick) => !isGone(state, brick));
  if (copies === 1 && left.length === 1) return [{ is: "single", subject: left[0]! }];
  const isThin = left.length < Math.max(2, copies) || areTogether(state, left, copies);
  // Skip a chunk with no copy left: the loss check reports it as lost.
  if (!isThin || left.length === 0) return [];
  return [{ is: "thin", subject: left.sort((a, b) => a - b).join() }];
}
