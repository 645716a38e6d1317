import type { ClusterState } from "../../cluster/cluster-state.ts";
import { lastingPlacement } from "../../cluster/placement.ts";
import type { Host } from "../../host/host.ts";
import type { TimeShare } from "../../host/time-share.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { hasChunk } from "../../map/table/grain.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { MapWalk } from "../walk/map-walk.ts";
import { ShardWalk } from "../walk/shard-walk.ts";
import { growingBricks, planMove } from "./balance-plan.ts";
import type { ChunkMover, Move } from "./chunk-mover.ts";

/** The brick counts as idle once it has served no initiator for this long. */
const quietAfterMs = 10_000;
/** The delay before rescanning a shard in which some chunks could not be moved. */
const retryMs = 30_000;

interface BalanceDeps {
  readonly host: Host;
  readonly mover: ChunkMover;
  readonly state: () => ClusterState;
  readonly walk: MapWalk;
  readonly share: TimeShare;
  copiesOf(state: ClusterState, branch: number): number;
  /** The bricks that must keep the record's chunks because they hold a pinned copy. */
  pinsOf(state: ClusterState, entry: TableEntry): readonly BrickNumber[];
  /** Whether all of this primary's shards are fully replicated. Rebalancing waits for that. */
  isInOrder(): boolean;
  moved(bytes: number): void;
}

/** Rebalancing: moves chunks of this primary's shards to newly added bricks. */
export function addBalance(deps: BalanceDeps): void {
  deps.walk.add({
    newWalk: () => new ShardWalk(),
    goalOf: () => growingBricks(deps.state()) || null,
    mayRun: (_replica, walk) => walk.isDue(deps.host.clock.nowMs()) && mayMove(deps),
    visit: (page) =>
      deps.mover.move(page, movesIn(deps, page.entries), {
        urgency: "balance",
        moved: ({ to }, { bytes, done }) => {
          deps.moved(bytes);
          if (!done) page.walk.repeatBy(deps.host.clock.nowMs() + retryMs);
          // The old copy is garbage now, like data that was overwritten.
          else page.replica.effects.counters.releasedBytes += to.chunkBytes;
        },
      }),
    urgency: () => (deps.share.areHostsBusy ? 0 : 1),
  });
}

function mayMove({ state, share, isInOrder }: BalanceDeps): boolean {
  const mode = state().rebalance;
  // If a brick is full, do not wait for idle time: hosts need the space that the moves free.
  const isAwaited = Object.values(state().bricks).some(({ full }) => full);
  const isWanted = mode === "on" || isAwaited || share.quietMs() >= quietAfterMs;
  return mode !== "off" && isWanted && isInOrder();
}

function movesIn(deps: BalanceDeps, entries: readonly TableEntry[]): Move[] {
  const state = deps.state();
  const moves: Move[] = [];
  for (const entry of entries) {
    const copies = deps.copiesOf(state, entry.branch);
    const lasting = lastingPlacement(state, copies);
    const pins = deps.pinsOf(state, entry);
    const seen = new Set<string>();
    for (const extent of entry.value.extents) {
      const name = extent.key.toString("latin1");
      if (copies === 0 || !hasChunk(extent) || seen.has(name)) continue;
      seen.add(name);
      const to = planMove(state, lasting, copies, extent, pins);
      if (to !== null) moves.push({ entry, to });
    }
  }
  return moves;
}
