import { brickOf, isReachable } from "../../../brick/cluster/cluster-state.ts";
import { pauseFor } from "../../../brick/host/pause.ts";
import { removalRisk } from "../../health/safety.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import { askAllStats } from "../../node/brick-stats.ts";
import { previewCommand } from "../../state/committed-entry.ts";
import { type FaultReply, faultReply, noQuorum } from "../admin/faults.ts";

/** New primaries count their shards' copies within this time, unless the shards are large. */
const countedMsMax = 5000;
const lookAgainMs = 250;

/**
 * Why `brick remove --lost` needs `--accept-loss`; null: no chunk would be lost. The cluster state
 * knows only where the address map lies, so the bricks are asked about the chunks.
 */
export async function lossRefusal(node: BrickNode, number: number): Promise<FaultReply | null> {
  const { control, calls, host } = node;
  if (!(await control.refresh())) return noQuorum(node);
  const removal = { type: "removeBrick", number, drained: false, force: true } as const;
  for (const endMs = host.clock.nowMs() + countedMsMax; ; await pauseFor(host.clock, lookAgainMs)) {
    const state = control.state();
    const brick = brickOf(state, number);
    // What the command itself refuses has a better message.
    if (isReachable(brick) || !previewCommand(state, removal).ok) return null;
    if (brick!.spare || brick!.status === "joining") return null;
    const risk = removalRisk({ state, stats: await askAllStats(calls, state) }, number);
    if (risk === null) return null;
    if (!risk.isFinal && host.clock.nowMs() < endMs) continue;
    const again = risk.isFinal ? "" : "try again later, ";
    const advice = `start it once more, ${again}or accept the loss with --accept-loss`;
    return faultReply("conflict", `cannot remove brick ${number}: ${risk.why}; ${advice}`);
  }
}
