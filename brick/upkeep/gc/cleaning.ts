import type { Clock } from "../../platform/platform.ts";
import type { Worker } from "../../platform/workers.ts";
import { KiB, MiB } from "../../sizes.ts";
import type { Store } from "../../store/store.ts";
import type { LogNeed } from "../../store/store-upkeep.ts";
import type { GcOptions } from "./gc-options.ts";

/** Hosts' commits queue behind a step's read, so even steps cost them less than bursts. */
const stepBytes = 256 * KiB;
const restingStepBytes = 1 * MiB;
/** A step waits for a host's commit. So the further the log is from its goal, the more it reads. */
const stepBytesMax = 4 * MiB;
const stepBytesPerDeficit = 8 * MiB;
/** The pause while there is nothing to clean, and while writes may soon change that. */
const idleMs = 500;
const alertMs = 50;
/** A brick is at rest once it has stored no chunk for this long. */
const restMs = 2000;
/** The highest live share of a segment that is cleaned. */
const liveShareMax = { none: 0.25, short: 0.9, awaited: 0.995 } satisfies Record<LogNeed, number>;

interface CleaningDeps {
  readonly clock: Clock;
  readonly store: Store;
  readonly options: GcOptions;
  isSweeping(): boolean;
}

/**
 * Decides when the segment cleaner works. The longer a segment is left alone, the more of it dies
 * and the less must be copied. So a brick that is written copies nothing until its log is short.
 * A brick at rest frees what is cheap, and then goes idle.
 */
export class Cleaning {
  readonly #deps: CleaningDeps;
  #written = { bytes: 0, atMs: 0 };
  /** What the store had done when the cleaner last asked for a checkpoint. */
  #checkpointed = "";

  constructor(deps: CleaningDeps) {
    this.#deps = deps;
  }

  /** One step of cleaning. Returns how long to wait after it, in milliseconds. */
  async step(worker: Pick<Worker, "isStopped" | "noteProgress">): Promise<number> {
    const { store, options } = this.#deps;
    const { gauge, upkeep } = store;
    const need = this.#need();
    const isAtRest = this.#isAtRest();
    const isNear = gauge.reachableBytes() < 2 * gauge.cleaningGoalBytes();
    const pauseMs = isNear && !isAtRest ? alertMs : idleMs;
    if (need !== "awaited") gauge.mayClean = true;
    if (!upkeep.isCleaning) {
      // A sweep may drop the chunks that the cleaner would copy.
      const isWanted = need !== "none" || (isAtRest && !this.#deps.isSweeping());
      if (isWanted || gauge.isLogTight()) await this.#freeWithoutCopying(need, isAtRest);
      if ((await upkeep.recycle()) > 0 || worker.isStopped) return 0;
      if (!isWanted) return pauseMs;
    }
    const step = await upkeep.cleanStep(this.#stepBytes(need), liveShareMax[need], need);
    gauge.mayClean = need !== "awaited" || !step.isIdle;
    if (step.isIdle) return pauseMs;
    worker.noteProgress();
    if (need !== "none") return 0;
    return Math.max(options.pauseMs, (step.readBytes / options.cleaningBytesPerSecond) * 1000);
  }

  #need(): LogNeed {
    const { gauge } = this.#deps.store;
    if (gauge.unwrittenBytes() < gauge.cleaningBandBytes()) return "awaited";
    return this.#deficit() > 0 ? "short" : "none";
  }

  /** 0 at the cleaner's goal, and 1 where writes begin to wait. */
  #deficit(): number {
    const { gauge, upkeep } = this.#deps.store;
    const goalBytes = gauge.cleaningGoalBytes();
    const lackingBytes = goalBytes - gauge.reachableBytes() - upkeep.emptyBytes();
    return lackingBytes / (goalBytes - gauge.cleaningBandBytes());
  }

  #stepBytes(need: LogNeed): number {
    if (need === "none") return restingStepBytes;
    const steps = Math.ceil((this.#deficit() * stepBytesPerDeficit) / stepBytes);
    return Math.min(stepBytesMax, Math.max(1, steps) * stepBytes);
  }

  #isAtRest(): boolean {
    const atMs = this.#deps.clock.nowMs();
    const bytes = this.#deps.store.counters.chunkBytesWritten;
    if (bytes !== this.#written.bytes) this.#written = { bytes, atMs };
    return atMs - this.#written.atMs >= restMs;
  }

  /**
   * Dead segments and dropped slots need only a checkpoint. That takes several flushes, so a brick
   * that is written waits for the next one while the log has space.
   */
  async #freeWithoutCopying(need: LogNeed, isAtRest: boolean): Promise<void> {
    const { store } = this.#deps;
    const { upkeep, gauge, counters } = store;
    const wantsSlots = (isAtRest || !gauge.mayClean) && upkeep.hasDroppedSlots();
    // The segment of the log's last batch stays, so a second checkpoint would be in vain.
    const done = `${counters.flushes} ${gauge.storedBytes()}`;
    const wantsSegments = (isAtRest || gauge.isLogTight()) && upkeep.emptyBytes() > 0;
    if (done !== this.#checkpointed && (wantsSlots || wantsSegments)) {
      this.#checkpointed = done;
      store.checkpoint();
      await store.checkpointed();
    }
    upkeep.closeEmptySlots(need === "none" ? 1 : 0);
  }
}
