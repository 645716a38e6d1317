import { blake3 } from "../../../brick/blake3.ts";
import { closedPortsOf } from "../../../brick/cluster/closed-ports.ts";
import type {
  BrickRecord,
  ClusterState,
  VolumeRecord,
} from "../../../brick/cluster/cluster-state.ts";
import { takesWork } from "../../../brick/cluster/placement/bypass.ts";
import { leavesHostsToFlash } from "../../../brick/cluster/placement/flash.ts";
import { chooseBrick } from "../../../brick/cluster/placement/placement.ts";
import { portalAddressOf } from "../../../brick/cluster/portal-address.ts";
import type { InitiatorRecord } from "../../../brick/cluster/records/initiator-records.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";

/**
 * Decides whether a host may use a volume, and whether it must authenticate. A new volume is open
 * to all hosts at loopback portals and to none elsewhere, unless the operator opens it. Once it has
 * an access list, only the listed hosts may use it; when the last one is denied, none may.
 * For local users other than root and the brick's own, a loopback portal is like any other.
 *
 *     host is on the        host's record      portal         access
 *     access list
 *     yes, with a secret    any                any            after authentication with that secret
 *     yes                   with CHAP          any            after authentication
 *     yes                   without CHAP       loopback       yes
 *     any                   any                any            yes, if the volume is open
 *     no host ever was      any                loopback       yes
 *     otherwise                                               no
 */
export type AccessRule = "unproven" | "proven" | "refused";

export interface PortalLogin {
  /** The initiator's iSCSI name, in canonical form. */
  readonly initiator: string;
  /** Whether the portal listens on loopback, and root or the brick's own user connects to it. */
  readonly loopback: boolean;
}

export function accessRule(
  state: ClusterState,
  volume: VolumeRecord,
  login: PortalLogin,
): AccessRule {
  const isNamed = volume.access[login.initiator] !== undefined;
  if (volume.access[login.initiator]?.secret !== undefined) return "proven";
  if (isNamed && initiatorOf(state, login)?.chap) return "proven";
  if (volume.open) return "unproven";
  return login.loopback && (isNamed || volume.loopback) ? "unproven" : "refused";
}

/** Whether the volume's access list has the host that `host add` or an attach token has added. */
export function listsHostRecord({ access }: VolumeRecord, name: string): boolean {
  return access[name] !== undefined && access[name].secret === undefined;
}

/** Why no further host can be given access, or null if the volume has no exclusive grant. */
export function exclusiveObstacle({ access }: VolumeRecord): string | null {
  const holder = Object.keys(access).find((host) => access[host]!.exclusive);
  return holder === undefined ? null : `host ${holder} has exclusive access; deny it first`;
}

export function initiatorOf(
  state: ClusterState,
  { initiator }: PortalLogin,
): InitiatorRecord | null {
  return state.initiators[initiator] ?? null;
}

/** The volumes that the host sees at the cluster-wide iSCSI target, by ascending LUN. */
export function commonLuns(state: ClusterState, login: PortalLogin): Map<number, VolumeRecord> {
  const luns: [number, VolumeRecord][] = [];
  for (const volume of Object.values(state.volumes)) {
    const lun = volume.access[login.initiator]?.lun ?? null;
    if (lun === null || accessRule(state, volume, login) === "refused") continue;
    luns.push([lun, volume]);
  }
  return new Map(luns.sort(([a], [b]) => a - b));
}

/** The cluster-wide target's name, in place of a volume name in its IQN. No volume may use it. */
export function commonName(clusterId: string): string {
  return `cluster-${clusterId.slice(0, 8)}`;
}

/** The CHAP credentials that a discovery session needs: none, the discovery ones, or the host's. */
type DiscoveryProof = "none" | "discovery" | "own" | "unknown";

export function discoveryProof(state: ClusterState, login: PortalLogin): DiscoveryProof {
  if (state.discoveryChap !== null) return "discovery";
  if (initiatorOf(state, login)?.chap) return "own";
  // A volume that is open to all may be discovered by all.
  const volumes = Object.values(state.volumes);
  const anyOpen = volumes.some((volume) => volume.open);
  return login.loopback || anyOpen ? "none" : "unknown";
}

/**
 * The brick to which a draining one redirects a host. Null if this brick is not draining, or no
 * other one is up. The host's name decides, so hosts spread, and a login that has proven nothing
 * yet learns nothing about volumes.
 */
export function redirectBrick(state: ClusterState, self: number, host: string): BrickNumber | null {
  if (state.bricks[self]?.status !== "draining") return null;
  const serving = Object.values(state.bricks).filter(
    (brick) => brick.status === "up" && brick.reachable && !brick.witness,
  );
  const isFit = (brick: BrickRecord) =>
    takesWork(brick) && !brick.spare && !closedPortsOf(state, brick.number).includes("portal");
  const fit = serving.some(isFit) ? serving.filter(isFit) : serving;
  const isPreferred = ({ number }: BrickRecord) => !leavesHostsToFlash(state, number);
  return chooseBrick(fit, blake3(Buffer.from(host)), isPreferred);
}

/** The portal address of the `redirectBrick`. */
export function redirectTarget(state: ClusterState, self: number, host: string): string | null {
  const to = redirectBrick(state, self, host);
  return to === null ? null : portalAddressOf(state.bricks[to]!, state.bricks[self]);
}

/** Why a request that expects this access version is outdated, or null if it is not. */
export function accessObstacle({ accessVersion = 0 }: VolumeRecord, expected = accessVersion) {
  if (expected === accessVersion) return null;
  return `its access version is ${accessVersion}, not ${expected}; read it again`;
}
