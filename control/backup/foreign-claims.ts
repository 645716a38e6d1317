import type { FoundBackup } from "../../brick/backup/found-backup.ts";
import { claimOf, type Labels, wasUsedByClaim } from "../../brick/cluster/records/labels.ts";

/**
 * After a disaster, a Kubernetes claim that was lost looks like a new one to the CSI driver. The
 * repositories tell them apart: another cluster has backed the lost one up, and this cluster has
 * never served it. A claim that this cluster has served was deleted here, and is new.
 */

/** The claims that one repository has backups of, by `claimKey`. */
export interface Claims {
  /** The time of the newest backup by another cluster, unless the claim is in `served`. */
  readonly foreignMs: ReadonlyMap<string, number>;
  readonly served: ReadonlySet<string>;
}

type Claimed = { readonly project?: string | undefined; readonly labels?: Labels | undefined };

/** An absent project or claim becomes null, which matches no name that a caller can give. */
export function claimKey(project: string | undefined, claim: string | undefined): string {
  return JSON.stringify([project, claim]);
}

export function claimKeyOf(volume: Claimed): string {
  return claimKey(volume.project, claimOf(volume));
}

export function claimsAmong(newestFirst: readonly FoundBackup[], clusterId: string): Claims {
  const ofClaims = newestFirst.filter((backup) => claimOf(backup) !== undefined);
  const own = ofClaims.filter((backup) => backup.clusterId === clusterId);
  const served = new Set(own.filter(wasUsedByClaim).map(claimKeyOf));
  const foreign = ofClaims.filter(
    (backup) => backup.clusterId !== clusterId && !served.has(claimKeyOf(backup)),
  );
  const foreignMs = new Map(foreign.reverse().map((it) => [claimKeyOf(it), it.takenMs]));
  return { foreignMs, served };
}
