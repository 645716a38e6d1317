import { brickOf, isReachable } from "../../../brick/cluster/cluster-state.ts";
import { pauseFor } from "../../../brick/platform/pause.ts";
import { removalRisk } from "../../health/safety.ts";
import { previewCommand } from "../../state/committed-entry.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";
import { checkFit } from "../space/fit.ts";
import { drainDomainNeed, drainNeed } from "../space/space-needs.ts";

/** How long to wait for new primaries to count their copies. Large shards may take longer. */
const countedMsMax = 5000;
const pollEveryMs = 250;

/** Starts a drain, unless it would fill the other bricks and so stop the hosts' writes. */
export async function drainBrick(admin: Admin, number: number): Promise<void> {
  const state = await admin.fresh();
  const drain = { type: "drainBrick", number, drain: true } as const;
  if (previewCommand(state, drain).ok) {
    const brick = brickOf(state, number)!;
    await checkFit(admin, `drain brick ${number}`, (facts) => [
      drainNeed(facts, brick),
      drainDomainNeed(facts, brick),
    ]);
  }
  await admin.submit(drain);
}

/** Removes a brick. `lost` skips the drain, and `acceptLoss` allows losing a last copy of data. */
export async function removeBrick(
  admin: Admin,
  { number, lost, acceptLoss }: { number: number; lost: boolean; acceptLoss: boolean },
): Promise<void> {
  const risk = lost ? await riskOfLoss(admin, number, acceptLoss) : null;
  if (risk !== null && !acceptLoss) {
    const again = risk.isFinal ? "" : "try again later, ";
    const advice = `start it once more, ${again}or accept the loss with --accept-loss`;
    throw new Refusal("conflict", `cannot remove brick ${number}: ${risk.why}; ${advice}`);
  }
  const drained = await isDrained(admin, number);
  await admin.submit({ type: "removeBrick", number, drained, force: lost, acceptLoss });
  if (risk !== null) admin.warnings.push(`data may be lost with brick ${number}: ${risk.why}`);
}

/** Whether every shard has a primary and was found fully replicated since the drain began. */
async function isDrained(admin: Admin, number: number): Promise<boolean> {
  const state = await admin.fresh();
  const status = brickOf(state, number)?.status;
  if (status !== "draining" && status !== "failed") return false;
  const reports = [...(await admin.stats()).values()];
  // Distrust reports based on an older cluster state: that brick may not know of the drain yet.
  if (reports.some(({ stateVersion }) => stateVersion < state.version)) return false;
  const led = reports.reduce((sum, { shardsLed }) => sum + shardsLed, 0);
  return led === state.shards.length && reports.every(({ repairPending }) => repairPending === 0);
}

/**
 * Says why the brick may have the last copy of a chunk, or returns null. The cluster state has only
 * the locations of map shards, so the bricks are asked about chunks.
 */
async function riskOfLoss(admin: Admin, number: number, acceptLoss: boolean) {
  const { control, platform } = admin.node;
  await admin.fresh();
  const removal = { type: "removeBrick", number, drained: false, force: true, acceptLoss } as const;
  const endMs = platform.clock.nowMs() + (acceptLoss ? 0 : countedMsMax);
  for (; ; await pauseFor(platform.clock, pollEveryMs)) {
    const state = control.state();
    const brick = brickOf(state, number);
    // Skip this check if the removal would be refused anyway, since that error is more helpful.
    if (isReachable(brick) || !previewCommand(state, removal).ok) return null;
    if (brick!.spare || brick!.status === "joining") return null;
    const risk = removalRisk({ state, stats: await admin.stats() }, number);
    if (risk === null || risk.isFinal || platform.clock.nowMs() >= endMs) return risk;
  }
}
