import { z } from "zod";
import { brickOf, type ClusterState, isReachable } from "../../../brick/cluster/cluster-state.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { brickNumber, type CommandIn, counter, plainCommand } from "../command-row.ts";
import { leavesData, otherBoot, unknownBrick, withBrick } from "./brick-commands.ts";
import { withSubstitute } from "./growth.ts";

/**
 * While a brick is down, its data have one copy less, so the rebuild should begin early. But the
 * brick may have the last copy of something, and may return. So a rebuild only adds copies: the
 * brick stays `down`, readers wait for what only it has, and it returns as from a reboot.
 */

export const rebuildCommands = {
  /** Begins to replace the copies and map replicas of a brick that is down. */
  beginRebuild: plainCommand(beginRebuild, { number: brickNumber }),
  /** Records that the brick's process with this boot number has stopped for a disk error. */
  noteDiskFailure: plainCommand(noteDiskFailure, {
    number: brickNumber,
    boot: counter,
    isUnmounted: z.literal(true).optional(),
  }),
};
type CommandOf<Type> = CommandIn<typeof rebuildCommands, Type>;

function beginRebuild(state: ClusterState, { number }: CommandOf<"beginRebuild">): Applied {
  const brick = brickOf(state, number);
  if (brick === undefined) return unknownBrick(state, "rebuild", number);
  if (isReachable(brick) || (brick.status !== "down" && brick.status !== "draining")) {
    return refuse(state, "not_now", `cannot rebuild brick ${number}: it is ${brick.status}`);
  }
  if (brick.rebuildSinceMs !== undefined) {
    return refuse(state, "no_change", `the rebuild of brick ${number} has begun already`);
  }
  const begun = { ...brick, rebuildSinceMs: state.clusterTimeMs, moving: leavesData(brick) };
  return done(withSubstitute(withBrick(state, begun), brick));
}

function noteDiskFailure(state: ClusterState, command: CommandOf<"noteDiskFailure">): Applied {
  const { number, boot, isUnmounted } = command;
  const brick = brickOf(state, number);
  if (brick === undefined) return unknownBrick(state, "note the disk failure of", number);
  if (boot !== brick.boot) return otherBoot(state, brick, boot);
  if (brick.hasFailedDisk || brick.isUnmounted) {
    return refuse(state, "no_change", `the disk failure of brick ${number} is known already`);
  }
  const cause = isUnmounted ? { isUnmounted } : ({ hasFailedDisk: true } as const);
  return done(withBrick(state, { ...brick, ...cause }));
}
