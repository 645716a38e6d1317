import type { ArchiveRunRecord } from "../../brick/cluster/backup-status.ts";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { withoutVolumes } from "./schedule-commands.ts";

/**
 * The snapshots that archive runs take for themselves. One stays while its run reads it, and then
 * until a newer archive of each of its volumes is there: the next run compares with it.
 */

export function runReading(
  { archiveRuns }: ClusterState,
  snapshot: string,
): ArchiveRunRecord | undefined {
  return Object.values(archiveRuns).find((run) => run.snapshot === snapshot);
}

/** The state after a change, without snapshots that archives needed before and need no more. */
export function withoutIdleSnapshots(before: ClusterState, after: ClusterState): ClusterState {
  const needed = neededIds(after);
  const idle = new Set([...neededIds(before)].filter((id) => !needed.has(id)));
  if (idle.size === 0) return after;
  const isKept = ({ id, lockedUntilMs }: ClusterState["snapshots"][number]) =>
    !idle.has(id) || lockedUntilMs > after.clusterTimeMs;
  return { ...after, snapshots: after.snapshots.filter(isKept) };
}

function neededIds({ archiveRuns, archived }: ClusterState): Set<string> {
  return new Set([...Object.values(archiveRuns), ...archived].map(({ snapshot }) => snapshot));
}

/** Forgets the archives of a volume that was destroyed. They stay in their repositories. */
export function withoutArchivesOf(state: ClusterState, uuid: string): ClusterState {
  const { archiveSchedules, archiveRuns, archived } = state;
  const runs = Object.values(archiveRuns);
  const isKnown = [...archiveSchedules, ...runs].some(({ uuids }) => uuids.includes(uuid));
  if (!isKnown && archived.every((archive) => archive.uuid !== uuid)) return state;
  const left = withoutVolumes(runs, [uuid]).map((run) => [run.id, run] as const);
  return withoutIdleSnapshots(state, {
    ...state,
    archiveSchedules: withoutVolumes(archiveSchedules, [uuid]),
    archiveRuns: Object.fromEntries(left),
    archived: archived.filter((archive) => archive.uuid !== uuid),
  });
}
