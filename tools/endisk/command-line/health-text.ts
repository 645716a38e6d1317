import { durationText } from "../../../brick/metrics/duration-text.ts";
import type { ProblemSummary } from "../../../control/api/api.ts";
import { isHealthy } from "../../../control/health/problems.ts";
import { counted } from "../../../control/state/counted-text.ts";

/** The first section of `endisk status`. */
export function healthText(problems: readonly ProblemSummary[], wallMs: number): string {
  const serious = problems.filter(({ severity }) => severity !== "info");
  const head = isHealthy(problems) ? "OK" : counted(serious.length, "problem");
  return [`health  ${head}`, ...problems.flatMap((one) => problemLines(one, wallMs))].join("\n");
}

function problemLines(problem: ProblemSummary, wallMs: number): string[] {
  const { severity, what, sinceMs, doing, advice, effects } = problem;
  const word = severity === "info" ? "note" : severity;
  const since = sinceMs === 0 ? "" : `, since ${timeText(sinceMs)} (${agoText(wallMs - sinceMs)})`;
  return [
    "",
    `  ${word}: ${what}${since}`,
    ...effects.map((effect) => `    so:  ${effect.what}`),
    `    END: ${doing}`,
    `    you: ${advice}`,
  ];
}

function agoText(spanMs: number): string {
  return `for ${durationText(spanMs)}`;
}

/** UTC, as in "2026-11-26 01:05:07Z"; "-" when unknown. */
export function timeText(wallMs: number): string {
  if (wallMs === 0) return "-";
  return `${new Date(wallMs).toISOString().slice(0, 19).replace("T", " ")}Z`;
}

/** With milliseconds, for a time that chooses a snapshot: one second may have several. */
export function exactTimeText(wallMs: number): string {
  return wallMs === 0 ? "-" : new Date(wallMs).toISOString().replace("T", " ");
}
