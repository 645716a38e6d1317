import {
  type ClusterState,
  type VolumeRecord,
  volumeNamed,
} from "../../../brick/cluster/cluster-state.ts";
import { mayBeReconnect } from "../../../brick/cluster/holders.ts";
import type { OrphanedSession } from "../../../brick/cluster/orphans.ts";
import { initiatorNameOf } from "../../../brick/logical-unit/iscsi-name.ts";
import { withoutBusiest } from "../../../brick/rpc/eviction.ts";

/** Which logins the records of orphaned sessions refuse, and how that table is kept small. */

/** The most orphaned sessions that are remembered. */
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
  const others = state.orphans.filter(
    ({ initiatorPort, volume }) => volume !== name || !ports.includes(initiatorPort),
  );
  const orphans = withoutBusiest([...others, ...added], orphansMax, (orphan) => {
    const { project = "", expiresMs, initiatorPort } = orphan;
    return expiresMs === undefined ? [project, initiatorNameOf(initiatorPort)] : [project];
  });
  return { ...state, orphans };
}

export function withoutOrphans(
  state: ClusterState,
  isOver: (orphan: OrphanedSession) => boolean,
): ClusterState {
  const orphans = state.orphans.filter((orphan) => !isOver(orphan));
  return orphans.length === state.orphans.length ? state : { ...state, orphans };
}

export function withoutStaleOrphans(state: ClusterState, toMs: number): ClusterState {
  return withoutOrphans(state, ({ expiresMs = Infinity }) => expiresMs <= toMs);
}

/**
 * Whether a login of the initiator port may be an old session that would take this volume for the
 * disk that it knew. `isByName` is false at the common target, where initiators see only LUNs.
 */
export function isOrphaned(
  state: ClusterState,
  initiatorPort: string,
  name: string,
  isByName = true,
): boolean {
  const volume = volumeNamed(state, name) ?? { name, uuid: "", access: {} };
  return state.orphans.some(
    (orphan) =>
      (orphan.volume === name || orphan.uuid === volume.uuid || orphan.lun !== null) &&
      mayBeReconnect(orphan.initiatorPort, initiatorPort) &&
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
