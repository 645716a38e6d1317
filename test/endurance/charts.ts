import { MiB } from "../../brick/sizes.ts";
import { type TimeChart, timeCharts } from "../bench/results/svg.ts";
import {
  latencyAt,
  type ProcessUse,
  type RunRecord,
  type SiteName,
  type SiteSample,
} from "./record.ts";

const intervalMs = 10_000;

/** Draws rate, latency, memory, open files and space over time, as SVG. */
export function drawRun(record: RunRecord): string {
  const { startMs, samples, faultsMs } = record;
  const minuteOf = (atMs: number) => (atMs - startMs) / 60_000;
  const line = (name: SiteName, read: (sample: SiteSample) => number) =>
    samples
      .filter(({ site }) => site === name)
      .map((sample) => [minuteOf(sample.atMs), read(sample)] as const);
  const processLines = (read: (use: ProcessUse) => number) => ({
    "primary site": line("primary", ({ all }) => read(all)),
    "secondary site": line("secondary", ({ all }) => read(all)),
    "primary's brick 1": line("primary", ({ oldest }) => read(oldest)),
    "secondary's brick 1": line("secondary", ({ oldest }) => read(oldest)),
  });
  const spaceLine = (name: SiteName, field: "usedBytes" | "folderBytes" | "dataBytes") =>
    line(name, (sample) => (100 * sample[field]) / sample.capacityBytes);
  const space = {
    "used at the primary": spaceLine("primary", "usedBytes"),
    "used at the secondary": spaceLine("secondary", "usedBytes"),
    "primary's folders": spaceLine("primary", "folderBytes"),
    "database, two copies": spaceLine("primary", "dataBytes"),
  };
  const heap = {
    "primary's objects": line("primary", ({ heapBytes }) => heapBytes / MiB),
    "secondary's objects": line("secondary", ({ heapBytes }) => heapBytes / MiB),
    "primary's buffers": line("primary", ({ bufferBytes }) => bufferBytes / MiB),
    "secondary's buffers": line("secondary", ({ bufferBytes }) => bufferBytes / MiB),
  };
  const charts = [
    ...transactionCharts(record),
    { title: "Memory", unit: "MiB", series: processLines(({ memoryBytes }) => memoryBytes / MiB) },
    { title: "Heap of brick 1", unit: "MiB", series: heap },
    {
      title: "Open files",
      unit: "with sockets",
      series: processLines(({ openFiles }) => openFiles),
    },
    { title: "Space", unit: "% of the capacity", series: space },
  ];
  return timeCharts(charts, faultsMs.map(minuteOf));
}

function transactionCharts({ startMs, transactions }: RunRecord): TimeChart[] {
  const groups = Map.groupBy(transactions, ({ endMs }) =>
    Math.floor((endMs - startMs) / intervalMs),
  );
  // The last interval is incomplete, and is left out.
  const intervals = Array.from({ length: Math.max(0, ...groups.keys()) }, (_, at) => ({
    minute: ((at + 1) * intervalMs) / 60_000,
    ended: groups.get(at) ?? [],
  }));
  const rates = intervals.map(
    ({ minute, ended }) => [minute, (1000 * ended.length) / intervalMs] as const,
  );
  const latencies = (percent: number) =>
    intervals
      .filter(({ ended }) => ended.length > 0)
      .map(({ minute, ended }) => [minute, latencyAt(ended, percent)] as const);
  return [
    {
      title: "Rate",
      unit: "transactions a second",
      series: { "mean of 10 s; dotted lines are faults": rates },
    },
    {
      title: "Latency of a transaction",
      unit: "ms",
      series: { median: latencies(50), "99th percentile": latencies(99), longest: latencies(100) },
      logarithmic: true,
    },
  ];
}
