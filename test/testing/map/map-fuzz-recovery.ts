import { strict as check } from "node:assert";
import { brickOf, type ClusterState, isReachable } from "../../../brick/cluster/cluster-state.ts";
import type { MapService } from "../../../brick/map/map-service.ts";
import type { ReplicaReport } from "../../../brick/map/replica/merge-plan.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import type { Command } from "../../../control/state/commands.ts";
import { chainBricks } from "../../../control/state/shards/shard-commands.ts";

/** What a recovery needs of the cluster. */
export interface RecoveryDeps {
  state(): ClusterState;
  /** Resolves to null on a timeout. The request may still be executed, even later. */
  ask<T>(
    brick: BrickNumber,
    timeoutMs: number,
    ask: (map: MapService) => Promise<T>,
  ): Promise<T | null>;
  /** The map service of any brick that is up. */
  planner(): MapService | undefined;
  decide(command: Command): boolean;
}

/** Tries to recover a shard as the Raft leader would: one brick merges all logs and leads. */
export async function tryRecovery(
  deps: RecoveryDeps,
  shard: number,
  view: number,
  bricks: readonly BrickNumber[],
): Promise<boolean> {
  const reports = new Map<BrickNumber, ReplicaReport>();
  await Promise.all(
    bricks.map(async (brick) => {
      const report = await deps.ask(brick, 300, (map) => map.report(shard, view + 1));
      if (report) reports.set(brick, report);
    }),
  );
  const record = deps.state().shards[shard]!;
  if (record.view !== view || reports.size === 0) return false;
  const everyoneReported = chainBricks(record).every((brick) => reports.has(brick));
  const chain = [...record.chain, record];
  const { fallback, damaged } = record;
  const plan = deps.planner()?.planMerge({ chain, reports, everyoneReported, damaged, fallback });
  if (plan === undefined) return false;
  if (!plan.ok) {
    check.ok(!everyoneReported, `no union of all: ${plan.reason}`);
    return false;
  }
  const { brick: primary } = plan;
  const made = await deps.ask(primary, 1000, (map) => map.mergeLogs(shard, view + 1, plan.plan));
  if (made !== true) return false;
  const state = deps.state();
  const candidates = chainBricks(state.shards[shard]!).filter(
    (brick) => brick !== primary && isReachable(brickOf(state, brick)),
  );
  const next = { primary, members: [primary], candidates, transfer: true, completed: [] };
  const why = { released: false, recovery: true, fallsBack: plan.fallsBack };
  return deps.decide({ type: "changeView", shard, expect: view, ...next, ...why });
}
