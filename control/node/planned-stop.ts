import { type ClusterState, replicasOf } from "../../brick/cluster/cluster-state.ts";
import { pauseFor } from "../../brick/platform/pause.ts";
import { isOnItsWayOut } from "../planning/view-roles.ts";
import { survivesStops } from "../state/bricks/condition-commands.ts";
import { liveMembers } from "../state/shards/shard-commands.ts";
import type { BrickNode } from "./brick-node.ts";

/**
 * The others wait for a brick that vanishes until its lease has expired. A brick that is told to
 * stop spares them that, by giving its work away first (docs/internals/handover.md). No step is
 * needed for safety: one that takes too long is skipped, and a kill at any point is just a crash.
 */

/** The steps in their order, each with the longest time that it may take. */
export const stopSteps = {
  announce: 1000,
  leader: 1000,
  volumes: 2500,
  shards: 1000,
  hosts: 1500,
  portal: 700,
  lease: 500,
  replicas: 1000,
} as const;
export type StopStep = keyof typeof stopSteps;

const pollMs = 10;
/** A busy cluster may renew a lease late. After a longer gap, there is hardly a quorum. */
const leaseGapMsMax = 1000;
/** A portal that has forwarded nothing for this long counts as unused. */
const quietMs = 200;

/**
 * Hands the brick's work to the others, within 10 s. `dismissHosts` ends its portal's sessions.
 * Returns early if the cluster does not go on without this brick. Afterwards it can only be closed.
 */
export async function handOverWork(
  node: BrickNode,
  dismissHosts: () => Promise<void>,
): Promise<void> {
  const { control, number, volumes, volumeMover } = node;
  const { clock } = node.platform;
  const { boot } = node.store.superblock;
  const state = () => control.state();
  let leasedMs = clock.nowMs();
  const isUseful = () => {
    if (control.leaseValid(clock.nowMs())) leasedMs = clock.nowMs();
    return clock.nowMs() - leasedMs < leaseGapMsMax && survivesStops(state());
  };
  const step = (name: StopStep, isDone: () => boolean | Promise<boolean>) =>
    isUseful() ? repeat(node, name, async () => !isUseful() || isDone()) : undefined;

  if (!isUseful()) return;
  void control.submit({ type: "beginStop", number, boot });
  const isAnnounced = () => state().bricks[number]?.isStopping === true;
  await step("announce", isAnnounced);
  if (!isAnnounced()) return;
  await step(
    "leader",
    () => control.leader() !== 0 && !state().bricks[control.leader()]?.isStopping,
  );
  // A new leader must hear from every brick, and others that stop with this one must have said so.
  if (isUseful()) await pauseFor(clock, 1.25 * control.timing.keepaliveEveryMs);
  await step("volumes", async () => !(await volumeMover.evacuate()));
  await step("shards", () => !isStillPrimary(state(), number));
  // ALUA now tells hosts with several paths to use another one.
  await step("hosts", async () => {
    const { forwarded } = volumes.stats;
    await pauseFor(clock, quietMs);
    return volumes.stats.forwarded === forwarded;
  });
  await step("portal", () => dismissHosts().then(() => true));
  if (!isUseful()) return;
  await repeat(node, "lease", () => control.surrenderLease().then(() => true));
  // Backup replicas need no lease, so they keep answering until views without them have begun.
  await repeat(node, "replicas", () => !survivesStops(state()) || !isStillListed(state(), number));
}

/** Whether the brick leads a shard that the planner can give to another member. */
function isStillPrimary(state: ClusterState, number: number): boolean {
  return state.shards.some(
    (shard) =>
      shard.primary === number &&
      shard.candidates.length === 0 &&
      liveMembers(state, shard).some((brick) => !isOnItsWayOut(state, brick)),
  );
}

/** Whether a shard that can go on without the brick still lists it. */
function isStillListed(state: ClusterState, number: number): boolean {
  return state.shards.some(
    (shard) => replicasOf(shard).includes(number) && liveMembers(state, shard).length > 0,
  );
}

/** Calls `isDone` until it returns true, or the time of the step is over. */
async function repeat(
  { platform }: BrickNode,
  step: StopStep,
  isDone: () => boolean | Promise<boolean>,
): Promise<void> {
  const { clock, trace } = platform;
  trace("brick.stopping", { step });
  const late = Promise.withResolvers<true>();
  const timer = clock.after(stopSteps[step], () => {
    platform.log(
      `the stop has waited ${stopSteps[step]} ms at its step "${step}", and goes on`,
      "info",
    );
    late.resolve(true);
  });
  while (!(await Promise.race([late.promise, isDone()]))) await pauseFor(clock, pollMs);
  timer.cancel();
}
