import { type ClusterState, volumeCalled } from "../../../brick/cluster/cluster-state.ts";
import { limited } from "../../../brick/cluster/records/io-limits.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { type CommandIn, plainCommand } from "../command-row.ts";
import { bandwidthLimit, iopsLimit, volumeName } from "../values.ts";
import { unknownVolume, withVolume } from "./volume-commands.ts";

export const limitCommands = {
  /** An absent field keeps its limit, and 0 lifts it. */
  limitVolume: plainCommand(limitVolume, {
    name: volumeName,
    iops: iopsLimit.optional(),
    bytesPerSecond: bandwidthLimit.optional(),
  }),
};
type CommandOf<Type> = CommandIn<typeof limitCommands, Type>;

function limitVolume(state: ClusterState, command: CommandOf<"limitVolume">): Applied {
  const volume = volumeCalled(state, command.name);
  if (volume === undefined) return unknownVolume(state, "limit", command.name);
  const { limits: old, ...rest } = volume;
  const iops = (command.iops ?? old?.iops) || undefined;
  const bytesPerSecond = (command.bytesPerSecond ?? old?.bytesPerSecond) || undefined;
  if (iops === old?.iops && bytesPerSecond === old?.bytesPerSecond) {
    return refuse(state, "no_change", `volume ${volume.name} already has these limits`);
  }
  return done(withVolume(state, { ...rest, ...limited({ iops, bytesPerSecond }) }));
}
