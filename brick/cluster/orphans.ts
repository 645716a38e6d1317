import type { Owned } from "./records/projects.ts";

/**
 * An initiator that loses its volume logs in again automatically, with its file system still
 * mounted. This record stops it from reaching a different volume that now has the same name, or
 * other data in the same volume.
 */
export interface OrphanedSession extends Owned {
  /** The iSCSI TransportID: the initiator's name and ISID. A name alone stands for all ISIDs. */
  readonly initiatorPort: string;
  /** The volume that the session used. Empty if it has got another name and then other data. */
  readonly uuid: string;
  /** The volume's name at the time. */
  readonly volume: string;
  /** The LUN that the volume had for this initiator at the cluster's common target. */
  readonly lun: number | null;
  /** Set if its host may not return to that volume: its data were replaced, or access denied. */
  readonly isFenced?: true;
  /** The grant with whose own secret the session logged in, if any. */
  readonly grant?: { readonly id: number; readonly fingerprint: string };
  /** The cluster time when this record expires. Only those of feature level 1 do. */
  readonly expiresMs?: number;
}
