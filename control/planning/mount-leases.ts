import {
  type ClusterState,
  type VolumeRecord,
  volumesIn,
} from "../../brick/cluster/cluster-state.ts";
import { isMountClone, leaseLabel, mountLeaseMs } from "../../brick/cluster/mount-clones.ts";
import type { CommandOf } from "../state/commands.ts";

/**
 * Ends the mounts whose machine has gone. A leader counts from when it first saw each lease, so
 * neither a wrong date nor an outage of the cluster ends a mount.
 */
export class MountLeases {
  #volumes: ClusterState["volumes"] | null = null;
  #leases = new Map<string, { readonly lease: string; readonly sinceMs: number }>();

  deletionsDue({ volumes }: ClusterState, nowMs: number): CommandOf<"deleteVolume">[] {
    if (volumes !== this.#volumes) this.#follow(volumes, nowMs);
    return [...this.#leases]
      .filter(([, { sinceMs }]) => nowMs - sinceMs >= mountLeaseMs)
      .map(([uuid]) => mountEnd(uuid));
  }

  #follow(volumes: ClusterState["volumes"], nowMs: number): void {
    this.#volumes = volumes;
    const clones = volumesIn(volumes).filter(isMountClone).filter(isDisposable);
    this.#leases = new Map(
      clones.map(({ uuid, labels }) => {
        const [known, lease] = [this.#leases.get(uuid), labels![leaseLabel]!];
        return [uuid, known?.lease === lease ? known : { lease, sinceMs: nowMs }];
      }),
    );
  }
}

/** A clone that somebody has opened to hosts outlives its mount. */
export function isDisposable({ open, loopback, access }: VolumeRecord): boolean {
  return !open && !loopback && Object.keys(access).length === 0;
}

export function mountEnd(uuid: string): CommandOf<"deleteVolume"> {
  return { type: "deleteVolume", uuid, keepMs: 0, sessions: [] };
}
