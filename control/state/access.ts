import type { ClusterState, VolumeRecord } from "../../brick/cluster/cluster-state.ts";
import type { InitiatorRecord } from "../../brick/cluster/initiator-records.ts";
import { portalAddressOf } from "../../brick/cluster/portal-address.ts";

/**
 * Decides whether an initiator may use a volume, and by which proof. A volume without named
 * initiators is open to all at portals on a loopback address and to none elsewhere, unless the
 * operator opened it. Once initiators are named, only they may use it, everywhere; when the last
 * one is denied, none may.
 *
 *     is the initiator      its record         portal         may it?
 *     named for it
 *     yes                   with CHAP          any            when it proves itself
 *     yes                   without            loopback       yes
 *     any                   any                any            yes, when the volume is open
 *     no one ever was       any                loopback       yes
 *     else                                                    no
 */
export type AccessRule = "unproven" | "proven" | "refused";

export interface PortalLogin {
  /** iSCSI name, in its normal form. */
  readonly initiator: string;
  /** Whether the portal listens on a loopback address. */
  readonly loopback: boolean;
}

export function accessRule(
  state: ClusterState,
  volume: VolumeRecord,
  login: PortalLogin,
): AccessRule {
  const isNamed = volume.access[login.initiator] !== undefined;
  if (isNamed && initiatorOf(state, login)?.chap) return "proven";
  if (volume.open) return "unproven";
  return login.loopback && (isNamed || volume.loopback) ? "unproven" : "refused";
}

export function initiatorOf(
  state: ClusterState,
  { initiator }: PortalLogin,
): InitiatorRecord | null {
  return state.initiators[initiator] ?? null;
}

/** LUNs of the cluster's common target, as the initiator sees it: number -> volume, ascending. */
export function commonLuns(state: ClusterState, login: PortalLogin): Map<number, VolumeRecord> {
  const luns: [number, VolumeRecord][] = [];
  for (const volume of Object.values(state.volumes)) {
    const lun = volume.access[login.initiator]?.lun ?? null;
    if (lun === null || accessRule(state, volume, login) === "refused") continue;
    luns.push([lun, volume]);
  }
  return new Map(luns.sort(([a], [b]) => a - b));
}

/** What the cluster's common target has in the place of a volume's name; no volume is called so. */
export function commonName(clusterId: string): string {
  return `cluster-${clusterId.slice(0, 8)}`;
}

/** What a discovery session must prove. */
type DiscoveryProof = "none" | "discovery" | "own" | "unknown";

export function discoveryProof(state: ClusterState, login: PortalLogin): DiscoveryProof {
  if (state.discoveryChap !== null) return "discovery";
  if (initiatorOf(state, login)?.chap) return "own";
  // A volume that is open to all may be discovered by all.
  const volumes = Object.values(state.volumes);
  const anyOpen = volumes.some((volume) => volume.open);
  return login.loopback || anyOpen ? "none" : "unknown";
}

/** Whether only this machine can connect to the address. */
export function isLoopback(host: string): boolean {
  return host === "localhost" || host === "::1" || /^127(?:\.\d{1,3}){3}$/.test(host);
}

/**
 * Where a draining brick sends initiators; null when this one does not drain, or no other is up.
 */
export function redirectTarget(state: ClusterState, self: number): string | null {
  if (state.bricks[self]?.status !== "draining") return null;
  const serving = Object.values(state.bricks)
    .filter((brick) => brick.status === "up" && brick.reachable)
    .sort((a, b) => a.number - b.number);
  // The next in turn, so that several draining bricks do not all send to the same one.
  const next = serving.find((brick) => brick.number > self) ?? serving[0];
  return next === undefined ? null : portalAddressOf(next, state.bricks[self]);
}
