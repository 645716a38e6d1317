import type { BackupsLeft } from "../../brick/backup/retention.ts";
import { StoreError } from "../../brick/backup/store/backup-store.ts";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import {
  type BackupRunRecord,
  countAfter,
  expiringMax,
  newestBackup,
} from "../../brick/cluster/records/backups.ts";
import { hasFeature } from "../../brick/rpc/feature-level.ts";
import type { CommandResult } from "../state/command-result.ts";
import type { CommandOf } from "../state/commands.ts";
import { gapCommand, type Tally } from "./backup-counts.ts";

export interface ExpiryDeps {
  state(): ClusterState;
  submit(command: CommandOf<"countBackups" | "noteAlteration">): Promise<CommandResult>;
  /** Deletes these expired backups, or all. Absent if the run has no retention. */
  readonly expire: ((only?: readonly string[]) => Promise<BackupsLeft>) | undefined;
  list(): Promise<BackupsLeft>;
}

/**
 * Applies the retention after a run, and reports what the store has dropped since the state
 * `before` the run's end. No backup is deleted before the cluster state has it as expiring.
 */
export async function expireAndCount(
  { state, submit, expire, list }: ExpiryDeps,
  { repository, snapshot, uuids }: BackupRunRecord,
  before: ClusterState,
): Promise<void> {
  const isCounting = () => hasFeature(state(), "watchedStores");
  // This brick's copy of the state may lack the commands that it has just submitted.
  let expected: Tally["known"][] = uuids.map((uuid) => {
    return { uuid, ...countAfter(newestBackup(before, uuid, repository), 1) };
  });
  /** A store may keep what it was told to delete, so each backup gets one attempt. */
  const tried = new Set<string>();
  /** Returns the backups that may be deleted now. */
  const recount = async (left: BackupsLeft): Promise<string[]> => {
    if (!isCounting() || left.length === 0) return [];
    const tallies = left.map(({ uuid, found }) => {
      return { known: expected.find((it) => it.uuid === uuid) ?? { uuid }, found };
    });
    const gap = gapCommand(state(), repository, tallies);
    const noted = gap && (await submit(gap));
    // The old count must stay until the gap is on record.
    if (noted?.ok === false && noted.fault.code !== "no_change") return [];
    const counts = left.map(({ uuid, found, due }) => {
      const expiring = due.filter((id) => found.includes(id) && !tried.has(id)).slice(-expiringMax);
      return { uuid, count: found.length - expiring.length, expiring };
    });
    const { ok } = await submit({ type: "countBackups", repository, snapshot, counts });
    if (!ok) return [];
    expected = counts;
    return counts.flatMap(({ expiring }) => expiring);
  };
  const recountListed = async () => {
    // If the store cannot be listed, the daily check goes by the count that stands.
    if (isCounting()) await recount(await list().catch(() => []));
  };
  if (expire === undefined) return recountListed();
  try {
    let only = isCounting() ? ([] as string[]) : undefined;
    do {
      for (const id of only ?? []) tried.add(id);
      only = await recount(await expire(only));
    } while (only.length > 0);
  } catch (error) {
    // A refusal is final. After any other failure, the store may still carry the deletion out.
    if (error instanceof StoreError && error.fault === "denied") await recountListed();
    throw error;
  }
}
