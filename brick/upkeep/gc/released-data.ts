import {
  type ClusterState,
  keptVolumes,
  type SnapshotRecord,
} from "../../cluster/cluster-state.ts";
import type { Flattening } from "../../cluster/flattening.ts";
import { backupSnapshotIds } from "../../cluster/records/backups.ts";
import { transferSuffix } from "../../cluster/transfer-names.ts";

/**
 * How a change of the cluster state released data, without any entry in the map's log:
 *
 * - `brief`: a mirror dropped a snapshot within seconds. It kept only what was overwritten in that
 *   time, which the map has counted as garbage already;
 * - `expired`: END dropped what it had kept for a schedule, journal, backup, mirror or export, or a
 *   flattening replaced origins;
 * - `deleted`: an operator or a lack of space removed something, so the space is needed soon;
 * - `surplus`: a volume's number of copies was reduced.
 */
export type Release = "brief" | "expired" | "deleted" | "surplus";

/** The kinds of release, starting with the one that needs the most garbage collection. */
const byWeight: readonly Release[] = ["surplus", "deleted", "expired", "brief"];
const briefMsMax = 5000;

/** The most significant release between two cluster states, or null if nothing was released. */
export function releaseBetween(before: ClusterState, after: ClusterState): Release | null {
  const releases = [
    releaseOfVolumes(before, after),
    releaseOfSnapshots(before, after),
    releaseOfJournals(before, after),
    releaseOfFlattenings(before, after),
  ];
  return byWeight.find((release) => releases.includes(release)) ?? null;
}

function releaseOfVolumes(before: ClusterState, after: ClusterState): Release | null {
  if (before.volumes === after.volumes && before.deleted === after.deleted) return null;
  const kept = new Map(keptVolumes(after).map((volume) => [volume.uuid, volume]));
  let release: Release | null = null;
  for (const { uuid, name, copies, branch } of keptVolumes(before)) {
    const volume = kept.get(uuid);
    if (volume !== undefined && volume.copies < copies) return "surplus";
    // A rollback gives the volume a new branch (line of history), which releases the old data.
    if (volume?.branch === branch) continue;
    release = name.endsWith(transferSuffix("export", uuid)) ? (release ?? "expired") : "deleted";
  }
  return release;
}

function releaseOfSnapshots(before: ClusterState, after: ClusterState): Release | null {
  if (before.snapshots === after.snapshots) return null;
  const kept = new Set(after.snapshots.map(({ id }) => id));
  const gone = before.snapshots.filter(({ id }) => !kept.has(id));
  if (gone.length === 0) return null;
  const ofMirrors = Object.values(before.mirrors).flatMap((it) => [it.snapshot, it.recovery]);
  const isBrief = ({ id, takenMs }: SnapshotRecord) =>
    ofMirrors.includes(id) && after.wallTimeMs - takenMs <= briefMsMax;
  if (gone.every(isBrief)) return "brief";
  // If backups still name a snapshot, an operator or a lack of space has deleted it.
  const [named, stillNamed] = [backupSnapshotIds(before), backupSnapshotIds(after)];
  const isRoutine = ({ id, scheduled }: SnapshotRecord) =>
    scheduled || ofMirrors.includes(id) || (named.has(id) && !stillNamed.has(id));
  return gone.every(isRoutine) ? "expired" : "deleted";
}

function releaseOfFlattenings(before: ClusterState, after: ClusterState): Release | null {
  const isOver = ({ branch }: Flattening) => !after.flattenings?.some((it) => it.branch === branch);
  return before.flattenings?.some(isOver) ? "expired" : null;
}

function releaseOfJournals(before: ClusterState, after: ClusterState): Release | null {
  if (before.journals === after.journals) return null;
  const isEnded = Object.keys(before.journals).some((uuid) => !(uuid in after.journals));
  const isShortened = before.journalSpaceFreed?.atMs !== after.journalSpaceFreed?.atMs;
  return isEnded || isShortened ? "deleted" : "expired";
}
