import { MiB } from "../../../brick/sizes.ts";
import type { Measured } from "./measured.ts";

/** Figures differ widely between runs, so a run ends with the ratios between its own targets. */

const comparisons = [
  { target: "END", base: "Ceph", figure: "iops" },
  { target: "encrypted", base: "Ceph", figure: "iops" },
  { target: "other", base: "Ceph", figure: "iops" },
  { target: "END", base: "other", figure: "iops" },
  { target: "encrypted", base: "END", figure: "iops" },
  { target: "END", base: "floor", figure: "cpuUsPerCommand" },
  { target: "other", base: "floor", figure: "cpuUsPerCommand" },
] as const;

/** The ratios by job. Columns and rows with nothing to compare are left out. */
export function ratioTable(measured: readonly Measured[]): { heads: string[]; rows: string[][] } {
  const jobs = [...Map.groupBy(measured, ({ job, depth }) => `${job}/${depth}`).values()];
  const columns = comparisons.filter((column) => jobs.some((job) => ratioText(job, column) !== ""));
  const heads = columns.map(
    ({ target, base, figure }) => `${figure === "iops" ? "" : "CPU "}${target}/${base}`,
  );
  const rows = jobs.flatMap((results) => {
    const { job, depth } = results[0]!;
    const ratios = columns.map((column) => ratioText(results, column));
    return ratios.some((ratio) => ratio !== "") ? [[job, String(depth), ...ratios]] : [];
  });
  return { heads: ["job", "depth", ...heads], rows };
}

function ratioText(
  results: readonly Measured[],
  { target, base, figure }: (typeof comparisons)[number],
): string {
  const [above, below] = [target, base].map((name) => results.find((row) => row.target === name));
  return above && below ? (above[figure] / below[figure]).toFixed(2) : "";
}

/** The most memory that each target had at the end of a job. */
export function memoryText(measured: readonly Measured[]): string {
  const known = measured.filter(({ memoryBytes }) => memoryBytes > 0);
  const parts = [...Map.groupBy(known, ({ target }) => target)].map(([target, results]) => {
    const bytesMax = Math.max(...results.map(({ memoryBytes }) => memoryBytes));
    return `${target} ${Math.round(bytesMax / MiB)} MiB`;
  });
  return parts.join(", ");
}
