import { type ClusterState, isReachable } from "../../brick/cluster/cluster-state.ts";
import type { FeatureLevels, LevelRange } from "../../brick/rpc/feature-level.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { type Applied, done, refuse } from "./command-result.ts";
import { type CommandIn, counter, leaderCommand } from "./command-row.ts";

export const levelCommands = {
  /** Raises the feature level to `expect + 1`, which every brick has reported that it supports. */
  raiseLevel: leaderCommand(raiseLevel, { expect: counter }),
};
type CommandOf<Type> = CommandIn<typeof levelCommands, Type>;

/** Returns why the cluster's feature level is too low for the command, or null if it is not. */
export function levelTooLow(
  { level }: ClusterState,
  { type }: { readonly type: string },
  commands: FeatureLevels["commands"],
): string | null {
  const needed = commands.get(type) ?? 1;
  if (needed <= level) return null;
  return `${type} needs feature level ${needed}, and the cluster is at ${level}: upgrade every brick first`;
}

function raiseLevel(state: ClusterState, { expect }: CommandOf<"raiseLevel">): Applied {
  const { level } = state;
  if (level !== expect) return refuse(state, "stale", `the feature level is ${level} already`);
  return done({ ...state, level: level + 1 });
}

/** The feature levels that the bricks have reported to the leader. */
interface HeardLevels {
  readonly heard: ReadonlyMap<
    BrickNumber,
    { readonly boot: number; readonly keepalive: { readonly levels: LevelRange } }
  >;
}

/**
 * The command to raise the cluster's feature level, once every brick that is not failed or removed
 * has reported since its last start that it supports the next one. A brick that is downgraded right
 * afterwards stops when it reaches this command.
 */
export function levelCommand(
  { heard }: HeardLevels,
  state: ClusterState,
): CommandOf<"raiseLevel"> | null {
  const { level } = state;
  for (const brick of Object.values(state.bricks)) {
    if (brick.status === "failed" || brick.status === "removed") continue;
    const report = heard.get(brick.number);
    if (!isReachable(brick) || report?.boot !== brick.boot) return null;
    if (report.keepalive.levels.newest <= level) return null;
  }
  return { type: "raiseLevel", expect: level };
}
