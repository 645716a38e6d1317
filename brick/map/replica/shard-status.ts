import type { ShardRecord } from "../../cluster/cluster-state.ts";
import type { Replica } from "./replica-state.ts";

/** What a replica reports to the control plane about its current view. */
export interface ShardStatus {
  shard: number;
  view: number;
  complete?: boolean;
  released?: boolean;
  empty?: boolean;
  damaged?: boolean;
  marked?: number;
}

/**
 * Builds the replica's status report, or null if there is nothing to report. `present` is the
 * shard's record in the cluster state. `markedIn` gives the pass of the shard's last GC mark.
 */
export function statusOf(
  replica: Replica,
  present: ShardRecord | undefined,
  markedIn: (replica: Replica) => number | undefined,
): ShardStatus | null {
  const { shard, view, role, metadata } = replica;
  if (view === null) return releasedByPromise(replica, present);
  const status: ShardStatus = { shard, view: view.view };
  if (metadata.damaged) status.damaged = true;
  if (role.is === "backup" && role.completeDurable) status.complete = true;
  if (role.is === "primary") {
    if (role.released) status.released = true;
    if (metadata.lastOp === 0) status.empty = true;
    const marked = markedIn(replica);
    if (marked !== undefined) status.marked = marked;
  }
  return Object.keys(status).length > 2 ? status : null;
}

/** A primary that has promised to ignore views as old as its own is reported as stepped down. */
function releasedByPromise(
  { shard, metadata, self }: Replica,
  present: ShardRecord | undefined,
): ShardStatus | null {
  if (present?.primary !== self || metadata.promised <= present.view) return null;
  return { shard, view: present.view, released: true };
}
