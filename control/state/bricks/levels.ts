import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import type { FeatureLevels, LevelRange } from "../../../brick/rpc/feature-level.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { type CommandIn, counter, plainCommand } from "../command-row.ts";

export const levelCommands = {
  /** Raises the feature level to `expect + 1`, which every brick has reported that it supports. */
  raiseLevel: plainCommand(raiseLevel, { expect: counter }),
};
type CommandOf<Type> = CommandIn<typeof levelCommands, Type>;

/** Returns why the cluster's feature level is too low for the command, or null if it is not. */
export function levelTooLow(
  { level }: ClusterState,
  { type, steps = [] }: { readonly type: string; readonly steps?: readonly { type: string }[] },
  commands: FeatureLevels["commands"],
): string | null {
  const needed = Math.max(...[{ type }, ...steps].map((one) => commands.get(one.type) ?? 1));
  if (needed <= level) return null;
  return `${type} needs feature level ${needed}, and the cluster is at ${level}: upgrade every brick first`;
}

/** No brick proposes a level above `newest`, that of its own build: it would stop at that entry. */
export function levelUnknown(
  { type, expect }: { readonly type: string; readonly expect?: unknown },
  newest: number,
): string | null {
  if (type !== "raiseLevel" || Number(expect) < newest) return null;
  return `this build knows feature levels up to ${newest}: upgrade every brick first`;
}

function raiseLevel(state: ClusterState, { expect }: CommandOf<"raiseLevel">): Applied {
  const { level } = state;
  if (level !== expect) return refuse(state, "stale", `the feature level is ${level} already`);
  return done({ ...state, level: level + 1 });
}

/**
 * The bricks that keep the cluster from `level`: all that are not failed or removed, unless they
 * have just reported that they support it. A brick that is downgraded right after its report stops
 * when it reaches the command that raises the level.
 */
export function bricksBelowLevel(
  state: ClusterState,
  reports: ReadonlyMap<BrickNumber, { readonly levels: LevelRange }>,
  level: number,
): BrickNumber[] {
  return Object.values(state.bricks)
    .filter(({ status }) => status !== "failed" && status !== "removed")
    .map(({ number }) => number)
    .filter((number) => (reports.get(number)?.levels.newest ?? 0) < level);
}
