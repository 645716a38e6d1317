import { z } from "zod";
import { type ClusterState, volumeCalled } from "../../../brick/cluster/cluster-state.ts";
import { areSameLabels, labelled } from "../../../brick/cluster/records/labels.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { addingCommand, type CommandIn } from "../command-row.ts";
import { labelKey, labelSet, labelsMax, volumeName } from "../values.ts";
import { unknownVolume, withVolume } from "./volume-commands.ts";

export const labelCommands = {
  /** Removes labels by their keys, and then sets others. The rest stay as they are. */
  labelVolume: addingCommand(labelVolume, {
    name: volumeName,
    set: labelSet,
    remove: z.array(labelKey).max(labelsMax),
  }),
};
type CommandOf<Type> = CommandIn<typeof labelCommands, Type>;

function labelVolume(state: ClusterState, command: CommandOf<"labelVolume">): Applied {
  const volume = volumeCalled(state, command.name);
  if (volume === undefined) return unknownVolume(state, "label", command.name);
  const { labels: old = {}, ...rest } = volume;
  const staying = Object.entries(old).filter(([key]) => !command.remove.includes(key));
  const changed = { ...rest, ...labelled({ ...Object.fromEntries(staying), ...command.set }) };
  const count = Object.keys(changed.labels ?? {}).length;
  if (count > labelsMax) {
    const message = `cannot label volume ${volume.name}: it would have ${count} labels, and the limit is ${labelsMax}; remove some`;
    return refuse(state, "limit", message);
  }
  if (!areSameLabels(old, changed.labels)) return done(withVolume(state, changed));
  return refuse(state, "no_change", `volume ${volume.name} already has these labels`);
}
