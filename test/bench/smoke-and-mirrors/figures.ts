import {
  type Disaster,
  type Load,
  paperCode,
  percentile,
  runDisaster,
  runGoodput,
  runLatency,
  runOneTester,
} from "./experiments.ts";
import type { CongestionControl } from "./line.ts";
import type { LinkOptions } from "./simulated-link.ts";
import { failedRunsMax, lossText } from "./targets.ts";

/** Figures 6 to 11 of the paper. Its findings are taken from its text, not from its plots. */

export interface Figure {
  readonly number: number;
  readonly title: string;
  readonly unit: string;
  readonly columns: readonly string[];
  readonly rows: readonly Row[];
  readonly isLogarithmic: boolean;
  readonly paper: string;
  /** Why END's result differs from the paper's, or how to read it. */
  readonly remark?: string;
}

interface Row {
  readonly label: string;
  readonly cells: readonly { readonly value: number; readonly note?: string }[];
}

export const losses = [...failedRunsMax.keys()];
const lossColumns = losses.map((loss) => `${lossText(loss)} loss`);
const tcps = ["Reno", "CUBIC", "BBR"] as const;

/** Runs each series of disasters once, because figures and targets share them. */
export class Disasters {
  readonly #seeds: number;
  readonly #runs = new Map<string, Disaster[]>();

  constructor(seeds: number) {
    this.#seeds = seeds;
  }

  of(loss: number, code: LinkOptions["code"], tcp: CongestionControl = "Reno"): Disaster[] {
    const key = `${loss} ${code} ${tcp}`;
    const run = (_: unknown, index: number) => runDisaster({ seed: index + 1, code, tcp }, loss);
    if (!this.#runs.has(key)) this.#runs.set(key, Array.from({ length: this.#seeds }, run));
    return this.#runs.get(key)!;
  }
}

function lostRow(
  label: string,
  series: readonly Disaster[][],
  kind: "lostQueued" | "lostSent",
): Row {
  const cells = series.map((runs) => ({
    value: runs.reduce((sum, run) => sum + run[kind], 0) / runs.length,
    note: `${runs.filter((run) => run[kind] > 0).length}/${runs.length} runs`,
  }));
  return { label, cells };
}

function fecLostRows(series: readonly Disaster[][]): Row[] {
  return [
    lostRow("local-sync+fec", series, "lostQueued"),
    lostRow("network-sync", series, "lostSent"),
  ];
}

function figure6(disasters: Disasters): Figure {
  const overTcp = (tcp: CongestionControl) =>
    lostRow(
      `local-sync, ${tcp}`,
      losses.map((loss) => disasters.of(loss, null, tcp)),
      "lostQueued",
    );
  return {
    number: 6,
    title: "Answered writes lost in a disaster, 50 ms one way",
    unit: "mean, of 1,200",
    columns: lossColumns,
    rows: [
      ...tcps.map(overTcp),
      ...fecLostRows(losses.map((loss) => disasters.of(loss, paperCode))),
    ],
    isLogarithmic: true,
    paper:
      'local-sync lost "a significant number", local-sync+FEC what was still buffered, ' +
      "and network-sync none at 0.1, 0.5 and 1 %.",
  };
}

function figure7(disasters: Disasters): Figure {
  const repairCounts = [0, 1, 2, 3];
  return {
    number: 7,
    title: "Answered writes lost by repair packets, 1 % loss",
    unit: "mean, of 1,200",
    columns: repairCounts.map((count) => `c = ${count}`),
    rows: fecLostRows(repairCounts.map((count) => disasters.of(0.01, [paperCode[0], count]))),
    isLogarithmic: true,
    paper: 'the loss is "relatively high" at c = 0 and 1; c > 1 is "often sufficient".',
    remark:
      "network-sync stops answering early while a gap is open, as it nearly always is at c = 0.",
  };
}

function figure8(): Figure {
  const rowsOf = (label: string, options: Pick<LinkOptions, "code" | "tcp">): Row[] => {
    const runs = losses.map((loss) => runLatency({ ...options, seed: 1 }, loss));
    return [50, 99].map((rank) => ({
      label: `${label}: p${rank}`,
      cells: runs.map((sorted) => ({ value: percentile(sorted, rank / 100) })),
    }));
  };
  return {
    number: 8,
    title: "Time to the secondary, 1,000 writes/s for 3 s, 50 ms one way",
    unit: "ms",
    columns: lossColumns,
    rows: [
      ...tcps.flatMap((tcp) => rowsOf(`local-sync, ${tcp}`, { code: null, tcp })),
      ...rowsOf("local-sync+fec, network-sync", { code: paperCode }),
    ],
    isLogarithmic: true,
    paper:
      'similar without loss; with loss, FEC has "considerably better latency" and less spread.',
    remark: "Reno and CUBIC cannot carry this load with loss, so their times grow with the run.",
  };
}

const configurations: readonly Pick<Load, "mode" | "tcp">[] = [
  ...tcps.map((tcp) => ({ mode: "local-sync", tcp }) as const),
  ...tcps.map((tcp) => ({ mode: "remote-sync", tcp }) as const),
  { mode: "local-sync+fec" },
  { mode: "remote-sync+fec" },
  { mode: "network-sync" },
];

function rowsByMode(
  links: readonly Pick<Load, "oneWayMs" | "loss">[],
  run: (load: Load) => number,
) {
  return configurations.map((configuration) => ({
    label: Object.values(configuration).join(", "),
    cells: links.map((link) => ({ value: run({ ...configuration, ...link, seed: 1 }) })),
  }));
}

const megabits = (load: Load) => (8 * runGoodput(load)) / 1e6;
const linksByLoss = losses.map((loss) => ({ oneWayMs: 25, loss }));

function figure9(): Figure {
  return {
    number: 9,
    title: "Goodput of 64 testers by loss, 25 ms one way",
    unit: "Mbit/s of 100",
    columns: lossColumns,
    rows: rowsByMode(linksByLoss, megabits),
    isLogarithmic: false,
    paper:
      "FEC leaves at most 8/11 of the line. From 0.1 % on it has " +
      '"more than an order of magnitude higher throughput" than Reno, at 1 Gbit/s.',
  };
}

function figure10(): Figure {
  const delaysMs = [25, 50, 100];
  return {
    number: 10,
    title: "Goodput of 64 testers by distance, 0.1 % loss",
    unit: "Mbit/s of 100",
    columns: delaysMs.map((delayMs) => `${delayMs} ms one way`),
    rows: rowsByMode(
      delaysMs.map((oneWayMs) => ({ oneWayMs, loss: 0.001 })),
      megabits,
    ),
    isLogarithmic: false,
    paper: 'from 25 to 100 ms, network-sync can "effectively mask latency and loss".',
  };
}

function figure11(): Figure {
  return {
    number: 11,
    title: "One tester with one write of 4 KiB at a time, 25 ms one way",
    unit: "writes/s",
    columns: lossColumns,
    rows: rowsByMode(linksByLoss, runOneTester),
    isLogarithmic: true,
    paper: "network-sync is faster than remote-sync(+FEC), and slower than local-sync(+FEC).",
  };
}

export const figures: readonly ((disasters: Disasters) => Figure)[] = [
  figure6,
  figure7,
  figure8,
  figure9,
  figure10,
  figure11,
];
