import type { Clock } from "./platform.ts";

/** Resolves after `delayMs`. */
export function pauseFor(clock: Clock, delayMs: number): Promise<void> {
  return new Promise((resolve) => void clock.after(delayMs, resolve));
}

/** Resolves once the event loop has served I/O. Awaiting a result from a cache does not do that. */
export function nextTurn(clock: Clock): Promise<void> {
  return new Promise((resolve) => clock.soon(resolve));
}

/** Exponential backoff: 0 without failures, then `firstMs`, which doubles up to `msMax`. */
export function backoffMs(failures: number, firstMs: number, msMax: number): number {
  return failures <= 0 ? 0 : Math.min(msMax, firstMs * 2 ** (failures - 1));
}
