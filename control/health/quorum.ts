import { brickOf } from "../../brick/cluster/cluster-state.ts";
import type { Worker } from "../../brick/platform/workers.ts";
import type { BrickNode } from "../node/brick-node.ts";
import { askStats } from "../node/brick-stats.ts";
import { bricksText, capital } from "../state/counted-text.ts";
import { starvationAdvice, starvationText } from "./bricks/starvation-problems.ts";

/** How often to check for a missing leader. A starting cluster has time to elect one first. */
const checkEveryMs = 10_000;
/** An election, or a brick that was paused, finds a leader within this time. */
const confirmAfterMs = 3000;

/** Whether this brick was removed from the cluster. It then hears of no leader any more. */
export function hasLeft({ control, number }: BrickNode): boolean {
  return control.isToldRemoved || brickOf(control.state(), number)?.status === "removed";
}

/**
 * Explains why there is no Raft leader and what to do, listing the voters and which of them
 * respond. A newly joined brick may not know the voters, and then lists all bricks that it knows.
 */
export async function noQuorumText(node: BrickNode): Promise<string> {
  const { control, calls, number } = node;
  if (hasLeft(node)) return `brick ${number} was removed from the cluster; use another brick`;
  const peers = control.peers();
  const { voters } = control.members();
  const known = voters.length > 0 ? [...voters] : [number, ...peers.keys()];
  const bricks = known.sort((a, b) => a - b);
  const answers = await Promise.all(bricks.map((brick) => askStats(calls, brick)));
  const silent = bricks.filter((_, at) => answers[at] === null);
  const needed = bricks.length === 1 ? "must run" : "must run and reach each other";
  const most = `${bricks.length > 2 ? "most of " : ""}${bricksText(bricks)}`;
  const starved = bricks.filter((_, at) => answers[at]?.isStarved);
  const slow =
    starved.length === 0 ? "" : `. ${capital(starvationText(starved))}: ${starvationAdvice}`;
  const older = bricks.filter((_, at) => answers[at]?.awaitsElection);
  const mute =
    older.length === 0
      ? ""
      : `. ${capital(bricksText(older))} started from an older copy, and cannot vote until other voters have elected a leader: see "An older copy of a brick" in docs/guides/bricks.md`;
  const cause = `no quorum of the control plane answers: ${most} ${needed}${slow}${mute}`;
  if (silent.length === 0) return cause;
  const named = silent.map(
    (brick) => `brick ${brick} (${peers.get(brick)?.address ?? "no address"})`,
  );
  return (
    `${cause}. Brick ${number} hears nothing of ${named.join(", ")}: start what does not run. ` +
    "If addresses have changed, start each brick with --peer HOST:PORT, " +
    "the --listen address that another one has now. " +
    'If its log says "another cluster secret", it may have missed a rotation: ' +
    "copy cluster.secret from the folder of another brick, and restart it. " +
    "If `endisk brick list` on another machine lacks it, or calls it removed, " +
    "join it with an empty folder. " +
    `If too many are lost for good, \`endisk force-quorum --lost ${silent.join(" ")}\` says how the others can go on`
  );
}

/** Logs when there has been no leader for a while, and when there is one again. */
export function watchQuorum(node: BrickNode): void {
  const { clock, log } = node.platform;
  let isSaid = false;
  let misses = 0;
  const step = async (worker: Worker) => {
    const isLed = node.control.leader() !== 0 || node.control.leaseValid(clock.nowMs());
    misses = isLed ? 0 : misses + 1;
    if (misses === 1) return confirmAfterMs;
    if (isLed) worker.noteProgress();
    else worker.noteError("the control plane has no quorum");
    if (isLed !== isSaid) return checkEveryMs;
    log(
      isLed ? "the control plane has a quorum again" : await noQuorumText(node),
      isLed ? "info" : "error",
    );
    isSaid = !isLed;
    return checkEveryMs;
  };
  node.workers.add("quorum watch", step, checkEveryMs);
}
