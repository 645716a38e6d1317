import { type ClusterState, keptVolumes, type VolumeRecord } from "./cluster-state.ts";

/** The volumes still being restored from this repository, by the backup that each needs. */
export function backupsInUse(
  state: ClusterState,
  repository: string,
): ReadonlyMap<string, VolumeRecord> {
  const used = new Map<string, VolumeRecord>();
  for (const volume of keptVolumes(state)) {
    const { restore } = volume;
    if (restore?.repository === repository) used.set(restore.backup, volume);
  }
  return used;
}
