import {
  type ClusterState,
  keptVolume,
  type VolumeRecord,
  volumeNamed,
} from "../../../brick/cluster/cluster-state.ts";
import { mayBeReconnect } from "../../../brick/cluster/holders.ts";
import type { OrphanedSession } from "../../../brick/cluster/orphans.ts";
import { initiatorNameOf } from "../../../brick/logical-unit/iscsi-name.ts";
import { withoutBusiest } from "../../../brick/rpc/eviction.ts";
import { accessRule } from "./access.ts";

/** Which logins the records of orphaned sessions refuse, and how that table is kept small. */

/** The most records that are kept of those that `isEvictable` allows END to forget. */
export const orphansMax = 1024;

export function withOrphans(
  state: ClusterState,
  { uuid, name, access, project }: VolumeRecord,
  ports: readonly string[],
  terms: Pick<OrphanedSession, "expiresMs" | "isFenced"> = {},
): ClusterState {
  if (ports.length === 0) return state;
  const added = ports.map((initiatorPort): OrphanedSession => {
    const { lun = null, id = 0, secret } = access[initiatorNameOf(initiatorPort)] ?? {};
    const isLasting = terms.expiresMs === undefined;
    const grant = secret && isLasting && { grant: { id, fingerprint: secret.fingerprint } };
    const owner = project && { project };
    return { initiatorPort, uuid, volume: name, lun, ...terms, ...grant, ...owner };
  });
  const isReplaced = ({ initiatorPort, volume, lun }: OrphanedSession) =>
    volume === name &&
    added.some(
      (it) => it.initiatorPort === initiatorPort && (it.lun === lun || it.expiresMs !== undefined),
    );
  const orphans = [...state.orphans.filter((orphan) => !isReplaced(orphan)), ...added];
  if (orphans.length <= orphansMax) return { ...state, orphans };
  const evictable = new Set(orphans.filter((orphan) => isEvictable(state, orphan)));
  const left = withoutBusiest([...evictable], orphansMax, (orphan) => {
    const { project = "", expiresMs, initiatorPort } = orphan;
    return expiresMs === undefined ? [project, initiatorNameOf(initiatorPort)] : [project];
  });
  for (const orphan of left) evictable.delete(orphan);
  return { ...state, orphans: orphans.filter((orphan) => !evictable.has(orphan)) };
}

/**
 * A record that keeps a session out is never evicted, and counts towards the limit on holders. But
 * Kubernetes and Proxmox revoke the secrets of crashed nodes unattended, and nobody would remove
 * those records. Such a session is out anyway, because it knows no valid secret.
 */
function isEvictable(state: ClusterState, orphan: OrphanedSession): boolean {
  if (orphan.expiresMs !== undefined) return true;
  if (orphan.grant === undefined) return false;
  const login = { initiator: initiatorNameOf(orphan.initiatorPort), loopback: true };
  return [keptVolume(state, orphan.uuid), volumeNamed(state, orphan.volume)].every(
    (volume) =>
      volume === undefined ||
      accessRule(state, volume, login) === "refused" ||
      !isBarredFrom(orphan, volume),
  );
}

/**
 * Some sessions no longer use what they knew as this volume. What one of them may still expect
 * under an earlier name of the volume stays on record.
 */
export function withoutStopped(
  state: ClusterState,
  volume: VolumeRecord,
  isByName: boolean,
  hasStopped: (orphan: OrphanedSession) => boolean,
): ClusterState {
  const orphans = state.orphans.flatMap((orphan) => {
    if (!hasStopped(orphan)) return orphan;
    if (isBarredFrom(orphan, volume, isByName)) return [];
    if (orphan.uuid !== volume.uuid || orphan.isFenced) return orphan;
    if (orphan.volume === volume.name) return [];
    return orphan.lun === null ? orphan : { ...orphan, lun: null };
  });
  return withTable(state, orphans);
}

export function withoutStaleOrphans(state: ClusterState, toMs: number): ClusterState {
  return withTable(
    state,
    state.orphans.filter(({ expiresMs = Infinity }) => expiresMs > toMs),
  );
}

/** Portals look at all their sessions after each change, so an equal table keeps its identity. */
export function withTable(state: ClusterState, orphans: readonly OrphanedSession[]): ClusterState {
  const isSame =
    orphans.length === state.orphans.length && orphans.every((it, at) => it === state.orphans[at]);
  return isSame ? state : { ...state, orphans };
}

/**
 * Whether a login of the initiator port may be an old session that would take this volume for the
 * disk that it knew. `isByName` is false at the common target, where initiators see only LUNs.
 *
 * A volume keeps its WWN when its data are replaced. Multipath would add any new session to the old
 * device, and send its queued writes there. So that volume is barred to all ports of the host.
 */
export function isOrphaned(
  state: ClusterState,
  initiatorPort: string,
  name: string,
  isByName = true,
): boolean {
  const volume = volumeNamed(state, name) ?? { name, uuid: "none", access: {} };
  const isOfPort = ({ uuid, initiatorPort: lost }: OrphanedSession) =>
    uuid === volume.uuid ? isOfHost(lost, initiatorPort) : mayBeReconnect(lost, initiatorPort);
  return state.orphans.some(
    (orphan) =>
      (orphan.volume === name || orphan.uuid === volume.uuid || orphan.lun !== null) &&
      isOfPort(orphan) &&
      isBarredFrom(orphan, volume, isByName),
  );
}

export function isBarredFrom(
  orphan: OrphanedSession,
  { uuid, name, access }: Pick<VolumeRecord, "uuid" | "name" | "access">,
  isByName = true,
): boolean {
  const { lun = null, id, secret } = access[initiatorNameOf(orphan.initiatorPort)] ?? {};
  // The old session cannot know the secret of a later grant, so a login that proves it is new.
  const isOldGrant = id === orphan.grant?.id || secret?.fingerprint === orphan.grant?.fingerprint;
  if (secret !== undefined && !isOldGrant && orphan.expiresMs === undefined) return false;
  if (orphan.uuid === uuid) return orphan.isFenced === true;
  return (isByName && orphan.volume === name) || (lun !== null && orphan.lun === lun);
}

export function isOfHost(port: string, other: string): boolean {
  return initiatorNameOf(port) === initiatorNameOf(other);
}
