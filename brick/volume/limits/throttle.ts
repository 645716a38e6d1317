import type { IoLimits } from "../../cluster/records/io-limits.ts";
import type { Clock, TimerHandle } from "../../platform/platform.ts";
import { slowCommandMs } from "../slow-commands.ts";
import type { VolumeStats } from "../stats.ts";
import type { VolumeFault, VolumeTask } from "../volume.ts";

/**
 * One busy volume can slow all others down, so operators set limits on IOPS and bandwidth. A volume
 * has one gateway, so token buckets there hold over all portals.
 *
 * A command waits before it locks a range, is checked against reservations or gets a buffer. So it
 * delays no snapshot and no other volume. Commands start in order of arrival: a write that its host
 * has given up cannot land on top of a later one.
 */

/** A command that has waited this long gets BUSY, well before hosts time out. */
export const throttledMsMax = 10_000;
/** The most commands that wait for one volume. Further ones get BUSY. */
export const throttledCommandsMax = 4096;
/** A new gateway has full buckets, so a host may move a limited volume only this often. */
const moveEveryMs = 10_000;

/** A token bucket with a burst of one second. Whatever finds no debt passes, and may leave some. */
class Bucket {
  #perSecond = Number.POSITIVE_INFINITY;
  #tokens = Number.POSITIVE_INFINITY;
  #atMs = 0;

  setRate(perSecond = Number.POSITIVE_INFINITY): void {
    this.#perSecond = perSecond;
    if (perSecond === Number.POSITIVE_INFINITY) this.#tokens = perSecond;
  }

  /** Refills the bucket, and returns the time until it is out of debt. */
  waitMs(nowMs: number): number {
    if (this.#perSecond === Number.POSITIVE_INFINITY) return 0;
    const earned = ((nowMs - this.#atMs) * this.#perSecond) / 1000;
    this.#tokens = Math.min(this.#perSecond, this.#tokens + earned);
    this.#atMs = nowMs;
    return Math.max(0, (-1000 * this.#tokens) / this.#perSecond);
  }

  take(tokens: number): void {
    this.#tokens -= tokens;
  }
}

/** The two buckets of one set of limits. */
class Allowance {
  readonly #commands = new Bucket();
  readonly #bytes = new Bucket();

  set({ iops, bytesPerSecond }: IoLimits = {}): void {
    this.#commands.setRate(iops);
    this.#bytes.setRate(bytesPerSecond);
  }

  waitMs(nowMs: number): number {
    return Math.max(this.#commands.waitMs(nowMs), this.#bytes.waitMs(nowMs));
  }

  take({ task: { step }, bytes }: Waiter): void {
    if (step === null || step === "first") this.#commands.take(1);
    this.#bytes.take(bytes);
  }
}

interface Waiter {
  readonly task: VolumeTask;
  readonly bytes: number;
  readonly sinceMs: number;
  readonly done: (refusal: VolumeFault | null) => void;
}

/** A project's volumes at one brick, which take turns. Any other volume has its own group. */
export class ThrottleGroup {
  readonly allowance = new Allowance();
  /** The volumes with commands that wait, in the order of their turns. */
  readonly waiting = new Set<Throttle>();
  readonly #clock: Clock;
  #timer: TimerHandle | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  startDue(): void {
    // A command that waits for longer is reported meanwhile.
    let nextMs = slowCommandMs;
    // A volume that has had its turn goes to the end of the set, where this loop meets it again.
    for (const throttle of this.waiting) {
      const waitMs = throttle.serveNext(this.#clock.nowMs());
      if (waitMs > 0) nextMs = Math.min(nextMs, waitMs);
      else if (this.waiting.delete(throttle)) this.waiting.add(throttle);
    }
    this.#timer?.cancel();
    if (this.waiting.size > 0)
      this.#timer = this.#clock.after(Math.ceil(nextMs), () => this.startDue());
  }
}

export type LimitOwner = "volume" | "project";

export interface ThrottleObserver {
  noteLimited(sinceMs: number, owner: LimitOwner): void;
  noteRefusedByLimit(): void;
}

/** Makes the commands of one attached volume wait for its limits and those of its project. */
export class Throttle {
  #isOn = false;
  readonly #clock: Clock;
  readonly #stats: VolumeStats;
  readonly #own = new Allowance();
  readonly #waiters = new Set<Waiter>();
  /** Later steps go first, or an UNMAP of 256 ranges would wait for the whole queue 256 times. */
  readonly #laterSteps = new Set<Waiter>();
  readonly #alone: ThrottleGroup;
  readonly #begunMs: number;
  #group: ThrottleGroup;
  readonly #observer: ThrottleObserver;
  /** Whose limit has last made a command wait. */
  #limiting: LimitOwner = "volume";

  constructor(clock: Clock, stats: VolumeStats, observer: ThrottleObserver) {
    this.#observer = observer;
    this.#clock = clock;
    this.#group = this.#alone = new ThrottleGroup(clock);
    this.#stats = stats;
    this.#begunMs = clock.nowMs();
  }

  get delaysMove(): boolean {
    return this.#isOn && this.#clock.nowMs() - this.#begunMs < moveEveryMs;
  }

  get waitingCount(): number {
    return this.#waiters.size + this.#laterSteps.size;
  }

  /** Whether the command must call `wait`. The cluster's own work has no nexus, and is free. */
  appliesTo(task: VolumeTask | undefined): task is VolumeTask {
    return this.#isOn && task !== undefined && task.nexus !== null;
  }

  /** The new limits also hold for the commands that wait. If there are none, all start now. */
  setLimits(limits: IoLimits | undefined, group = this.#alone): void {
    this.#isOn = limits !== undefined || group !== this.#alone;
    this.#own.set(limits);
    if (group !== this.#group) this.#group.waiting.delete(this);
    this.#group = group;
    if (this.waitingCount > 0) this.#startDue();
  }

  /**
   * Charges `bytes`, and one operation for a first step. Calls `done` once, perhaps at once: with
   * null when the command is to start, or with the fault that ended its wait.
   */
  wait(task: VolumeTask, bytes: number, done: Waiter["done"]): void {
    const waiter = { task, bytes, done, sinceMs: this.#clock.nowMs() };
    if (task.cancelled) done({ code: "cancelled" });
    else if (this.waitingCount >= throttledCommandsMax) this.#refuse(waiter);
    else {
      const queue = task.step === "later" ? this.#laterSteps : this.#waiters;
      queue.add(waiter);
      task.inFlight = { cancel: () => this.#end(waiter, { code: "cancelled" }) };
      if (this.waitingCount === 1) this.#startDue();
      if (queue.has(waiter)) this.#stats.throttled += 1;
    }
  }

  /** Fails the waiting commands of the tasks that `isEnded` selects. */
  fail(fault: VolumeFault, isEnded: (task: VolumeTask) => boolean): void {
    for (const waiter of [...this.#laterSteps, ...this.#waiters]) {
      if (isEnded(waiter.task)) this.#end(waiter, fault);
    }
  }

  #startDue(): void {
    this.#group.waiting.add(this);
    this.#group.startDue();
  }

  /** Starts or refuses one command and returns 0, or returns the time until that may be due. */
  serveNext(nowMs: number): number {
    const [later] = this.#laterSteps;
    const [first = later!] = this.#waiters;
    const next = later ?? first;
    const oldest = next.sinceMs < first.sinceMs ? next : first;
    const { allowance } = this.#group;
    const waitMs = Math.max(this.#own.waitMs(nowMs), allowance.waitMs(nowMs));
    if (waitMs > 0) this.#limiting = allowance.waitMs(nowMs) < waitMs ? "volume" : "project";
    if (nowMs - oldest.sinceMs >= slowCommandMs)
      this.#observer.noteLimited(oldest.sinceMs, this.#limiting);
    const leftMs = Math.max(0, oldest.sinceMs + throttledMsMax - nowMs);
    if (leftMs === 0) this.#refuse(oldest);
    else if (waitMs === 0) {
      this.#own.take(next);
      allowance.take(next);
      this.#end(next, null);
    }
    return Math.min(waitMs, leftMs);
  }

  #refuse(waiter: Waiter): void {
    this.#stats.throttledBusy += 1;
    this.#observer.noteRefusedByLimit();
    const reason = "too many commands wait for the volume's limits";
    this.#end(waiter, { code: "unavailable", reason });
  }

  #end(waiter: Waiter, refusal: VolumeFault | null): void {
    this.#waiters.delete(waiter);
    this.#laterSteps.delete(waiter);
    if (this.waitingCount === 0) this.#group.waiting.delete(this);
    this.#stats.throttledMs += this.#clock.nowMs() - waiter.sinceMs;
    waiter.task.inFlight = null;
    waiter.done(refusal);
  }
}
