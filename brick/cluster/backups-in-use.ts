import { type ClusterState, keptVolumes, type VolumeRecord } from "./cluster-state.ts";

/** Volumes that still need archives of the repository, by the archive that each is made from. */
export function archivesInUse(
  state: ClusterState,
  repository: string,
): ReadonlyMap<string, VolumeRecord> {
  const used = new Map<string, VolumeRecord>();
  for (const volume of keptVolumes(state)) {
    const { restore } = volume;
    if (restore?.repository === repository) used.set(restore.archive, volume);
  }
  return used;
}
