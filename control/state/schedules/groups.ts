import type { ClusterState, VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import { guestOf } from "../../../brick/cluster/records/guests.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import { creatorOf } from "../limits/usage.ts";
import { snapshotVolumesMax } from "../snapshots/snapshot-schema.ts";

/**
 * A database and its log on two disks restore to a usable state only if both are of one moment. So
 * a selector schedule takes such a group of volumes in one snapshot: the disks of a Proxmox guest,
 * the claims of a Kubernetes namespace, or those with the same value of this label.
 */
const groupKey = "schedule/group";

/** Splits volumes into groups, in the order of their first members. Each fits into a snapshot. */
export function groupsAmong(state: ClusterState, volumes: readonly VolumeRecord[]) {
  return wholeGroups(state, volumes).flatMap((group) =>
    Array.from({ length: Math.ceil(group.length / snapshotVolumesMax) }, (_, at) =>
      group.slice(at * snapshotVolumesMax, (at + 1) * snapshotVolumesMax),
    ),
  );
}

/** The groups that no snapshot can hold, and that are taken in parts. */
export function oversizeGroups(state: ClusterState, volumes: readonly VolumeRecord[]) {
  if (volumes.length <= snapshotVolumesMax) return [];
  return wholeGroups(state, volumes).filter(({ length }) => length > snapshotVolumesMax);
}

function wholeGroups(state: ClusterState, volumes: readonly VolumeRecord[]): VolumeRecord[][] {
  if (!hasFeature(state, "scheduleGroups")) return volumes.map((volume) => [volume]);
  // Tenants choose their labels, and must not be able to join the group of another.
  return [...Map.groupBy(volumes, (it) => `${creatorOf(it)}\n${groupOf(it)}`).values()];
}

/** Names the volume's group among those of its tenant. */
export function groupOf(volume: Parameters<typeof guestOf>[0] & { readonly uuid: string }): string {
  const { [groupKey]: named, "kubernetes/namespace": namespace } = volume.labels ?? {};
  if (named !== undefined) return `label ${named}`;
  const guest = guestOf(volume);
  if (guest !== undefined) return `guest ${Number.parseInt(guest, 10)}`;
  return namespace === undefined ? `volume ${volume.uuid}` : `namespace ${namespace}`;
}
