import type { VolumeRecord } from "../../cluster/cluster-state.ts";
import { backedUpGeneration } from "../../cluster/restore.ts";
import { StageTimes } from "../../metrics/stage-times.ts";
import { sectorsPerGrain } from "../../sizes.ts";
import type { AttachedVolume, GatewayDeps } from "../gateway/attached-volume.ts";
import { Gateway } from "../gateway/gateway.ts";
import { VolumeStats } from "../stats.ts";

/** The branch that a volume's backup is restored to, as a volume that only the restore writes. */
export function backupRecord(volume: VolumeRecord): VolumeRecord {
  const { restore, ...rest } = volume;
  if (restore === undefined) return rest;
  const { branch, sizeBytes } = restore;
  return { ...rest, branch, sizeBytes, origins: [], generation: backedUpGeneration };
}

/**
 * A gateway of that branch. It stores data as any other does: encrypted, in as many copies as the
 * volume wants, and refused once the attachment has ended. Nothing that it does counts as work for
 * an initiator.
 */
export function backupGateway(deps: GatewayDeps, { record, epoch }: AttachedVolume): Gateway {
  const { context } = deps;
  const parts: GatewayDeps = {
    ...deps,
    context: {
      ...context,
      // It is never read through this gateway.
      options: { ...context.options, mapCacheGrainsMax: 1, mapCacheCellsMax: 2 * sectorsPerGrain },
      stats: new VolumeStats(new StageTimes(context.host.clock)),
      hooks: { ...context.hooks, answered: () => {} },
    },
  };
  return new Gateway(parts, backupRecord(record), epoch);
}
