import { KiB } from "../../../brick/sizes.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
import { median } from "../results/measured.ts";

export const plainCeph = "Ceph";
export const nearCeph = "Ceph near";

/** What one run of a job has shown. `legend` explains the figures. */
export interface Figures {
  readonly rate: number;
  readonly p99Ms: number;
  readonly wireBytes: number;
  readonly writtenBytes: number;
  readonly readBytes: number;
  readonly flushes: number;
  readonly cpuUs: number;
  readonly linkBusy: number;
  readonly diskBusy: number;
  readonly cpuBusy: number;
  readonly seeks?: number;
  readonly extraCopies?: number;
  readonly failovers?: number;
  readonly rebuildShare?: number;
  readonly keptShare?: number;
}

/** A table has these columns only if one of its runs has the figure. */
const optionalColumns = [
  { head: "seeks", figure: "seeks", factor: 1 },
  { head: "%extra", figure: "extraCopies", factor: 100 },
  { head: "failovers", figure: "failovers", factor: 1 },
  { head: "%rebuild", figure: "rebuildShare", factor: 100 },
  { head: "%kept", figure: "keptShare", factor: 100 },
] as const;
type OptionalColumn = (typeof optionalColumns)[number];

/** One line of the results file. */
export interface HardwareRow extends Figures {
  readonly hardware: string;
  readonly scenario: string;
  readonly job: string;
  readonly target: string;
  /** When the round began. Runs of one round form a pair. */
  readonly round: string;
  /** The other target of the pair. */
  readonly against: string | null;
  readonly seconds: number;
  readonly limit: number;
}

const heads = [
  ...["scenario", "job", "target", "runs", "rate", "/Ceph", "/pair", "limit", "%limit", "p99 ms"],
  ...["wire", "to disk", "from", "flushes", "CPU us", "%link", "%disk", "%CPU"],
];

export const legend = `rate, limit     commands a second, scaled back to the model's full speed, as p99 is
/Ceph           beside the better of Ceph's read policies; "near" reads from the nearest copy
/pair           beside the other checkout of the same rounds
wire ... from   KiB for each command: on all links, to all disks, and from them
flushes, CPU us of all disks and storage processes, for each command; background work counts
%link, %disk    how busy the busiest one was
%CPU            how busy this machine was
seeks           of all spinning disks, for each command
%extra          chunk bytes that END stored beyond the volume's copies, in large writes
failovers       how often a brick or an OSD counted as failed or slow; the most of any run
%rebuild, %kept the rebuild's share of a link, and the share of its commands that a guest kept
*               in one of these runs, the processor was full, and no link or disk was`;

function isProcessorBound({ cpuBusy, linkBusy, diskBusy }: Figures): boolean {
  return cpuBusy > 0.9 && Math.max(linkBusy, diskBusy) < 0.8;
}

export function caseOf({ hardware, scenario, job }: HardwareRow): string {
  return `${hardware}/${scenario}/${job}`;
}

/** One table for each hardware, with the median of each figure over a target's runs. */
export function hardwareTables(rows: readonly HardwareRow[]): string {
  const tables = [...Map.groupBy(rows, ({ hardware }) => hardware)].map(([hardware, its]) => {
    const sorted = its.toSorted((a, b) => a.scenario.localeCompare(b.scenario));
    const columns = optionalColumns.filter(({ figure }) => its.some((row) => figure in row));
    const cases = [...Map.groupBy(sorted, caseOf).values()];
    const lines = cases.flatMap((runs) => linesOfCase(runs, columns));
    return `${hardware}\n${table([...heads, ...columns.map(({ head }) => head)], lines)}`;
  });
  return tables.join("\n\n");
}

function linesOfCase(rows: readonly HardwareRow[], columns: readonly OptionalColumn[]) {
  const byTarget = Map.groupBy(rows, ({ target }) => target);
  const rateOf = (runs: readonly HardwareRow[]) => median(runs.map(({ rate }) => rate));
  const [ceph] = [plainCeph, nearCeph]
    .flatMap((target) => (byTarget.has(target) ? [byTarget.get(target)!] : []))
    .sort((a, b) => rateOf(b) - rateOf(a));
  return [...byTarget].map(([target, runs]) => {
    const of = (figure: Exclude<keyof Figures, OptionalColumn["figure"]>) =>
      median(runs.map((run) => run[figure]));
    const { scenario, job, limit } = runs[0]!;
    const partnersOf = (run: HardwareRow) =>
      rows.filter((other) => other.target === run.against && other.round === run.round);
    const pairRatios = runs.flatMap((run) => partnersOf(run).map((other) => run.rate / other.rate));
    const ratioText = (ratio: number, others: readonly HardwareRow[]) =>
      `${ratio.toFixed(2)}${[...runs, ...others].some(isProcessorBound) ? "*" : ""}`;
    return [
      ...[scenario, job, target, runs.length, rounded(of("rate"))],
      ceph === undefined ? "" : ratioText(of("rate") / rateOf(ceph), ceph),
      pairRatios.length === 0 ? "" : ratioText(median(pairRatios), runs.flatMap(partnersOf)),
      ...[rounded(limit), percent(of("rate") / limit), rounded(of("p99Ms"))],
      ...[of("wireBytes"), of("writtenBytes"), of("readBytes")].map((it) => rounded(it / KiB)),
      ...[of("flushes").toFixed(2), rounded(of("cpuUs"))],
      ...[of("linkBusy"), of("diskBusy"), of("cpuBusy")].map(percent),
      ...columns.map(({ figure, factor }) => {
        const values = runs.flatMap((run) => run[figure] ?? []);
        if (values.length === 0) return "";
        return rounded(factor * (figure === "failovers" ? Math.max(...values) : median(values)));
      }),
    ];
  });
}

function rounded(value: number): number {
  return Number(value.toFixed(value < 100 ? 1 : 0));
}

function percent(share: number): number {
  return Math.round(100 * share);
}
