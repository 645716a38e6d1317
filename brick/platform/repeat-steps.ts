import type { Clock } from "./platform.ts";

interface RepeatedWork {
  /** The pause after a step that did some work. */
  readonly pauseMs: number;
  /** The pause after a step that found nothing to do. */
  readonly idleMs: number;
  isClosed(): boolean;
  /** Resolves to whether the step did any work. */
  step(): Promise<boolean>;
}

/** Runs steps one after another until `isClosed`. The first begins after `delayMs`. */
export function repeatSteps(clock: Clock, work: RepeatedWork, delayMs = work.idleMs): void {
  clock.after(delayMs, () => {
    if (work.isClosed()) return;
    work.step().then((hasWorked) => {
      repeatSteps(clock, work, hasWorked ? work.pauseMs : work.idleMs);
    });
  });
}
