/**
 * An initiator that loses its volume logs in again by itself, with its file system still mounted.
 * It must not meet another volume of the same name there.
 */
export interface OrphanedSession {
  /** The iSCSI TransportID: the initiator's name and ISID. */
  readonly initiatorPort: string;
  /** The volume that it used, and the name that this one had. */
  readonly uuid: string;
  readonly volume: string;
  /** The LUN that the volume had for this initiator at the cluster's common target. */
  readonly lun: number | null;
  /** The cluster time when this record ends. */
  readonly endsMs: number;
}
