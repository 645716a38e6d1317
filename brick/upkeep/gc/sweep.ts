import type { ClusterState } from "../../cluster/cluster-state.ts";
import { sweepBefore } from "../../cluster/epochs.ts";
import type { Host } from "../../host/host.ts";
import type { TimeShare } from "../../host/time-share.ts";
import { chunksOf } from "../../map/messages/entry.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { Throughput } from "../../metrics/throughput.ts";
import type { BrickNumber } from "../../sizes.ts";
import { MiB } from "../../sizes.ts";
import { keyName } from "../../store/index/chunk-index.ts";
import type { Store } from "../../store/store.ts";
import type { SweepRules } from "../../store/upkeep/sweep.ts";
import type { GcOptions } from "./gc-options.ts";
import { cleaningBytesPerSecond, cleaningUrgencyAt, liveShareMaxAt } from "./pace.ts";

const cleaningStepBytes = 1 * MiB;
/** While the log is busy, the cleaning waits this long. */
const busyMs = 50;
/** While no segment is worth cleaning, the cleaning waits this long. */
const idleMs = 500;
/** The shorter wait that applies while the log is nearly full and being written. */
const urgentIdleMs = 100;
/** The write rate is measured over about this time. */
const burstMs = 1500;

interface SweepDeps {
  readonly host: Host;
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

/** Deletes chunks that GC has not marked live for two epochs, and cleans their log segments. */
export class Sweeper {
  /** The GC epoch whose liveness marks this brick's last sweep used. */
  sweptEpoch = 0;
  /** The last sweep dropped the unpinned chunks that GC had not protected since this epoch. */
  #sweptBefore: number | null = null;
  #isSweeping = false;
  /** The cleaner is in the middle of a segment. */
  #isCleaning = false;
  /** The log's write rate, excluding the cleaner's own writes. */
  readonly #written = new Throughput(burstMs);
  #writtenBytes = 0;
  readonly #deps: SweepDeps;

  constructor(deps: SweepDeps) {
    this.#deps = deps;
  }

  /** Returns the cutoff GC epoch: chunks not protected since then are garbage. Null if unknown. */
  dropBefore(): number | null {
    const { store, self } = this.#deps;
    const state = this.#deps.state();
    const before = sweepBefore(state, self, store.superblock.boot);
    // If this cluster state lags behind other bricks' GC epoch, the per-chunk liveness stamps no
    // longer go back far enough to decide what is garbage.
    if (before === null || store.stamps.newestEpoch > state.gc.marked + 1) return null;
    return before;
  }

  /** Sweeps the whole chunk index once, if a GC mark phase has completed since the last sweep. */
  async sweep(): Promise<boolean> {
    this.#isSweeping = true;
    try {
      return await this.#sweep();
    } finally {
      this.#isSweeping = false;
    }
  }

  async #sweep(): Promise<boolean> {
    const { host, store, options } = this.#deps;
    const { marked } = this.#deps.state().gc;
    if (marked <= this.sweptEpoch || this.dropBefore() === null) return false;
    if (store.postponesCheckpoints) return false;
    // The sweep sees only indexed chunks, so first checkpoint to get all old chunks into the index.
    store.checkpoint();
    await store.checkpointed();
    const sweptBefore = this.dropBefore();
    let from: Buffer | null = null;
    do {
      const begunMs = host.clock.nowMs();
      const step = await store.upkeep.sweepStep(from, options.sweepStepChunks, () => this.#rules());
      if (step === null) return false;
      from = step.next;
      await this.#deps.share.rest(
        host.clock.nowMs() - begunMs,
        this.#deps.urgency(),
        options.pauseMs,
      );
    } while (from !== null);
    if (this.#deps.isClosed()) return false;
    this.sweptEpoch = marked;
    this.#sweptBefore = sweptBefore;
    store.checkpoint();
    await store.upkeep.recycle();
    return true;
  }

  /** The rules for which chunks to keep right now, or null if nothing may be dropped. */
  #rules(): SweepRules | null {
    const { store } = this.#deps;
    const before = this.dropBefore();
    if (before === null || this.#deps.isClosed()) return null;
    // Do not sweep while checkpoints are postponed: each dropped chunk uses memory until the next.
    if (store.postponesCheckpoints) return null;
    let pinned: Set<string> | null = null;
    return {
      isProtected: (place) => store.stamps.isProtectedSince(before, place),
      isPinned: (name) => {
        pinned ??= this.#pinned();
        return pinned.has(name);
      },
    };
  }

  /**
   * The chunks that uncommitted map log entries on this brick reference. The sweep must keep them:
   * a restart or recovery needs their bytes, even if later views have dropped the entries.
   */
  #pinned(): Set<string> {
    const names = new Set<string>();
    for (const { pending } of this.#deps.replicas()) {
      for (const entry of pending.values()) {
        for (const { key } of chunksOf(entry)) names.add(keyName(key));
      }
    }
    return names;
  }

  /** One step of cleaning segments. Returns how long to wait after it. */
  async cleanSegments(): Promise<number> {
    const { store, options } = this.#deps;
    const { gauge, upkeep } = store;
    const unwrittenBytes = gauge.unwrittenBytes();
    const bandBytes = gauge.cleaningBandBytes();
    const { capacityBytes } = store.space();
    const urgency = cleaningUrgencyAt({ capacityBytes, unwrittenBytes, bandBytes });
    const isAwaited = unwrittenBytes < bandBytes;
    const writtenPerSecond = this.#writtenPerSecond();
    if (!isAwaited) gauge.mayClean = true;
    if (urgency === 0 && store.queuedBytes > 0) return busyMs;
    // Unless space is urgent, wait for the sweep: it may drop chunks that the cleaner would copy.
    if (urgency < 1 && this.#isSweeping) return busyMs;
    // Segments with no live data left need no copying, only a checkpoint.
    if (urgency === 1 && !this.#isCleaning && upkeep.hasEmptySegment()) {
      store.checkpoint();
      if ((await upkeep.recycle()) > 0) return 0;
      if (this.#deps.isClosed()) return 0;
    }
    // A brick that has missed GC marks cannot tell which chunks are live, so it must keep them all.
    const sweptBefore = this.dropBefore() === null ? null : this.#sweptBefore;
    const liveShareMax = liveShareMaxAt(urgency, isAwaited);
    const step = await upkeep.cleanStep(cleaningStepBytes, liveShareMax, sweptBefore);
    if (this.#deps.isClosed()) return 0;
    this.#isCleaning = !step.isIdle && !step.isSegmentEmpty;
    gauge.mayClean = !isAwaited || !step.isIdle;
    if (step.isSegmentEmpty) store.checkpoint();
    if (!this.#isCleaning) await upkeep.recycle();
    if (step.isIdle) return urgency === 1 && writtenPerSecond > 0 ? urgentIdleMs : idleMs;
    if (isAwaited) return 0;
    const { cleaningBytesPerSecond: atEase, cleaningUrgentBytesPerSecond: short } = options;
    const bytesPerSecond = cleaningBytesPerSecond({ atEase, short }, urgency, writtenPerSecond);
    return Math.max(options.pauseMs, (step.readBytes / bytesPerSecond) * 1000);
  }

  /** Returns the write rate up to the previous call, then records the bytes written since. */
  #writtenPerSecond(): number {
    const { host, store } = this.#deps;
    const nowMs = host.clock.nowMs();
    const perSecond = this.#written.bytesPerSecond(nowMs);
    const writtenBytes = store.counters.logBytesWritten - store.counters.cleanerCopiedBytes;
    this.#written.add(nowMs, writtenBytes - this.#writtenBytes);
    this.#writtenBytes = writtenBytes;
    return perSecond;
  }
}
