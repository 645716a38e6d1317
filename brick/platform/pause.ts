import type { Clock } from "./platform.ts";

/** Resolves after `delayMs`. */
export function pauseFor(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => void clock.after(delayMs, resolve));
}
