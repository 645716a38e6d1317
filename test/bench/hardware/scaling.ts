import type { Clock } from "../../../brick/platform/platform.ts";

/**
 * A brick on slowed hardware would time out, scrub and flush too often, and a small one is short of
 * space too early. This is all that the bench changes in END to make up for that.
 */

/** The environment of a brick under the bench. */
export const scalingVariables = {
  factor: "END_BENCH_FACTOR",
  /** The clock slows down once this file exists, because volumes are prepared at full speed. */
  slowFile: "END_BENCH_SLOW_FILE",
} as const;

/** Thresholds that weigh nothing on a brick of 1 TB, and much on one that fits into memory. */
export const scaledThresholds = [
  { file: "brick/store/space/space-gauge.ts", name: "shortSegments", power: -1 },
  { file: "brick/volume/chunks/store-window.ts", name: "reserveShare", power: 1 },
] as const;

/** The source of a module, with its thresholds scaled. Throws if one is missing. */
export function withScaledThresholds(url: string, source: string, factor: number): string {
  let scaled = source;
  for (const { file, name, power } of scaledThresholds) {
    if (!url.endsWith(`/${file}`)) continue;
    const declaration = `const ${name} = `;
    if (!source.includes(declaration)) throw new Error(`${file} has no ${name} to scale`);
    scaled = scaled.replace(declaration, `${declaration}${factor ** power} * `);
  }
  return scaled;
}

/** A clock that follows `real`, until it is slowed down. Pending timers then slow down too. */
export function slowableClock(real: Pick<Clock, "nowMs" | "after">) {
  let since = { realMs: 0, ownMs: 0, factor: 1 };
  const nowMs = () => since.ownMs + (real.nowMs() - since.realMs) / since.factor;
  const after: Clock["after"] = (delayMs, action) => {
    // The timers of Node.js take at least a millisecond, and the model must show that.
    const dueMs = nowMs() + Math.max(1, delayMs);
    const start = () => {
      const startedWith = since;
      return real.after((dueMs - nowMs()) * since.factor, () => {
        if (since === startedWith) action();
        else timer = start();
      });
    };
    let timer = start();
    return { cancel: () => timer.cancel() };
  };
  const slowDown = (factor: number) => {
    since = { ownMs: nowMs(), realMs: real.nowMs(), factor };
  };
  return { clock: { nowMs, after }, slowDown };
}
