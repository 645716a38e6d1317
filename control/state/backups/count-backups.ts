import { z } from "zod";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import {
  type BackedUpRecord,
  countAfter,
  expiringMax,
} from "../../../brick/cluster/records/backups.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { counter } from "../command-row.ts";
import { snapshotVolumesMax } from "../snapshots/snapshot-schema.ts";
import { clientId } from "../values.ts";

/** The command that keeps the number of each volume's backups (control/backup/backup-counts.ts). */

const expiring = z.array(clientId).max(expiringMax).readonly();
/** A volume's count as of the command's snapshot, or one backup to take out of any count. */
const newCount = z.union([
  z.object({ uuid: clientId, count: counter, expiring: expiring.optional() }),
  z.object({ uuid: clientId, deleting: clientId }),
]);

export const countFields = {
  repository: clientId,
  snapshot: clientId,
  counts: z.array(newCount).max(snapshotVolumesMax).readonly(),
};
type CountCommand = z.output<z.ZodObject<typeof countFields>>;

export function countBackups(state: ClusterState, command: CountCommand): Applied {
  const counts = new Map(command.counts.map((it) => [it.uuid, it]));
  const isMeant = ({ repository, snapshot, uuid }: BackedUpRecord) => {
    const asked = counts.get(uuid);
    if (asked === undefined || repository !== command.repository) return false;
    return snapshot === command.snapshot || "deleting" in asked;
  };
  if (!state.backedUp.some(isMeant)) {
    return refuse(state, "stale", `the backup of snapshot ${command.snapshot} is not the newest`);
  }
  const backedUp = state.backedUp.map((known) => {
    if (!isMeant(known)) return known;
    const asked = counts.get(known.uuid)!;
    if ("deleting" in asked) return withoutCounting(known, asked.deleting);
    const { expiring: _earlier, ...rest } = known;
    const { count, expiring = [] } = asked;
    return { ...rest, count, ...(expiring.length > 0 && { expiring }) };
  });
  return done({ ...state, backedUp });
}

/** An id that falls out of `expiring` causes no alarm: that backup is gone, or one too many. */
function withoutCounting(known: BackedUpRecord, backup: string): BackedUpRecord {
  const { count, expiring = [] } = known;
  if (count === undefined || expiring.includes(backup)) return known;
  return {
    ...known,
    ...countAfter(known, -1),
    expiring: [...expiring, backup].slice(-expiringMax),
  };
}
