import { pauseFor } from "./pause.ts";
import type { Clock } from "./platform.ts";

/** The share of a brick's time for work that hosts are waiting for. */
const shareAwaited = 0.8;
/** From this urgency on, work has a share of its own, so that other work cannot hold it up. */
export const ownShareUrgency = 1 / 2;
/** Work in short steps gets at least this part of the share, however long other steps are. */
const partMinDefault = 1 / 8;
/** Caps the rest after a step, which can seem to take a minute if the process was frozen. */
export const restMsMax = 1000;
/** Hosts count as busy for this long after the last sign of them. */
const busyForMs = 1000;

interface ShareDeps {
  readonly clock: Clock;
  /** The operator's setting, from 0 to 1. */
  share(): number;
  /** The reads and writes that this brick's gateways have completed for hosts. */
  servedCount(): number;
}

/**
 * Background work competes with hosts for a brick's thread and disk. If each kind of work kept to a
 * share of its own, their sum would have no limit. So all of them rest by one account: a step of
 * work books its length divided by the share, and the next step waits until that time has passed.
 * When the CPU is busy, steps take longer, and so do the rests. Only urgent work is exempt from the
 * account (`ownShareUrgency`).
 */
export class TimeShare {
  readonly #deps: ShareDeps;
  #bookedUntilMs = Number.NEGATIVE_INFINITY;
  #servedCount = 0;
  #busyMs = Number.NEGATIVE_INFINITY;

  constructor(deps: ShareDeps) {
    this.#deps = deps;
  }

  /**
   * Books a step that has just ended, and returns how long to rest. The share grows with the
   * `urgency`, from 0 (none) to 1 (hosts wait for this work, or need none of the brick's time).
   * `partMin` is the part of the share that other work cannot take from this one.
   */
  book(workMs: number, urgency = 0, partMin = partMinDefault): number {
    const atEase = this.#deps.share();
    const share = atEase + Math.max(0, shareAwaited - atEase) * urgency ** 2;
    if (urgency >= ownShareUrgency) return Math.min(restMsMax, workMs / share - workMs);
    const nowMs = this.#deps.clock.nowMs();
    const untilMs = Math.max(this.#bookedUntilMs, nowMs - workMs) + workMs / share;
    this.#bookedUntilMs = Math.min(untilMs, nowMs + restMsMax);
    return Math.max(0, Math.min(this.#bookedUntilMs - nowMs, workMs / (share * partMin) - workMs));
  }

  /** Books a step and rests, for at least `pauseMs`. */
  rest(workMs: number, urgency = 0, pauseMs = 0): Promise<void> {
    return pauseFor(this.#deps.clock, Math.max(pauseMs, this.book(workMs, urgency)));
  }

  /** Runs a step of work that waits for disks or peers, and rests if hosts are busy. */
  async run<T>(step: () => Promise<T>): Promise<T> {
    const begunMs = this.#deps.clock.nowMs();
    const result = await step();
    if (this.areHostsBusy) await this.rest(this.#deps.clock.nowMs() - begunMs);
    return result;
  }

  /** The urgency of work that no host waits for: it may take what hosts do not need. */
  get usualUrgency(): number {
    return this.areHostsBusy ? 0 : 1;
  }

  /** Notes a sign of hosts other than a command at this brick's own gateways. */
  noteBusy(): void {
    this.#busyMs = this.#deps.clock.nowMs();
  }

  /** The time since the last sign of hosts. Commands are dated by the call that notices them. */
  quietMs(): number {
    const servedCount = this.#deps.servedCount();
    if (servedCount !== this.#servedCount) this.noteBusy();
    this.#servedCount = servedCount;
    return this.#deps.clock.nowMs() - this.#busyMs;
  }

  get servedCount(): number {
    return this.#deps.servedCount();
  }

  get areHostsBusy(): boolean {
    return this.quietMs() < busyForMs;
  }
}
