import type { BenchResult, Measured } from "./measured.ts";
import { type Bar, type BarChart, barChart } from "./svg.ts";

/** SVG charts for docs/performance.md, by file name. */
export function drawPlots(result: BenchResult): Map<string, string> {
  const { measured } = result;
  const targets = [...new Set(measured.map(({ target }) => target))];
  const where = `${result.bricks} bricks, ${result.seconds} s a job`;
  const charts: [string, BarChart][] = [
    [
      "throughput",
      {
        title: `Throughput by job, ${where}`,
        unit: "commands a second",
        series: targets,
        groups: byJob(measured, targets, ({ iops }) => iops),
        logarithmic: true,
      },
    ],
    [
      "cpu",
      {
        title: `CPU time of all daemons for one command, ${where}`,
        unit: "microseconds",
        series: targets,
        groups: byJob(measured, targets, ({ cpuUsPerCommand }) => cpuUsPerCommand),
        logarithmic: true,
      },
    ],
    ["latency", latencyChart(measured, where)],
  ];
  const stages = stageChart(measured, where);
  if (stages !== null) charts.push(["stages", stages]);
  return new Map(charts.map(([name, chart]) => [`${name}.svg`, barChart(chart)]));
}

function jobName({ job, depth }: Measured): string {
  return `${job}, depth ${depth}`;
}

function byJob(
  measured: readonly Measured[],
  targets: readonly string[],
  figure: (result: Measured) => number,
) {
  return [...Map.groupBy(measured, jobName)].map(([label, same]) => {
    return {
      label,
      bars: same.map((result) => bar(figure(result), targets.indexOf(result.target))),
    };
  });
}

const percentiles = ["p50", "p99", "p99.9"] as const;

function latencyChart(measured: readonly Measured[], where: string): BarChart {
  const ours = measured.filter(({ target }) => target === "END");
  return {
    title: `END's latency, ${where}`,
    unit: "microseconds",
    series: percentiles,
    groups: ours.map((result) => {
      const figures = [result.p50Us, result.p99Us, result.p999Us];
      return { label: jobName(result), bars: figures.map(bar) };
    }),
    logarithmic: true,
  };
}

/** The chart of latency per I/O stage. Null if no stage was timed. */
function stageChart(measured: readonly Measured[], where: string): BarChart | null {
  const groups = measured.flatMap((result) =>
    (result.stages ?? []).map(({ op, stage, meanUs, p99Us }) => {
      return { label: `${jobName(result)}: ${op} ${stage}`, bars: [bar(meanUs, 0), bar(p99Us, 1)] };
    }),
  );
  if (groups.length === 0) return null;
  return {
    title: `Steps of END's commands, ${where}`,
    unit: "microseconds",
    series: ["mean", "p99"],
    groups,
    logarithmic: true,
  };
}

function bar(value: number, series: number): Bar {
  const label = value < 10 ? value.toFixed(1) : String(Math.round(value));
  return { label, value, series };
}
