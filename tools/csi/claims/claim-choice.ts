import { claimOf, type Labels } from "../../../brick/cluster/records/labels.ts";
import { printable } from "../../../brick/printable.ts";
import type { Backup } from "../../../control/api/resources/backup-resources.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";

/**
 * A claim's name can have had several volumes, in several clusters, and no backup says that its
 * claim was deleted later. A wrong guess would start an application on old or empty data. So these
 * functions choose only where the answer is clear, and otherwise name the option that decides.
 */

/** A volume, a deleted volume or a backup. */
export interface Candidate {
  /** The volume's name, which a restore keeps. */
  readonly name: string;
  /** The volume's uuid. A restored volume has a new one. */
  readonly uuid: string;
  readonly labels?: Labels | undefined;
  /** When the volume is known to have existed, in ISO 8601. */
  readonly at: string;
}

/** A volume with daily backups has one within this time of any other's, even if one has failed. */
const recentMs = 48 * 3_600_000;

function isRecent({ at }: Candidate, newest: Candidate): boolean {
  return Date.parse(newest.at) - Date.parse(at) <= recentMs;
}

function newestOfEach<Item extends Candidate>(
  all: readonly Item[],
  keyOf: (item: Item) => unknown,
) {
  const newestFirst = all.toSorted((a, b) => Date.parse(b.at) - Date.parse(a.at));
  return [...Map.groupBy(newestFirst, keyOf).values()].map(([newest]) => newest!);
}

/** Throws a CommandError that lists the candidates, if there are any. */
export function refuseAny(candidates: readonly Candidate[], why: string): void {
  const lines = candidates.map((it) =>
    printable(`  ${claimOf(it)}: volume ${it.name} (${it.uuid}), ${it.at}`),
  );
  if (lines.length > 0) throw new CommandError(exitCode.conflict, [`${why}:`, ...lines].join("\n"));
}

/** Newest first. A retained volume, or the empty one of a claim made again, may be the newer. */
export function newestOfClaims<Item extends Candidate>(all: readonly Item[]): Item[] {
  const volumes = newestOfEach(all, ({ uuid }) => uuid);
  const rivals = [...Map.groupBy(volumes, claimOf).values()]
    .map((own) => own.filter((volume) => isRecent(volume, own[0]!)))
    .filter((recent) => recent.length > 1);
  refuseAny(
    rivals.flat(),
    "a claim has had several volumes; leave out the wrong ones with --except",
  );
  return newestOfEach(volumes, claimOf);
}

export function refuseStale(newestFirst: readonly Candidate[]): void {
  refuseAny(
    newestFirst.filter((backup) => !isRecent(backup, newestFirst[0]!)),
    "these claims have no recent backup, and may have been deleted on purpose; give --since with a time before their backups to restore them, or a later one to leave them out",
  );
}

/**
 * A run backs its volumes up in turn, so a disaster can leave only some with its backup. `all` are
 * the backups in the repository.
 */
export function refuseMixedInstants(
  chosen: readonly (Candidate & Pick<Backup, "volumeCount">)[],
  all: readonly Candidate[],
): void {
  const instants = Map.groupBy(all, ({ at }) => at);
  const isInterrupted = chosen.some(
    ({ at, volumeCount = 1 }) => instants.get(at)!.length < volumeCount,
  );
  if (!isInterrupted || new Set(chosen.map(({ at }) => at)).size === 1) return;
  const common = [...instants]
    .filter(([, some]) => chosen.every(({ uuid }) => some.some((it) => it.uuid === uuid)))
    .map(([at]) => at)
    .sort()
    .at(-1);
  if (common === undefined) return;
  refuseAny(
    chosen,
    `the last backup run is incomplete, so these backups are of different instants; give --at ${common} for the last one that all share, or --at now for these`,
  );
}

/** Backups of `liveUuids` raise no doubt: this cluster soon backs up what it has restored. */
export function ofOneCluster<Item extends Candidate & Pick<Backup, "clusterId">>(
  backups: readonly Item[],
  liveUuids: readonly string[],
): readonly Item[] {
  const lost = backups.filter(({ uuid }) => !liveUuids.includes(uuid));
  const clusters = newestOfEach(lost, ({ clusterId }) => clusterId);
  if (clusters.length === 0) return backups;
  if (clusters.length === 1) return backups.filter((it) => it.clusterId === clusters[0]!.clusterId);
  const lines = clusters.map(({ clusterId, at }) => `\n  ${clusterId}, until ${at}`);
  const why = "the backups are from several clusters; choose one with --cluster:";
  throw new CommandError(exitCode.conflict, why + lines.join(""));
}
