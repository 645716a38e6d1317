import {
  brickOf,
  type ClusterState,
  isReachable,
  isRemoved,
} from "../../brick/cluster/cluster-state.ts";
import type { MergePlan, ReplicaReport } from "../../brick/map/replica/merge-plan.ts";
import type { Platform } from "../../brick/platform/platform.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { replicasAfterRecovery } from "../planning/view-planner.ts";
import type { CommandResult } from "../state/command-result.ts";
import type { Command } from "../state/commands.ts";
import { chainBricks, liveMembers } from "../state/shards/shard-commands.ts";
import type { MapControl } from "./map-control.ts";
import { shardMergeMessage, shardReportMessage } from "./recovery-messages.ts";

/** The most shards recovered concurrently. The others wait for the next planning round. */
const recoveriesMax = 8;
const mergeMsMax = 120_000;
const retryAfterMs = 300;

interface RecoveryDeps {
  platform: Platform;
  calls: Calls;
  map: MapControl;
  state(): ClusterState;
  decide(command: Command): Promise<CommandResult>;
  /** Called when a recovery has ended, to trigger planning. */
  wake(): void;
}

/** Serves the leader's recovery requests from this brick's replicas. */
export function serveRecovery(calls: Calls, map: MapControl): void {
  calls.handle(shardReportMessage, async ({ shard, view }, reply) => {
    reply({ report: await map.report(shard, view).catch(() => null) });
  });
  calls.handle(shardMergeMessage, async ({ shard, view, plan }, reply) => {
    reply(await map.mergeLogs(shard, view, plan).catch(() => false));
  });
}

/**
 * The leader's side of recovering a shard that has no complete replica available. It gathers
 * reports, has one brick merge the logs, and begins a view with that brick as primary.
 */
export class Recoveries {
  readonly #deps: RecoveryDeps;
  /** Shards in recovery, or in the back-off after a failed one. */
  readonly #busy = new Set<number>();
  /** The last failure reason logged for each shard, to avoid logging it repeatedly. */
  readonly #logged = new Map<number, string>();

  constructor(deps: RecoveryDeps) {
    this.#deps = deps;
  }

  begin(shard: number, view: number, bricks: readonly BrickNumber[]): void {
    if (this.#busy.has(shard) || this.#busy.size >= recoveriesMax) return;
    this.#busy.add(shard);
    const { platform, wake } = this.#deps;
    platform.trace("recovery.begun", { shard, view, bricks });
    void this.#recover(shard, view, bricks).then((fault) => {
      platform.trace("recovery.ended", { shard, view, fault });
      // A complete replica may have returned meanwhile. The failure is then not worth logging.
      const state = this.#deps.state();
      const isServed = liveMembers(state, state.shards[shard]!).length > 0;
      if (fault !== null && !isServed && this.#logged.get(shard) !== fault) {
        platform.log(`map: shard ${shard} cannot be recovered yet: ${fault}`, "warn");
        this.#logged.set(shard, fault);
      }
      if (fault === null) this.#logged.delete(shard);
      platform.clock.after(fault === null ? 0 : retryAfterMs, () => {
        this.#busy.delete(shard);
        wake();
      });
    });
  }

  /** Returns the reason for a failure, or null if the shard has a primary again. */
  async #recover(
    number: number,
    view: number,
    bricks: readonly BrickNumber[],
  ): Promise<string | null> {
    const { map, decide } = this.#deps;
    const request = { shard: number, view: view + 1 };
    const reports = new Map<BrickNumber, ReplicaReport>();
    await Promise.all(
      bricks.map(async (brick) => {
        const reply = await this.#deps.calls.request(brick, shardReportMessage, request);
        if (reply?.report) reports.set(brick, reply.report);
      }),
    );
    // Another view may have begun while the reports were gathered.
    const state = this.#deps.state();
    const shard = state.shards[number];
    if (shard === undefined || shard.view !== view) return null;
    const everyoneReported = chainBricks(shard).every(
      (brick) => reports.has(brick) || isGivenUp(state, brick),
    );
    const chain = [...shard.chain, shard];
    const { damaged = [], fallback } = shard;
    const acceptsLoss = everyoneReported && shard.members.every((it) => isRemoved(state, it));
    const about = { shard: number, view: view + 1, chain, damaged, fallback, acceptsLoss };
    const plan = map.planMerge({ ...about, reports, everyoneReported });
    if (!plan.ok) return plan.reason;
    const primary = plan.brick;
    const merged = await this.#mergeLogs(primary, { ...request, plan: plan.plan });
    if (!merged) return `brick ${primary} could not merge the logs`;
    const result = await decide({
      type: "changeView",
      shard: number,
      expect: view,
      primary,
      members: [primary],
      ...replicasAfterRecovery(this.#deps.state(), number, primary),
      completed: [],
      released: false,
      recovery: true,
      ...(plan.fallsBack && { fallsBack: plan.fallsBack }),
    });
    return result.ok ? null : result.fault.message;
  }

  async #mergeLogs(
    primary: BrickNumber,
    request: { shard: number; view: number; plan: MergePlan },
  ): Promise<boolean> {
    const { clock } = this.#deps.platform;
    const endMs = clock.nowMs() + mergeMsMax;
    for (;;) {
      const isMerged = await this.#deps.calls.request(primary, shardMergeMessage, request);
      if (isMerged !== null) return isMerged;
      if (clock.nowMs() >= endMs || !isReachable(brickOf(this.#deps.state(), primary)))
        return false;
    }
  }
}

function isGivenUp(state: ClusterState, number: BrickNumber): boolean {
  const status = brickOf(state, number)?.status;
  return status === undefined || status === "failed" || status === "removed";
}
