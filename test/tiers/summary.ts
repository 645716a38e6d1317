import { type Result, timesLine } from "./run-jobs.ts";

const costliestCount = 20;

/** A run passes only if every test ran, so that a missing program cannot hide a bug. */
export function isPassed(results: readonly Result[]): boolean {
  return results.every(({ failed, notRun }) => failed === 0 && notRun.length === 0);
}

/** The summary printed after a test run. Its last line has the totals. */
export function summaryLines(results: readonly Result[]): string[] {
  const byTier = [...Map.groupBy(results, ({ job }) => job.tier)];
  const tierTotals = byTier.map(
    ([tier, ofTier]) => `${tier}: ${totals(ofTier)}; ${cpuMinutes(ofTier)} CPU minutes`,
  );
  const notRun = results.flatMap(({ job, notRun }) => notRun.map((why) => `${job.name}: ${why}`));
  const failed = results
    .filter((result) => result.failed > 0)
    .flatMap(({ job, failure }) => [job.name, ...failure.map((line) => `  ${line}`)]);
  return [
    ...(byTier.length > 1 ? section("most CPU time", costliest(results)) : []),
    ...(byTier.length > 1 ? section("tiers", tierTotals) : []),
    ...section("not run", notRun),
    ...section("failed", failed),
    "",
    totals(results),
  ];
}

function section(title: string, lines: readonly string[]): string[] {
  return lines.length === 0 ? [] : ["", `${title}:`, ...lines.map((line) => `  ${line}`)];
}

function costliest(results: readonly Result[]): string[] {
  return results
    .toSorted((a, b) => b.cpuSeconds - a.cpuSeconds)
    .slice(0, costliestCount)
    .map(timesLine);
}

function cpuMinutes(results: readonly Result[]): string {
  return (results.reduce((sum, { cpuSeconds }) => sum + cpuSeconds, 0) / 60).toFixed(1);
}

function totals(results: readonly Result[]): string {
  const sum = (count: (result: Result) => number) =>
    results.reduce((total, result) => total + count(result), 0);
  const passed = sum((result) => result.passed);
  const failed = sum((result) => result.failed);
  return `${passed} passed, ${failed} failed, ${sum((result) => result.notRun.length)} not run`;
}
