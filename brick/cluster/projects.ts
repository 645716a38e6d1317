/**
 * A project is a tenant: volumes and hosts that belong together, and share quotas. What has no
 * project has no quota. A setting that is absent sets no bound.
 */
export interface ProjectRecord {
  readonly name: string;
  /** The most that the sizes of its volumes may add up to, whatever is written to them. */
  readonly provisionedBytesMax?: number;
  readonly volumesMax?: number;
  /** The most snapshots, as control/state/project-quotas.ts counts them. */
  readonly snapshotsMax?: number;
}

/** A record that may belong to a project. */
export interface Owned {
  /** The project's name. A project that still owns a record cannot be deleted. */
  readonly project?: string | undefined;
}
