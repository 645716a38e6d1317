import {
  type BrickRecord,
  type ClusterState,
  keptVolumes,
} from "../../../brick/cluster/cluster-state.ts";
import { classMovesIn } from "../../../brick/cluster/placement/class-moves.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { type CommandIn, counter, leaderCommand } from "../command-row.ts";
import { withNewPlacement } from "./volume-commands.ts";

export const classCommands = {
  /** Ends the moves between device classes that began up to this version of the state. */
  endClassMoves: leaderCommand(endClassMoves, { upTo: counter }),
};

function endClassMoves(
  state: ClusterState,
  { upTo }: CommandIn<typeof classCommands, "endClassMoves">,
): Applied {
  if (!classMovesIn(state).some((move) => move <= upTo)) {
    return refuse(state, "no_change", `no move between device classes began up to version ${upTo}`);
  }
  const isOver = ({ classMove }: Pick<BrickRecord, "classMove">) => (classMove ?? Infinity) <= upTo;
  let after = state;
  for (const { classMove: _move, ...volume } of keptVolumes(state).filter(isOver)) {
    after = withNewPlacement(after, volume);
  }
  for (const { classMove: _move, ...brick } of Object.values(state.bricks).filter(isOver)) {
    after = { ...after, bricks: { ...after.bricks, [brick.number]: brick } };
  }
  return done(after);
}
