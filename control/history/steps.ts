/** The resolutions of the traffic history. The dashboard's page imports this file too. */

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;
export const dayMs = 24 * hourMs;

/**
 * Each chart has a resolution of its own, finest first. `keptCount` exceeds `shownCount`, so that
 * "an hour ago" is still known by the minute, and "yesterday at this time" by ten minutes.
 */
export const resolutions = {
  hour: { stepMs: minuteMs, shownCount: 60, keptCount: 180 },
  day: { stepMs: 10 * minuteMs, shownCount: 144, keptCount: 288 },
  month: { stepMs: 2 * hourMs, shownCount: 360, keptCount: 372 },
} as const;
export type Period = keyof typeof resolutions;
export const periods = Object.keys(resolutions) as Period[];

/** Consecutive steps of one resolution. Steps begin at multiples of their length since 1970. */
export interface Span {
  readonly period: Period;
  readonly firstStep: number;
  readonly stepCount: number;
}

/** A step that has just begun is left out, since its rates would rest on a few samples. */
const stepAgeMsMin = 10_000;

function newestStep(period: Period, nowMs: number): number {
  return Math.floor((nowMs - stepAgeMsMin) / resolutions[period].stepMs);
}

/** The steps of a chart. */
export function lastSpan(period: Period, nowMs: number): Span {
  const stepCount = resolutions[period].shownCount;
  return { period, firstStep: newestStep(period, nowMs) + 1 - stepCount, stepCount };
}

/** The finest steps that cover the kept part of this time. Null if all of it is too old. */
export function spanOver(sinceMs: number, untilMs: number, nowMs: number): Span | null {
  const oldestStep = (period: Period) =>
    newestStep(period, nowMs) + 1 - resolutions[period].keptCount;
  const stepOf = (period: Period, ms: number) =>
    Math.min(Math.floor(ms / resolutions[period].stepMs), newestStep(period, nowMs));
  const period = periods.find((it) => stepOf(it, sinceMs) >= oldestStep(it)) ?? "month";
  const firstStep = Math.max(stepOf(period, sinceMs), oldestStep(period));
  const stepCount = stepOf(period, untilMs - 1) + 1 - firstStep;
  return stepCount > 0 ? { period, firstStep, stepCount } : null;
}

/** When the span begins and ends. Its last step may still be in progress. */
export function timesOf({ period, firstStep, stepCount }: Span, nowMs: number) {
  const { stepMs } = resolutions[period];
  return {
    sinceMs: firstStep * stepMs,
    untilMs: Math.min(nowMs, (firstStep + stepCount) * stepMs),
  };
}
