import { type ClusterState, keptVolumes, type VolumeRecord } from "./cluster-state.ts";

/** Maps each backup that a restore still needs to a volume that is being restored from it. */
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
