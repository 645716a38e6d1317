import { AssertionFailure } from "../assert.ts";
import { printable } from "../printable.ts";
import { backoffMs } from "./pause.ts";
import { DiskError, type Platform, type TimerHandle } from "./platform.ts";

/**
 * Nobody waits for background work, so nobody notices when it hangs or keeps failing. All of it
 * therefore runs in one kind of loop, which `endisk status --all` shows.
 *
 * A step notes the errors that it expects. Whatever it throws stops the brick.
 */

export const workerStates = ["idle", "working", "failing"] as const;
export const reportedWorkersMax = 64;
export const errorCharactersMax = 300;
/** A worker counts as working during a pause of up to this length after its last progress. */
const workingForMs = 2000;
/** A worker that neither fails again nor makes progress counts as failing for this long. */
const failingForMs = 10 * 60_000;

/** Ages are measured by the brick's monotonic clock, and are absent if there was no such event. */
export interface WorkerReport {
  readonly name: string;
  readonly state: (typeof workerStates)[number];
  /** How long it has worked without a pause. */
  readonly busySeconds?: number | undefined;
  readonly progressAgeSeconds?: number | undefined;
  readonly lastError?: { readonly message: string; readonly ageSeconds: number } | undefined;
}

/** Returns the pause before the next step in ms, or null to sleep until `start` or `wake`. */
export type Step = (worker: Worker) => Promise<number | null> | number | null;

/** The workers that one brick reports. */
export class Workers {
  readonly #platform: Platform;
  #all: Worker[] = [];
  #isStopped = false;

  constructor(platform: Platform) {
    this.#platform = platform;
  }

  /** The first step runs after `firstMs`. With null, the worker begins asleep. */
  add(name: string, step: Step, firstMs: number | null = 0): Worker {
    const worker = new Worker(this.#platform, name, step);
    this.adopt(worker);
    if (firstMs !== null) worker.start(firstMs);
    return worker;
  }

  /** Reports and stops a worker that was made elsewhere. */
  adopt(worker: Worker): void {
    this.#all = [...this.#all.filter(({ isStopped }) => !isStopped), worker];
    if (this.#isStopped) worker.stop();
  }

  /** At most `reportedWorkersMax`, failing workers first. */
  reports(): WorkerReport[] {
    return this.#all
      .flatMap((worker) => (worker.isStopped ? [] : worker.report()))
      .sort((a, b) => Number(b.state === "failing") - Number(a.state === "failing"))
      .slice(0, reportedWorkersMax);
  }

  /** Stops all workers, also later ones. It waits for no step, as steps may wait for peers. */
  stop(): void {
    this.#isStopped = true;
    for (const worker of this.#all) worker.stop();
  }
}

interface NotedError {
  readonly message: string;
  readonly atMs: number;
}

/** Runs one step at a time, with the pauses that the steps ask for. */
export class Worker {
  isStopped = false;
  readonly #platform: Platform;
  readonly #name: string;
  readonly #step: Step;
  #timer: TimerHandle | null = null;
  /** The step in progress, with the delays of `start` and `wake` if they were called during it. */
  #running: { startMs?: number; wakeMs?: number } | null = null;
  #ended = Promise.resolve();
  #busyCount = 0;
  #busySinceMs = 0;
  #progressMs: number | null = null;
  #error: NotedError | null = null;
  /** The last error of each subject that has made no progress since, oldest first. */
  readonly #unresolved = new Map<string, NotedError>();
  /** The errors since the last progress, or since the worker last ran out of work. */
  #failures = 0;

  constructor(platform: Platform, name: string, step: Step) {
    this.#platform = platform;
    this.#name = name;
    this.#step = step;
  }

  /** Ends a sleep, but no pause. Without `delayMs`, the step begins within this call. */
  start(delayMs?: number): void {
    if (this.#running !== null) this.#running.startMs = delayMs ?? 0;
    else if (this.#timer === null) this.wake(delayMs);
  }

  /** Like `start`, but also replaces the present pause, or that after the step in progress. */
  wake(delayMs?: number): void {
    if (this.isStopped) return;
    this.#timer?.cancel();
    this.#timer = null;
    if (this.#running !== null) this.#running.wakeMs = delayMs ?? 0;
    else if (delayMs === undefined) this.#run();
    else this.#timer = this.#platform.clock.after(delayMs, () => this.#run());
  }

  stop(): void {
    this.isStopped = true;
    this.#timer?.cancel();
  }

  /** Stops, and waits for the step in progress. Only for steps that wait for no peer. */
  close(): Promise<void> {
    this.stop();
    return this.#ended;
  }

  /** Counts the worker as busy until `work` ends: a step, or what a step does not wait for. */
  async during<Value>(work: Promise<Value>): Promise<Value> {
    if (this.#busyCount++ === 0) this.#busySinceMs = this.#platform.clock.nowMs();
    try {
      return await work;
    } finally {
      this.#busyCount -= 1;
    }
  }

  /** Resolves only the errors that were noted with the same `subject`, such as a site's id. */
  noteProgress(subject = ""): void {
    this.#unresolved.delete(subject);
    this.#progressMs = this.#platform.clock.nowMs();
    this.#failures = 0;
  }

  /** Resolves the errors of a subject without counting that as progress. */
  resolveErrors(subject: string): void {
    this.#unresolved.delete(subject);
  }

  /** Viewers see `text`, so it must hold no secret. Throws `cause` if it is a failed assertion. */
  noteError(text: string, cause?: unknown, subject = ""): void {
    if (cause instanceof AssertionFailure) throw cause;
    const message = printable(text.slice(0, errorCharactersMax));
    const isRepeat = message === this.#unresolved.get(subject)?.message;
    if (!isRepeat) this.#platform.trace("worker.failed", { worker: this.#name, error: message });
    this.#error = { message, atMs: this.#platform.clock.nowMs() };
    for (const [key, { atMs }] of this.#unresolved) {
      if (key === subject || this.#error.atMs - atMs >= failingForMs) this.#unresolved.delete(key);
    }
    this.#unresolved.set(subject, this.#error);
    this.#failures += 1;
  }

  /** Notes an error, and returns a pause that doubles with each one since the last progress. */
  backOff(text: string, firstMs: number, msMax: number): number {
    this.noteError(text);
    return backoffMs(this.#failures, firstMs, msMax);
  }

  report(): WorkerReport {
    const [nowMs, progressMs] = [this.#platform.clock.nowMs(), this.#progressMs];
    const unresolved = [...this.#unresolved.values()].at(-1);
    const ageOf = (atMs: number) => Math.floor((nowMs - atMs) / 1000);
    const isBusy = this.#busyCount > 0;
    const isWorking = isBusy || (progressMs !== null && nowMs - progressMs < workingForMs);
    const isFailing = unresolved !== undefined && nowMs - unresolved.atMs < failingForMs;
    const error = isFailing ? unresolved : this.#error;
    return {
      name: this.#name,
      state: isFailing ? "failing" : isWorking ? "working" : "idle",
      ...(isBusy && { busySeconds: ageOf(this.#busySinceMs) }),
      ...(progressMs !== null && { progressAgeSeconds: ageOf(progressMs) }),
      ...(error && { lastError: { message: error.message, ageSeconds: ageOf(error.atMs) } }),
    };
  }

  #run(): void {
    this.#timer = null;
    this.#running = {};
    const pause = this.#step(this);
    if (!(pause instanceof Promise)) this.#endStep(pause);
    else {
      this.#ended = this.during(pause).then(
        (pauseMs) => this.#endStep(pauseMs),
        (error) =>
          error instanceof DiskError ? this.#platform.crash(error) : Promise.reject(error),
      );
    }
  }

  #endStep(pauseMs: number | null): void {
    const nextMs = this.#running!.wakeMs ?? pauseMs ?? this.#running!.startMs;
    this.#running = null;
    if (nextMs !== undefined) this.wake(nextMs);
    else if (this.#busyCount === 0) {
      this.#failures = 0;
      this.#unresolved.clear();
    }
  }
}
