import type { ClusterState } from "../../cluster/cluster-state.ts";
import { lastingPlacement } from "../../cluster/placement.ts";
import type { Host } from "../../host/host.ts";
import { repeatSteps } from "../../host/repeat-steps.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { hasChunk } from "../../map/table/grain.ts";
import type { GrainKey } from "../../map/table/map-table-keys.ts";
import type { BrickNumber } from "../../sizes.ts";
import { growingBricks, planMove } from "./balance-plan.ts";
import type { ChunkMover, Move } from "./chunk-mover.ts";

/** The pause between two pages of a shard scan. */
const pauseMs = 4;
/** The poll interval while there is nothing to move. */
const idleMs = 1000;
/** The brick counts as idle once it has served no initiator for this long. */
const quietAfterMs = 10_000;
/** The delay before rescanning a shard in which some chunks could not be moved. */
const retryMs = 30_000;

interface Walk {
  /** A fingerprint of the shard's view and the target bricks. A change restarts the scan. */
  purpose: string;
  after: GrainKey | null;
  failed: boolean;
  resumeAtMs: number;
}

interface BalanceDeps {
  readonly host: Host;
  readonly mover: ChunkMover;
  readonly state: () => ClusterState;
  /** The shard replicas for which this brick is the primary. */
  readonly led: () => readonly Replica[];
  copiesOf(state: ClusterState, branch: number): number;
  /** The bricks that must keep the record's chunks because they hold a pinned copy. */
  pinsOf(state: ClusterState, entry: TableEntry): readonly BrickNumber[];
  /** Whether all of this primary's shards are fully replicated. Rebalancing waits for that. */
  isInOrder(): boolean;
  /** When this brick last served an initiator. */
  busyMs(): number;
  moved(bytes: number): void;
}

/** Rebalancing: moves chunks of this primary's shards to newly added bricks. */
export class Balance {
  readonly #deps: BalanceDeps;
  readonly #walks = new Map<number, Walk>();
  #closed = false;

  constructor(deps: BalanceDeps) {
    this.#deps = deps;
    const isClosed = () => this.#closed;
    const step = () => this.#step();
    repeatSteps(deps.host.clock, { pauseMs, idleMs, isClosed, step });
  }

  close(): void {
    this.#closed = true;
  }

  #mayMove(): boolean {
    const { state, host, busyMs, isInOrder } = this.#deps;
    const mode = state().rebalance;
    if (this.#closed || mode === "off") return false;
    if (growingBricks(state()) === "" || !isInOrder()) return false;
    // If a brick is full, do not wait for idle time: hosts need the space that the moves free.
    const isAwaited = Object.values(state().bricks).some(({ full }) => full);
    return mode === "on" || isAwaited || host.clock.nowMs() - busyMs() >= quietAfterMs;
  }

  async #step(): Promise<boolean> {
    if (!this.#mayMove()) return false;
    const nowMs = this.#deps.host.clock.nowMs();
    for (const replica of this.#deps.led()) {
      const walk = this.#walk(replica);
      if (walk.resumeAtMs > nowMs) continue;
      await this.#page(replica, walk);
      return true;
    }
    return false;
  }

  #purpose(replica: Replica): string {
    return `${replica.view?.view}:${growingBricks(this.#deps.state())}`;
  }

  #walk(replica: Replica): Walk {
    const purpose = this.#purpose(replica);
    const known = this.#walks.get(replica.shard);
    if (known?.purpose === purpose) return known;
    const walk = { purpose, after: null, failed: false, resumeAtMs: 0 };
    this.#walks.set(replica.shard, walk);
    return walk;
  }

  async #page(replica: Replica, walk: Walk): Promise<void> {
    const next = await this.#deps.mover.movePage(replica, walk.after, {
      urgency: "balance",
      plan: (entries) => this.#movesIn(entries),
      mayGoOn: () => this.#mayMove() && this.#purpose(replica) === walk.purpose,
      moved: ({ to }, { bytes, done }) => {
        this.#deps.moved(bytes);
        if (!done) walk.failed = true;
        // The old copy is garbage now, like data that was overwritten.
        else replica.effects.counters.releasedBytes += to.chunkBytes;
      },
    });
    if (next === "cut") return;
    walk.after = next;
    if (next !== null) return;
    const nowMs = this.#deps.host.clock.nowMs();
    walk.resumeAtMs = walk.failed ? nowMs + retryMs : Number.POSITIVE_INFINITY;
    walk.failed = false;
  }

  #movesIn(entries: readonly TableEntry[]): Move[] {
    const state = this.#deps.state();
    const moves: Move[] = [];
    for (const entry of entries) {
      const copies = this.#deps.copiesOf(state, entry.branch);
      const lasting = lastingPlacement(state, copies);
      const pins = this.#deps.pinsOf(state, entry);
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
}
