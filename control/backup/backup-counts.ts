import type { FoundBackup } from "../../brick/backup/found-backup.ts";
import { type ClusterState, keptVolume } from "../../brick/cluster/cluster-state.ts";
import type { BackedUpRecord } from "../../brick/cluster/records/backups.ts";
import type { CommandOf } from "../state/commands.ts";
import { counted, isAre } from "../state/counted-text.ts";

/**
 * The cluster state has the number of each volume's backups, which shows if a store drops one. That
 * number is right at every step of an expiry: it is lowered before anything is deleted, and leaves
 * out the backups that are to go, whether the store still has them or not.
 */

/** A volume's record, and the ids of its backups in the store. */
export interface Tally {
  readonly known: Pick<BackedUpRecord, "uuid" | "count" | "expiring">;
  readonly found: readonly string[];
}

/** The ids of the backups that this cluster has made, by the uuid of their volume. */
export function idsByVolume({ clusterId }: ClusterState, listed: readonly FoundBackup[]) {
  const own = listed.filter((backup) => backup.clusterId === clusterId);
  const byUuid = Map.groupBy(own, ({ uuid }) => uuid);
  return (uuid: string) => byUuid.get(uuid)?.map(({ backup }) => backup) ?? [];
}

export function foundCount({ known, found }: Tally): number {
  return found.filter((backup) => !known.expiring?.includes(backup)).length;
}

export function goneCount(tally: Tally): number {
  return Math.max(0, (tally.known.count ?? 0) - foundCount(tally));
}

/** Reports the backups that repository `id` lacks. Null if it lacks none. */
export function gapCommand(
  state: ClusterState,
  id: string,
  tallies: readonly Tally[],
): CommandOf<"noteAlteration"> | null {
  const [gap, ...rest] = tallies.filter((tally) => goneCount(tally) > 0);
  if (gap === undefined) return null;
  const { uuid } = gap.known;
  const backups = `${counted(goneCount(gap), "older backup")} of volume ${keptVolume(state, uuid)?.name ?? uuid}`;
  const others = rest.length > 0 ? `, and some of ${counted(rest.length, "other volume")}` : "";
  const text = `${backups} ${isAre(goneCount(gap))} gone${others}; this cluster did not ask for that`;
  return { type: "noteAlteration", id, text };
}

export function countCommand(
  { repository, snapshot, uuid, expiring }: BackedUpRecord,
  count: number,
): CommandOf<"countBackups"> {
  const counts = [{ uuid, count, ...(expiring && { expiring }) }];
  return { type: "countBackups", repository, snapshot, counts };
}
