import { z } from "zod";
import { brickOf, type ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { rebalanceModes } from "../../../brick/cluster/records/settings.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { brickNumber, type CommandIn, leaderCommand, plainCommand } from "../command-row.ts";
import { bricksToRebalance, withSpareUsed } from "./growth.ts";

export const growthCommands = {
  /** Puts a spare into service although no brick was lost. */
  useSpare: plainCommand(useSpare, { number: brickNumber }),
  /** Starts rebalancing onto a brick, because the others are full. */
  beginRebalance: leaderCommand(beginRebalance, { number: brickNumber }),
  /** Records that rebalancing has moved a fair share of the data to the brick. */
  endRebalance: leaderCommand(endRebalance, { number: brickNumber }),
  setRebalance: plainCommand(setRebalance, { mode: z.enum(rebalanceModes) }),
};
type CommandOf<Type> = CommandIn<typeof growthCommands, Type>;

function useSpare(state: ClusterState, { number }: CommandOf<"useSpare">): Applied {
  const brick = brickOf(state, number);
  if (brick === undefined) return refuse(state, "unknown", `there is no brick ${number} to use`);
  if (brick.status === "draining") {
    const message = `brick ${number} is being drained; \`endisk brick drain ${number} --cancel\` stops that`;
    return refuse(state, "not_now", message);
  }
  if (brick.status === "failed" || brick.status === "removed") {
    return refuse(state, "not_now", `cannot use brick ${number}: it is ${brick.status}`);
  }
  if (brick.witness) {
    const message = `brick ${number} is a witness, which never stores data: add a brick instead`;
    return refuse(state, "not_now", message);
  }
  if (!brick.spare) {
    return refuse(state, "no_change", `brick ${number} is not a spare: it stores data`);
  }
  return done(withSpareUsed(state, brick));
}

function beginRebalance(state: ClusterState, { number }: CommandOf<"beginRebalance">): Applied {
  const brick = bricksToRebalance(state).find((brick) => brick.number === number);
  if (brick === undefined) {
    return refuse(state, "no_change", `brick ${number} needs no rebalancing`);
  }
  return done({ ...state, bricks: { ...state.bricks, [number]: { ...brick, rebalancing: true } } });
}

function endRebalance(state: ClusterState, { number }: CommandOf<"endRebalance">): Applied {
  const brick = brickOf(state, number);
  if (brick === undefined || !brick.rebalancing) {
    return refuse(state, "no_change", `brick ${number} is not rebalancing`);
  }
  const grown = { ...brick, rebalancing: false };
  return done({ ...state, bricks: { ...state.bricks, [number]: grown } });
}

function setRebalance(state: ClusterState, { mode }: CommandOf<"setRebalance">): Applied {
  if (state.rebalance === mode) {
    return refuse(state, "no_change", `rebalancing is ${mode} already`);
  }
  return done({ ...state, rebalance: mode });
}
