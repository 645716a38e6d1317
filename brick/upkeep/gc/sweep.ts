import { assert } from "../../assert.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { isCheckDue, sweepBefore } from "../../cluster/epochs.ts";
import { pendingChunkNames } from "../../map/replica/pending-changes.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { Throughput } from "../../metrics/throughput.ts";
import type { Platform } from "../../platform/platform.ts";
import type { TimeShare } from "../../platform/time-share.ts";
import type { Worker } from "../../platform/workers.ts";
import { type BrickNumber, MiB } from "../../sizes.ts";
import type { Store } from "../../store/store.ts";
import type { PassPace } from "../../store/upkeep/marks.ts";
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

/** Checks this brick's marks, drops the chunks that have none, and cleans their log segments. */
export class Sweeper {
  /** The GC epoch whose liveness marks this brick's last sweep used. */
  sweptEpoch = 0;
  /** The result of the last check of marks. */
  checked: { epoch: number; hasPassed: boolean } | undefined;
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
    const { marked } = this.#deps.state().gc;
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
    const isDone = await store.marks.sweep({ epoch: marked, before }, pace, (name) => {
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

  /** One step of cleaning segments. Returns how long to wait after it. */
  async cleanSegments(worker: Worker): Promise<number> {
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
    const liveShareMax = liveShareMaxAt(urgency, isAwaited);
    const step = await upkeep.cleanStep(cleaningStepBytes, liveShareMax);
    if (this.#deps.isClosed()) return 0;
    this.#isCleaning = !step.isIdle && !step.isSegmentEmpty;
    gauge.mayClean = !isAwaited || !step.isIdle;
    if (step.isSegmentEmpty) store.checkpoint();
    if (!this.#isCleaning) await upkeep.recycle();
    if (step.isIdle) return urgency === 1 && writtenPerSecond > 0 ? urgentIdleMs : idleMs;
    worker.noteProgress();
    if (isAwaited) return 0;
    const { cleaningBytesPerSecond: atEase, cleaningUrgentBytesPerSecond: short } = options;
    const bytesPerSecond = cleaningBytesPerSecond({ atEase, short }, urgency, writtenPerSecond);
    return Math.max(options.pauseMs, (step.readBytes / bytesPerSecond) * 1000);
  }

  /** Returns the write rate up to the previous call, then records the bytes written since. */
  #writtenPerSecond(): number {
    const { platform, store } = this.#deps;
    const nowMs = platform.clock.nowMs();
    const perSecond = this.#written.bytesPerSecond(nowMs);
    const writtenBytes = store.counters.logBytesWritten - store.counters.cleanerCopiedBytes;
    this.#written.add(nowMs, writtenBytes - this.#writtenBytes);
    this.#writtenBytes = writtenBytes;
    return perSecond;
  }
}
