import { type ClusterState, keptVolumes } from "../../brick/cluster/cluster-state.ts";
import { damagedIdDigits } from "../../brick/cluster/records/backups.ts";

/**
 * The resources that a problem is about. Each of them shows the problem, in the API, on the command
 * line and in the dashboard. It is empty for a problem of the cluster as a whole.
 */
export interface Concerns {
  readonly bricks?: readonly number[];
  /** By uuid, since a deleted volume may have the name of another one. */
  readonly volumes?: readonly string[];
  /** By id. */
  readonly snapshots?: readonly string[];
  /** Journals and snapshot schedules go by the uuids of their volumes. */
  readonly journals?: readonly string[];
  readonly schedules?: readonly string[];
  readonly repositories?: readonly string[];
  /** Every backup in these repositories. */
  readonly backupsIn?: readonly string[];
  /** How one volume is backed up to one repository, by `backupStatusKey`. */
  readonly backupStatuses?: readonly string[];
  /** By `backupKey`. */
  readonly backups?: readonly string[];
  readonly mirrors?: readonly string[];
  readonly sites?: readonly string[];
  readonly projects?: readonly string[];
  readonly receivers?: readonly string[];
  readonly certificates?: readonly "browsers"[];
  readonly everything?: readonly "all"[];
}

export const ofEverything: Concerns = { everything: ["all"] };

/** What a project's users see in place of a repository's name. */
export const hiddenRepository = "(hidden)";

export function backupStatusKey(uuid: string, repositoryName: string): string {
  return `${uuid} ${repositoryName}`;
}

export function backupKey(repositoryName: string, id: string): string {
  return `${repositoryName} ${id.slice(0, damagedIdDigits)}`;
}

export function ofVolumes(volumes: readonly { readonly uuid: string }[]): Concerns {
  return { volumes: volumes.map(({ uuid }) => uuid) };
}

/** Chunks may lie on any brick, so a lack of copies counts against every volume. */
export function ofAllVolumes(state: ClusterState): Concerns {
  return ofVolumes(keptVolumes(state));
}

export function ofBricks(bricks: readonly { readonly number: number }[]): Concerns {
  return { bricks: bricks.map(({ number }) => number) };
}

/** These volumes, and their backups to a repository. */
export function ofBackups(uuids: readonly string[], repositoryName: string): Concerns {
  const backupStatuses = [repositoryName, hiddenRepository].flatMap((name) =>
    uuids.map((uuid) => backupStatusKey(uuid, name)),
  );
  return { volumes: uuids, backupStatuses };
}

/** A repository with all that it holds. */
export function ofRepository(name: string): Concerns {
  return { repositories: [name], backupsIn: [name] };
}
