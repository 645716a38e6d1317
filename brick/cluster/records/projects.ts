import { type BrickNumber, TiB } from "../../sizes.ts";
import { bytesPerSecondMin, type IoLimits } from "./io-limits.ts";

/**
 * A project is a tenant: volumes and hosts that belong together, and share quotas. What has no
 * project has no quota. A setting that is absent sets no bound, unless it says otherwise.
 */
export interface ProjectRecord {
  readonly name: string;
  /** Tells it from an earlier project of that name. Absent if it was made at feature level 1. */
  readonly createdMs?: number;
  /** The most that the sizes of its volumes may add up to, whatever is written to them. */
  readonly provisionedBytesMax?: number;
  readonly volumesMax?: number;
  /** The most snapshots, as control/state/projects/project-quotas.ts counts them. */
  readonly snapshotsMax?: number;
  /** The copies that it may give a volume. It may always give as many as any volume has. */
  readonly copiesMax?: number;
  /** Its part of what others leave of each limit of the cluster. Absent: `sharePercentDefault`. */
  readonly sharePercent?: number;
  /** How far ahead its accounts may lock a snapshot. Absent: they may not lock. */
  readonly lockSecondsMax?: number;
  /** The quota of used space, and the limits, without what its bricks earn. */
  readonly usedBytesMax?: number;
  readonly iopsMax?: number;
  readonly bytesPerSecondMax?: number;
  /** The bricks that it contributes, and the quota and bandwidth that their capacity earns. */
  readonly bricks?: readonly BrickNumber[];
  readonly credit?: number;
  readonly bytesPerSecondPerTiB?: number;
  /** The last measurement of its used space, all copies counted. Absent before the first. */
  readonly usedBytes?: number;
  /** The moving average of each brick's capacity while it is up, and when it was last updated. */
  readonly contributions?: { readonly [brick: string]: number };
  readonly averagedMs?: number;
}

/** A record that may belong to a project. */
export interface Owned {
  /** The project's name. A project that still owns a record cannot be deleted. */
  readonly project?: string | undefined;
}

export function projectOf(
  { projects }: { readonly projects: Readonly<Record<string, ProjectRecord>> },
  { project }: Owned,
): ProjectRecord | undefined {
  return project === undefined ? undefined : projects[project];
}

/** The capacity that the project's bricks add to the cluster, as an average over time. */
export function contributedBytes({ contributions = {} }: ProjectRecord): number {
  return Object.values(contributions).reduce((sum, bytes) => sum + bytes, 0);
}

/** The quota of used space, with what the project's bricks earn. Undefined if it has none. */
export function quotaOf(project: ProjectRecord): number | undefined {
  const { usedBytesMax, credit } = project;
  if (credit === undefined) return usedBytesMax;
  return (usedBytesMax ?? 0) + Math.floor(credit * contributedBytes(project));
}

/** The limits for all volumes together, with what its bricks earn. Undefined if it has none. */
export function limitsOf(project: ProjectRecord): IoLimits | undefined {
  const { iopsMax: iops, bytesPerSecondMax, bytesPerSecondPerTiB: perTiB } = project;
  if ((bytesPerSecondMax ?? perTiB) === undefined) return iops === undefined ? undefined : { iops };
  const earned = Math.floor(((perTiB ?? 0) * contributedBytes(project)) / TiB);
  return { iops, bytesPerSecond: Math.max(bytesPerSecondMin, (bytesPerSecondMax ?? 0) + earned) };
}

/** At these percentages of the quota, END warns, and refuses writes. */
export const quotaPercents = { warning: 80, full: 100 } as const;

export function hasUsedPercent(project: ProjectRecord | undefined, percent: number): boolean {
  const quotaBytes = project && quotaOf(project);
  return quotaBytes !== undefined && 100 * (project!.usedBytes ?? 0) >= percent * quotaBytes;
}

/** The highest of `quotaPercents` that the project's used space has reached, or 0. */
export function reachedPercent(project: ProjectRecord | undefined): number {
  return Object.values(quotaPercents).findLast((percent) => hasUsedPercent(project, percent)) ?? 0;
}
