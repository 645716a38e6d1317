import { brickOf } from "../../cluster/cluster-state.ts";
import {
  balanceGoal,
  closedBricks,
  strandedBricks,
  waitsForIdleHosts,
} from "../../cluster/placement/fair-share.ts";
import { volumesWithPin } from "../../cluster/placement/pins.ts";
import { copiesFor } from "../../cluster/placement/redundancy.ts";
import { mayMove } from "../../cluster/space/background.ts";
import { mayTake } from "../../cluster/space/brick-space.ts";
import { planMoves } from "../repair/balance-plan.ts";
import { extentsByChunk } from "../repair/repair-plan.ts";
import type { Finding } from "./backlog.ts";
import type { CopyRow } from "./copy-row.ts";

/** The brick counts as idle once it has served no initiator for this long. */
const quietAfterMs = 10_000;

/** Rebalancing: moves chunks to newly added bricks, which are the subjects. */
export const balanceRow: CopyRow = {
  name: "rebalance",
  urgency: "balance",
  counter: "rebalanceBytes",
  skipsScans: true,
  retryMs: 30_000,
  goalsIn(state) {
    const goal = balanceGoal(state);
    if (goal === null) return () => null;
    // Pins decide where chunks belong, so a change of them calls for a new pass.
    return (shard) =>
      [goal, ...volumesWithPin(state, shard).map(({ uuid, pin }) => `${uuid}@${pin}`)].join();
  },
  mayAct(state, job) {
    const isWanted = !waitsForIdleHosts(state) || job.quietMs() >= quietAfterMs;
    if (state.rebalance === "off" || !isWanted) return false;
    // Missing copies come first, but repair may be waiting for the space that the moves free.
    const isAwaited = Object.values(state.bricks).some((it) => it.full || !mayTake(it, "repair"));
    return job.pendingShards().length === 0 || (isAwaited && !job.isRepairing);
  },
  plan(entry, { state, wanted, isLost }) {
    const findings: Finding[] = [];
    for (const [extent] of extentsByChunk(entry.value.extents)) {
      if (isLost(extent!)) continue;
      // A chunk moves with the copies that it has, because its raise may be waiting for this space.
      const kept = { ...wanted, copies: copiesFor(wanted, extent!).copiesMade };
      for (const move of planMoves(state, kept, extent!)) {
        const subject = move.targets[0]!;
        // A copy or fragment leaves the first of its sources that is not kept.
        const from = brickOf(state, move.sources.find((brick) => !move.kept.includes(brick))!)!;
        if (!mayMove(from, brickOf(state, subject)!)) continue;
        findings.push({ is: "due", subject, bytes: move.chunkBytes, move });
        // Hosts are refused once the last pass is over, so the space that it frees must show first.
        // Other moves must not count, because overwrites keep calling for them.
        if (closedBricks(state).includes(from) && strandedBricks(state).length > 0)
          findings.push({ is: "waiting", subject });
      }
    }
    return findings;
  },
};
