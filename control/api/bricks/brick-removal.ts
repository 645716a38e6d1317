import { brickOf, isReachable } from "../../../brick/cluster/cluster-state.ts";
import { pauseFor } from "../../../brick/host/pause.ts";
import { removalRisk } from "../../health/safety.ts";
import { previewCommand } from "../../state/committed-entry.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";

/** New primaries count their shards' copies within this time, unless the shards are large. */
const countedMsMax = 5000;
const pollEveryMs = 250;

/** `lost` removes it without a drain; `acceptLoss`, even if it has the last copy of some data. */
export async function removeBrick(
  admin: Admin,
  { number, lost, acceptLoss }: { number: number; lost: boolean; acceptLoss: boolean },
): Promise<void> {
  if (lost && !acceptLoss) await refuseLoss(admin, number);
  const drained = await isDrained(admin, number);
  await admin.submit({ type: "removeBrick", number, drained, force: lost, acceptLoss });
}

/** Whether every shard has a primary and was found fully replicated since the drain began. */
async function isDrained(admin: Admin, number: number): Promise<boolean> {
  const state = await admin.fresh();
  const status = brickOf(state, number)?.status;
  if (status !== "draining" && status !== "failed") return false;
  const reports = [...(await admin.stats()).values()];
  // A brick that does not know of the drain yet reports an older state.
  if (reports.some(({ stateVersion }) => stateVersion < state.version)) return false;
  const led = reports.reduce((sum, { shardsLed }) => sum + shardsLed, 0);
  return led === state.shards.length && reports.every(({ repairPending }) => repairPending === 0);
}

/**
 * Refuses if a chunk would be lost with the brick. The cluster state knows only where the address
 * map lies, so the bricks are asked about the chunks.
 */
async function refuseLoss(admin: Admin, number: number): Promise<void> {
  const { control, host } = admin.node;
  await admin.fresh();
  const removal = { type: "removeBrick", number, drained: false, force: true } as const;
  for (const endMs = host.clock.nowMs() + countedMsMax; ; await pauseFor(host.clock, pollEveryMs)) {
    const state = control.state();
    const brick = brickOf(state, number);
    // If the command would be refused anyway, its own message is better.
    if (isReachable(brick) || !previewCommand(state, removal).ok) return;
    if (brick!.spare || brick!.status === "joining") return;
    const risk = removalRisk({ state, stats: await admin.stats() }, number);
    if (risk === null) return;
    if (!risk.isFinal && host.clock.nowMs() < endMs) continue;
    const again = risk.isFinal ? "" : "try again later, ";
    const advice = `start it once more, ${again}or accept the loss with --accept-loss`;
    throw new Refusal("conflict", `cannot remove brick ${number}: ${risk.why}; ${advice}`);
  }
}
