import type { BrickHealth } from "../../cluster/brick-reports.ts";
import { type BrickRecord, brickOf, type ClusterState } from "../../cluster/cluster-state.ts";
import {
  balanceGoal,
  closedBricks,
  strandedBricks,
  waitsForIdleHosts,
} from "../../cluster/placement/fair-share.ts";
import { volumesWithPin } from "../../cluster/placement/pins.ts";
import { copiesFor, type RecordRedundancy } from "../../cluster/placement/redundancy.ts";
import { mayMove } from "../../cluster/space/background.ts";
import { mayTake } from "../../cluster/space/brick-space.ts";
import type { MapService } from "../../map/map-service.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import type { Platform } from "../../platform/platform.ts";
import type { TimeShare } from "../../platform/time-share.ts";
import type { MapWalk } from "../walk/map-walk.ts";
import { ShardWalk } from "../walk/shard-walk.ts";
import { planMoves } from "./balance-plan.ts";
import type { ChunkMover, Move, Relocation } from "./chunk-mover.ts";
import { extentsByChunk } from "./repair-plan.ts";

/** The brick counts as idle once it has served no initiator for this long. */
const quietAfterMs = 10_000;
/** The delay before rescanning a shard in which some chunks could not be moved. */
const retryMs = 30_000;

interface BalanceDeps {
  readonly platform: Platform;
  readonly map: MapService;
  readonly mover: ChunkMover;
  readonly state: () => ClusterState;
  readonly walk: MapWalk;
  readonly share: TimeShare;
  wantedOf(entry: TableEntry): RecordRedundancy | null;
  /** Whether all of this primary's shards are fully replicated. Rebalancing waits for that. */
  isInOrder(): boolean;
  /** Whether repair has copies that it can make now. */
  isRepairing(): boolean;
  moved(bytes: number): void;
}

/**
 * Rebalancing: moves chunks of this primary's shards to newly added bricks. Returns a function that
 * reports whether nothing is left to move.
 */
export function addBalance(deps: BalanceDeps): () => Pick<BrickHealth, "balanced"> {
  const walkOf = deps.walk.add("rebalance", {
    newWalk: () => new ShardWalk(),
    goalOf: ({ shard }) => {
      const goal = balanceGoal(deps.state());
      if (goal === null) return null;
      // Pins decide where chunks belong, so a change of them calls for a new pass.
      const pinned = volumesWithPin(deps.state(), shard);
      return [goal, ...pinned.map(({ uuid, pin }) => `${uuid}@${pin}`)].join();
    },
    mayRun: (_replica, walk) => walk.isDue(deps.platform.clock.nowMs()) && mayRun(deps),
    visit: (page) => {
      const repeat = () => page.walk.repeatBy(deps.platform.clock.nowMs() + retryMs);
      const moves = movesIn(deps, page.entries);
      // Hosts are refused once the last pass is over, so the space that it frees must show before.
      // Other moves must not count, because overwrites keep calling for them.
      const closed = closedBricks(deps.state());
      const freesSpace = moves.some(({ to }) => closed.includes(formerBrickOf(deps.state(), to)));
      if (freesSpace && strandedBricks(deps.state()).length > 0) repeat();
      return deps.mover.move(page, moves, {
        urgency: "balance",
        moved: (_move, { bytes, done }) => {
          deps.moved(bytes);
          if (!done) repeat();
        },
      });
    },
  });
  return () => {
    const walks = deps.map.led().map((replica) => walkOf(replica));
    const isOver = walks.length > 0 && walks.every((walk) => walk?.isOver);
    const goal = isOver ? balanceGoal(deps.state()) : null;
    return goal === null ? {} : { balanced: { goal, shardCount: walks.length } };
  };
}

/** A copy or fragment leaves the first of its sources that is not kept. */
function formerBrickOf(state: ClusterState, to: Relocation): BrickRecord {
  return brickOf(state, to.sources.find((brick) => !to.kept.includes(brick))!)!;
}

function mayRun({ state, share, isInOrder, isRepairing }: BalanceDeps): boolean {
  const mode = state().rebalance;
  const isWanted = !waitsForIdleHosts(state()) || share.quietMs() >= quietAfterMs;
  // Repair may be waiting for the space that the moves free.
  const isAwaited = Object.values(state().bricks).some((it) => it.full || !mayTake(it, "repair"));
  return mode !== "off" && isWanted && (isInOrder() || (isAwaited && !isRepairing()));
}

function movesIn(deps: BalanceDeps, entries: readonly TableEntry[]): Move[] {
  const state = deps.state();
  const moves: Move[] = [];
  for (const entry of entries) {
    const wanted = deps.wantedOf(entry);
    if (wanted === null) continue;
    for (const [extent] of extentsByChunk(entry.value.extents)) {
      // A chunk moves with the copies that it has, because its raise may be waiting for this space.
      const kept = { ...wanted, copies: copiesFor(wanted, extent!).copiesMade };
      for (const to of planMoves(state, kept, extent!)) {
        const target = brickOf(state, to.targets[0]!)!;
        if (mayMove(formerBrickOf(state, to), target)) moves.push({ entry, to });
      }
    }
  }
  return moves;
}
