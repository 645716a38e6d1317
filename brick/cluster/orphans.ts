import type { Owned } from "./records/projects.ts";

/**
 * An initiator that loses its volume logs in again automatically, with its file system still
 * mounted. This record stops it from reaching a different volume that now has the same name.
 */
export interface OrphanedSession extends Owned {
  /** The iSCSI TransportID: the initiator's name and ISID. */
  readonly initiatorPort: string;
  /** The uuid of the volume that the session used, and the volume's name at the time. */
  readonly uuid: string;
  readonly volume: string;
  /** The LUN that the volume had for this initiator at the cluster's common target. */
  readonly lun: number | null;
  /** The cluster time when this record expires. */
  readonly expiresMs: number;
}
