import { type ClusterState, volumeCalled } from "../../brick/cluster/cluster-state.ts";
import type { IoLimits } from "../../brick/cluster/io-limits.ts";
import { type Applied, done, refuse } from "./command-result.ts";
import { type CommandIn, plainCommand } from "./command-row.ts";
import { bandwidthLimit, iopsLimit, volumeName } from "./values.ts";
import { unknownVolume, withVolume } from "./volume-commands.ts";

/** A change of limits. An absent field keeps its limit, and 0 lifts it. */
const limitFields = {
  iops: iopsLimit.optional(),
  bytesPerSecond: bandwidthLimit.optional(),
};

export const limitCommands = {
  limitVolume: plainCommand(limitVolume, { name: volumeName, ...limitFields }),
};
type CommandOf<Type> = CommandIn<typeof limitCommands, Type>;

function limitVolume(state: ClusterState, command: CommandOf<"limitVolume">): Applied {
  const volume = volumeCalled(state, command.name);
  if (volume === undefined) return unknownVolume(state, "limit", command.name);
  const changed = withLimits(volume, command);
  if (changed !== volume) return done(withVolume(state, changed));
  return refuse(state, "no_change", `volume ${volume.name} already has these limits`);
}

/** Applies a change of limits. Returns the same record if nothing changes. */
function withLimits<Limited extends { readonly limits?: IoLimits }>(
  record: Limited,
  change: IoLimits,
): Limited {
  const { limits: old, ...rest } = record;
  const iops = (change.iops ?? old?.iops) || undefined;
  const bytesPerSecond = (change.bytesPerSecond ?? old?.bytesPerSecond) || undefined;
  if (iops === old?.iops && bytesPerSecond === old?.bytesPerSecond) return record;
  const limits = { ...(iops && { iops }), ...(bytesPerSecond && { bytesPerSecond }) };
  return (iops || bytesPerSecond ? { ...rest, limits } : rest) as Limited;
}
