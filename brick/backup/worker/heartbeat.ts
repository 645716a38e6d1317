import type { Clock, Kv } from "../../platform/platform.ts";
import { aliveEveryMs } from "./worker-calls.ts";

/**
 * Makes scans of a block cache call `sayAlive`. For terabytes of blocks a scan takes minutes, in
 * which no timer runs. The brick would take the worker for stuck, and kill it at every attempt.
 */
export function withHeartbeat<Cache extends Pick<Kv, "range">>(
  cache: Cache,
  clock: Pick<Clock, "nowMs">,
  sayAlive: () => void,
): Cache {
  const range = cache.range.bind(cache);
  let saidMs = clock.nowMs();
  cache.range = (...asked) => {
    if (clock.nowMs() - saidMs >= aliveEveryMs) {
      saidMs = clock.nowMs();
      sayAlive();
    }
    return range(...asked);
  };
  return cache;
}
