import { pauseFor } from "../../platform/pause.ts";
import type { Clock } from "../../platform/platform.ts";

/**
 * A rebuild makes each command of a host wait a little (copy-pace.ts). That costs nothing if the
 * host has other commands to send meanwhile. But one that waits for each answer, as a database does
 * for its log, then completes far fewer, although no queue is long. Only its rate shows that.
 *
 * So a primary pauses its rebuild now and then, and measures how many commands its gateways
 * complete without it. Hosts may lose the share for background work of that rate. What they lose
 * beyond it is a debt, which the rebuild pays by resting.
 */

/** The rebuild pauses for `probeMs` after it has run for `runMsMax`. */
const probeMs = 100;
const runMsMax = 2000;
/** The measured rate fades in this time, so it follows the hosts' demand. */
const memoryMs = 1000;
/** The most lost time of hosts that a rebuild can save up. It absorbs their chance lulls. */
const creditMsMax = 50;
const restMsMax = 2000;
/** A batch waits at most this long, and holds up others no longer, as its target may be frozen. */
const waitMsMax = 1000;
const pollMs = 10;

export interface GateDeps {
  readonly clock: Clock;
  /** The operator's setting, from 0 to 1. */
  share(): number;
  /** The commands that this brick's gateways have completed. */
  servedCount(): number;
  areHostsBusy(): boolean;
}

export class RebuildGate {
  readonly #deps: GateDeps;
  readonly #running = new Set<object>();
  /** The commands and the time of recent pauses, as they had faded at `atMs`. */
  #paused = { atMs: Number.NEGATIVE_INFINITY, count: 0, ms: 0 };
  /** The time for which hosts have lost all commands, less what they may lose. */
  #debtMs = -creditMsMax;
  #seen = { atMs: Number.NEGATIVE_INFINITY, count: 0 };
  /** The length of the present pause, and the time since the last one that was long enough. */
  #pauseMs = 0;
  #unprobedMs = runMsMax;

  constructor(deps: GateDeps) {
    this.#deps = deps;
  }

  /** Runs a batch of copies in its turn. Null if that has not come soon enough. */
  async run<T>(copy: () => Promise<T>): Promise<T | null> {
    const { clock } = this.#deps;
    const deadlineMs = clock.nowMs() + waitMsMax;
    while (!this.#mayBegin()) {
      if (clock.nowMs() >= deadlineMs) return null;
      await pauseFor(clock, pollMs);
    }
    const end = () => {
      this.#account();
      this.#running.delete(timer);
    };
    const timer = clock.after(waitMsMax, end);
    this.#running.add(timer);
    try {
      return await copy();
    } finally {
      timer.cancel();
      end();
    }
  }

  #mayBegin(): boolean {
    this.#account();
    if (!this.#deps.areHostsBusy()) return true;
    if (this.#unprobedMs >= runMsMax || this.#debtMs > 0) return false;
    // Near the limit, batches go one at a time, so that hosts are held up only briefly.
    return this.#running.size === 0 || this.#debtMs < -creditMsMax / 2;
  }

  /** Books the time since the last call, in which batches have either run or not. */
  #account(): void {
    const { clock, servedCount, share } = this.#deps;
    const now = { atMs: clock.nowMs(), count: servedCount() };
    const [ms, count] = [now.atMs - this.#seen.atMs, now.count - this.#seen.count];
    this.#seen = now;
    const paused = this.#paused;
    let lostMs = 0;
    if (this.#running.size > 0) {
      // The count is lowered by its standard deviation, so that chance alone causes no rests.
      const sureCount = paused.count - Math.sqrt(paused.count);
      if (sureCount > 0) lostMs = ms - (count * paused.ms) / sureCount;
      this.#pauseMs = 0;
      this.#unprobedMs += ms;
    } else if (ms > memoryMs) [this.#pauseMs, this.#unprobedMs] = [0, runMsMax];
    else {
      const fade = Math.exp((paused.atMs - now.atMs) / memoryMs);
      this.#paused = {
        atMs: now.atMs,
        count: fade * paused.count + count,
        ms: fade * paused.ms + ms,
      };
      this.#pauseMs += ms;
      if (this.#pauseMs >= probeMs) this.#unprobedMs = 0;
    }
    const debtMs = this.#debtMs + lostMs - share() * ms;
    this.#debtMs = Math.min(share() * restMsMax, Math.max(-creditMsMax, debtMs));
  }
}
