import type { InputOf } from "../../control/api/client/api-call.ts";
import { undoPrefix } from "../../control/state/values.ts";
import { type Cluster, unwrap, unwrapFound } from "./cluster.ts";
import { labelKeys } from "./names.ts";

/**
 * Each rollback leaves a snapshot with which it can be undone. Proxmox cannot show those, so nobody
 * would delete them. The agent labels its own, and keeps only a disk's newest ones, for a day.
 */

const keepSeconds = 24 * 3600;
/** Proxmox rolls a guest back disk by disk. If one fails, the retry repeats those before it. */
export const undoCountMax = 3;

/** The cluster's clock decides, or any one node's wrong date would end them all. */
export function expireUndoSnapshots(
  cluster: Cluster,
  olderThanSeconds = keepSeconds,
): Promise<void> {
  return deleteUndoSnapshots(cluster, { olderThanSeconds });
}

/** The agent's undo snapshots that `filter` lists, newest first. */
export async function undoSnapshots({ api }: Cluster, filter: InputOf<"GET /v1/snapshots">) {
  const { items } = unwrap(
    await api("GET /v1/snapshots", { ...filter, label: labelKeys.rollback }),
  );
  return items.filter(({ name }) => name.startsWith(undoPrefix));
}

/** Deletes those that `filter` lists, except for each disk's `count` newest, and one call's. */
export async function deleteUndoSnapshots(
  cluster: Cluster,
  filter: InputOf<"GET /v1/snapshots">,
  { count = 0, callId = "" } = {},
): Promise<void> {
  const undoing = await undoSnapshots(cluster, filter);
  const byDisk = Map.groupBy(undoing, ({ members }) => members[0]?.uuid);
  const older = [...byDisk.values()].flatMap((newestFirst) => newestFirst.slice(count));
  for (const { id, labels, lockedUntil } of older) {
    if (lockedUntil || labels?.[labelKeys.rollback] === callId) continue;
    unwrapFound(await cluster.api("POST /v1/snapshots/{name}/delete", { name: id }));
  }
}
