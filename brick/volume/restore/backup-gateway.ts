import type { VolumeRecord } from "../../cluster/cluster-state.ts";
import { backedUpGeneration } from "../../cluster/records/restore.ts";
import { StageTimes } from "../../metrics/stage-times.ts";
import { sectorsPerGrain } from "../../sizes.ts";
import type { AttachedVolume, GatewayDeps } from "../gateway/attached-volume.ts";
import { Gateway } from "../gateway/gateway.ts";
import { VolumeStats } from "../stats.ts";

/**
 * A volume record for the layer under the volume that receives the backup's data. Only the restore
 * writes to that layer.
 */
export function backupRecord(volume: VolumeRecord): VolumeRecord {
  const { restore, ...rest } = volume;
  if (restore === undefined) return rest;
  const { branch, sizeBytes } = restore;
  return { ...rest, branch, sizeBytes, origins: [], generation: backedUpGeneration };
}

/**
 * A gateway that writes restored data to a layer under the volume. Like any gateway, it encrypts
 * and replicates data and is fenced with the attachment. Its I/O is not counted as host I/O.
 */
export function backupGateway(deps: GatewayDeps, { record, epoch }: AttachedVolume): Gateway {
  const { context } = deps;
  const parts: GatewayDeps = {
    ...deps,
    context: {
      ...context,
      // A minimal map cache, since nothing is read through this gateway.
      options: { ...context.options, mapCacheGrainsMax: 1, mapCacheCellsMax: 2 * sectorsPerGrain },
      stats: new VolumeStats(new StageTimes(context.platform.clock)),
      hooks: { ...context.hooks, answered: () => {} },
    },
  };
  return new Gateway(parts, backupRecord(record), epoch);
}
