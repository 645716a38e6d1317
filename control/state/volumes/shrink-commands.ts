import { type ClusterState, volumeByUuid } from "../../../brick/cluster/cluster-state.ts";
import { holdersOf } from "../../../brick/cluster/holders.ts";
import { mirrorOf } from "../../../brick/cluster/records/mirrors.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { type CommandIn, counter, id128, plainCommand } from "../command-row.ts";
import { withFence } from "../hosts/holder-fences.ts";
import { revokedUnit } from "../hosts/unit-commands.ts";
import { mirrorObstacle } from "../mirrors/mirror-rules.ts";
import { kept } from "../tables.ts";
import { wrongVolumeSize } from "../values.ts";
import { withVolume } from "./volume-commands.ts";

/**
 * A shrink unmaps the volume's end, and then commits the new size. A forced quorum can lose that
 * commit and keep the unmap, and the end would read as zeros. So every brick first learns that a
 * shrink has begun, and a forced quorum finishes it.
 */

export const shrinkCommands = {
  /** Ends the volume's sessions for good, and records the size to which it is being shrunk. */
  beginShrink: plainCommand(beginShrink, { uuid: id128, sizeBytes: counter }),
};

function beginShrink(
  state: ClusterState,
  { uuid, sizeBytes }: CommandIn<typeof shrinkCommands>,
): Applied {
  const volume = volumeByUuid(state, uuid);
  if (volume === undefined) {
    return refuse(state, "unknown", `cannot shrink volume ${uuid}: it does not exist`);
  }
  const action = `cannot shrink volume ${volume.name}`;
  const wrong = sizeBytes < volume.sizeBytes ? wrongVolumeSize(sizeBytes) : "it is not that large";
  if (wrong !== null) return refuse(state, "bad_value", `${action}: ${wrong}`);
  const obstacle = mirrorObstacle(state, uuid);
  if (obstacle !== null) return refuse(state, "not_now", `${action}: ${obstacle}`);
  const shrink = { fromBytes: volume.sizeBytes, toBytes: sizeBytes, branch: volume.branch };
  // The caller waits until every brick has the unit's new notice, and so has this record.
  const fenced = revokedUnit(withFence(state, volume), uuid, null);
  return done({ ...fenced, shrinks: { ...state.shrinks, [uuid]: shrink } });
}

/** A shrink is over when it is done, or when it has failed and the volume is used again. */
export function withoutEndedShrinks(state: ClusterState): ClusterState {
  if (state.shrinks === undefined) return state;
  const { shrinks, ...rest } = state;
  const left = kept(shrinks, ({ fromBytes, branch }, uuid) => {
    const volume = volumeByUuid(state, uuid);
    const isUsed = holdersOf(state, uuid).length > 0 || mirrorOf(state, uuid) !== undefined;
    return volume?.sizeBytes === fromBytes && volume.branch === branch && !isUsed;
  });
  return Object.keys(left).length === 0 ? rest : { ...rest, shrinks: left };
}

export function withShrinksFinished(state: ClusterState): ClusterState {
  return Object.entries(state.shrinks ?? {}).reduce(
    (after, [uuid, { toBytes }]) =>
      withVolume(after, { ...volumeByUuid(after, uuid)!, sizeBytes: toBytes }),
    state,
  );
}
