import { z } from "zod";
import { impairments } from "../../../brick/cluster/brick-reports.ts";
import {
  brickOf,
  type ClusterState,
  isHeld,
  isReachable,
} from "../../../brick/cluster/cluster-state.ts";
import { bricksToBypass, takesWork } from "../../../brick/cluster/placement/bypass.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import { linkFaults } from "../../../brick/rpc/paths.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import {
  brickNumber,
  type CommandIn,
  counter,
  leaderCommand,
  plainCommand,
} from "../command-row.ts";
import { brickDown, withBrick } from "./brick-commands.ts";

/** What a brick can be between up and down: stopping, or impaired (`BrickCondition`). */

const oneBoot = { number: brickNumber, boot: counter };

export const conditionCommands = {
  /** Announces a planned stop, so that the brick is given no further work. */
  beginStop: plainCommand(beginStop, oneBoot),
  /** Marks a stopping brick down at once. It has given up its lease for good. */
  endStop: plainCommand(endStop, oneBoot),
  /** Records why writes should avoid a brick. With null, it is well again. */
  setImpairment: leaderCommand(setImpairment, {
    ...oneBoot,
    impairment: z.enum(impairments).nullable(),
  }),
};
type CommandOf<Type> = CommandIn<typeof conditionCommands, Type>;

function beginStop(state: ClusterState, { number, boot }: CommandOf<"beginStop">): Applied {
  if (!isHeld(state, { brick: number, boot })) return notUp(state, number, boot);
  const brick = brickOf(state, number)!;
  if (brick.isStopping) return refuse(state, "no_change", `brick ${number} is stopping already`);
  return done(withBrick(state, { ...brick, isStopping: true }));
}

function endStop(state: ClusterState, { number, boot }: CommandOf<"endStop">): Applied {
  if (!brickOf(state, number)?.isStopping) {
    return refuse(state, "not_now", `brick ${number} has not announced a stop`);
  }
  if (!survivesStops(state)) return refuse(state, "not_now", "the whole cluster is stopping");
  return brickDown(state, { type: "brickDown", number, boot });
}

/**
 * Whether the cluster goes on without the bricks that are stopping. If not, the views must stay as
 * they are. They would shrink to the last brick, and the next start would depend on that one.
 */
export function survivesStops(state: ClusterState): boolean {
  const bricks = Object.values(state.bricks);
  const voters = bricks.filter(({ voter }) => voter);
  const staying = voters.filter((brick) => isReachable(brick) && !brick.isStopping);
  return 2 * staying.length > voters.length && bricks.some((it) => takesWork(it) && !it.spare);
}

function setImpairment(state: ClusterState, command: CommandOf<"setImpairment">): Applied {
  const { number, boot, impairment } = command;
  const isLinkFault = linkFaults.some((fault) => fault === impairment);
  if (isLinkFault && !hasFeature(state, "networkChecks")) {
    return refuse(state, "not_now", "a verdict on links needs feature level 2");
  }
  // Bad links may take a brick down before they are proven.
  const isCause = isLinkFault && brickOf(state, number)?.boot === boot;
  if (!isCause && !isHeld(state, { brick: number, boot })) return notUp(state, number, boot);
  const { impairment: before = null, ...brick } = brickOf(state, number)!;
  if (before === impairment) {
    return refuse(state, "no_change", `brick ${number} is ${impairment ?? "well"} already`);
  }
  return done(withBrick(state, { ...brick, ...(impairment && { impairment }) }));
}

/**
 * Updates `isBypassed` within every command, so that no state bypasses a brick which writes need,
 * not even right after another brick has gone down.
 */
export function withBypasses(state: ClusterState): ClusterState {
  const affected = Object.values(state.bricks).filter((it) => it.impairment || it.isBypassed);
  if (affected.length === 0) return state;
  const bypassed = bricksToBypass(state);
  return affected.reduce((after, { isBypassed = false, ...brick }) => {
    if (bypassed.has(brick.number) === isBypassed) return after;
    return withBrick(after, isBypassed ? brick : { ...brick, isBypassed: true });
  }, state);
}

function notUp(state: ClusterState, number: number, boot: number): Applied {
  return refuse(state, "stale", `brick ${number} is not up at boot ${boot}`);
}
