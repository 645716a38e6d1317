/** How a portal makes its sessions known to the cluster, as holders (brick/cluster/holders.ts). */
export interface Holds {
  /** Why the cluster has no space for this holder, or null. */
  refusal(use: VolumeUse): string | null;
  /** `onRecorded` is called later if `isRecorded` has returned false, and is true now. */
  begin(use: VolumeUse, onRecorded: () => void): Hold;
}

export interface VolumeUse {
  readonly uuid: string;
  readonly initiatorPort: string;
  /** The volume's name if the session is at its own target. Undefined at the common target. */
  readonly name: string | undefined;
}

export interface Hold {
  /** Whether the cluster state lists the session. Until then its commands must wait. */
  isRecorded(): boolean;
  /** Call it once no command of the session can have an effect. */
  end(how: SessionEnd): void;
}

/** A host that has `closed` its connection or `loggedOut` is done. A `lost` one may return. */
export const sessionEnds = ["lost", "closed", "loggedOut"] as const;
export type SessionEnd = (typeof sessionEnds)[number];

/** For a portal without a cluster. */
export const noHolds: Holds = {
  refusal: () => null,
  begin: () => ({ isRecorded: () => true, end: () => {} }),
};
