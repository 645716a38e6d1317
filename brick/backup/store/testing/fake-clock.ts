import type { Clock } from "../../../platform/platform.ts";
import type { FakeTime } from "../../../platform/testing/fake-time.ts";

/** Adapts simulated time to the `Clock` interface. */
export function clockOf(time: FakeTime): { -readonly [Member in keyof Clock]: Clock[Member] } {
  return {
    nowMs: () => time.nowMs,
    wallMs: () => time.nowMs,
    after(delayMs, action) {
      const timer = time.after(delayMs, action);
      return {
        cancel() {
          timer.run = null;
        },
      };
    },
    soon: (action) => void time.after(0, action),
  };
}
