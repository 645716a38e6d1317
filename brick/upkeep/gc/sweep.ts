import { assert } from "../../assert.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { isCheckDue, sweepBefore } from "../../cluster/epochs.ts";
import { pendingChunkNames } from "../../map/replica/pending-changes.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import type { Platform } from "../../platform/platform.ts";
import type { TimeShare } from "../../platform/time-share.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { Store } from "../../store/store.ts";
import type { PassPace } from "../../store/upkeep/marks.ts";
import type { GcOptions } from "./gc-options.ts";

interface SweepDeps {
  readonly platform: Platform;
  readonly self: BrickNumber;
  readonly store: Store;
  readonly share: TimeShare;
  readonly options: GcOptions;
  replicas(): Iterable<Replica>;
  state(): ClusterState;
  isClosed(): boolean;
  /** The urgency of garbage collection, from 0 to 1. */
  urgency(): number;
}

/** Checks this brick's marks, and drops the chunks that have none. */
export class Sweeper {
  /** The GC epoch whose liveness marks this brick's last sweep used. */
  sweptEpoch = 0;
  /** The result of the last check of marks. */
  checked: { epoch: number; hasPassed: boolean } | undefined;
  #isSweeping = false;
  readonly #deps: SweepDeps;

  constructor(deps: SweepDeps) {
    this.#deps = deps;
  }

  get isSweeping(): boolean {
    return this.#isSweeping;
  }

  /** Returns the cutoff GC epoch: chunks not protected since then are garbage. Null if unknown. */
  dropBefore(): number | null {
    const { store, self } = this.#deps;
    const state = this.#deps.state();
    const before = sweepBefore(state, self, store.superblock.boot);
    const { marked } = state.gc;
    return marked === this.sweptEpoch || store.marks.maySweep(marked) ? before : null;
  }

  /** Checks the current epoch's marks if that is due, and tells whether it was. */
  async check(): Promise<boolean> {
    const { store, self } = this.#deps;
    const state = this.#deps.state();
    const epoch = state.gcEpoch;
    if (this.checked?.epoch === epoch) return false;
    if (!isCheckDue(state, self, store.superblock.boot)) return false;
    assert(!this.#isSweeping, "a check sees all that earlier sweeps drop");
    const pace = this.#pace(() => true);
    this.checked = { epoch, hasPassed: await store.marks.check(epoch, pace) };
    this.#deps.platform.trace("gc.checked", this.checked);
    return true;
  }

  /** Sweeps the whole chunk index once, if a GC mark phase has completed since the last sweep. */
  async sweep(): Promise<boolean> {
    assert(!this.#isSweeping, "one sweep runs at a time");
    this.#isSweeping = true;
    try {
      return await this.#sweep();
    } finally {
      this.#isSweeping = false;
    }
  }

  async #sweep(): Promise<boolean> {
    const { store, self } = this.#deps;
    const { marked, skipped } = this.#deps.state().gc;
    const before = this.dropBefore();
    if (marked <= this.sweptEpoch || before === null || store.postponesCheckpoints) return false;
    this.#deps.platform.trace("gc.sweeping", { epoch: marked });
    const { sweptBytes } = store.counters;
    assert(before < marked, "a sweep spares what the last two epochs have protected");
    // The sweep sees only indexed chunks, so first checkpoint to get all old chunks into the index.
    store.checkpoint();
    await store.checkpointed();
    let pinned: Set<string> | null = null;
    const pace = this.#pace(() => {
      pinned = null;
      // While checkpoints are postponed, each dropped chunk would use memory until the next.
      if (store.postponesCheckpoints) return false;
      return sweepBefore(this.#deps.state(), self, store.superblock.boot) !== null;
    });
    const round = { epoch: marked, before, skippedSince: skipped?.since ?? 0 };
    const isDone = await store.marks.sweep(round, pace, (name) => {
      // A restart or a recovery needs these bytes, even if later views have dropped the entries.
      pinned ??= pendingChunkNames(this.#deps.replicas());
      return pinned.has(name);
    });
    if (!isDone || this.#deps.isClosed()) return false;
    this.sweptEpoch = marked;
    const droppedBytes = store.counters.sweptBytes - sweptBytes;
    this.#deps.platform.trace("gc.swept", { epoch: marked, droppedBytes });
    store.checkpoint();
    await store.upkeep.recycle();
    return true;
  }

  #pace(mayGoOn: () => boolean): PassPace {
    const { platform, share, options } = this.#deps;
    let begunMs = platform.clock.nowMs();
    return {
      stepChunks: options.sweepStepChunks,
      mayGoOn: () => !this.#deps.isClosed() && mayGoOn(),
      rest: async () => {
        await share.rest(platform.clock.nowMs() - begunMs, this.#deps.urgency(), options.pauseMs);
        begunMs = platform.clock.nowMs();
      },
    };
  }
}
