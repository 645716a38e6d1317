import { durationText } from "../../../brick/metrics/duration-text.ts";
import type { Problem } from "../../../control/api/resources/cluster-resources.ts";
import { isHealthy } from "../../../control/health/problem-codes.ts";
import { counted } from "../../../control/state/counted-text.ts";

/** The first section of `endisk status`. */
export function healthText(problems: readonly Problem[], wallMs: number): string {
  const serious = problems.filter(({ severity }) => severity !== "info");
  const head = isHealthy(problems) ? "OK" : counted(serious.length, "problem");
  return [`health  ${head}`, ...problems.flatMap((one) => problemLines(one, wallMs))].join("\n");
}

function problemLines(problem: Problem, wallMs: number): string[] {
  const { severity, what, since: time, doing, advice, effects } = problem;
  const word = severity === "info" ? "note" : severity;
  const since =
    time === undefined ? "" : `, since ${timeText(time)} (for ${ageText(time, wallMs)})`;
  return [
    "",
    `  ${word}: ${what}${since}`,
    ...effects.map((effect) => `    so:  ${effect.what}`),
    `    END: ${doing}`,
    `    you: ${advice}`,
  ];
}

/** How long ago `time` was. */
export function ageText(time: string, wallMs: number): string {
  return durationText(wallMs - Date.parse(time));
}

/** Takes the API's text or milliseconds since 1970. Returns "2026-11-26 01:05:07Z", or "-". */
export function timeText(time: string | number | undefined): string {
  return exactTimeText(time).replace(/\.\d+Z/, "Z");
}

/** Formats a time with milliseconds, to tell apart snapshots taken in the same second. */
export function exactTimeText(time: string | number | undefined): string {
  return time ? new Date(time).toISOString().replace("T", " ") : "-";
}
