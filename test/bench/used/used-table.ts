import { KiB, MiB } from "../../../brick/sizes.ts";
import { median } from "../results/measured.ts";

/** How a volume is used before it is measured. */
export interface UsedCase {
  readonly fullPercent: number;
  readonly blockBytes: number;
  readonly isSkewed: boolean;
  readonly hasSnapshots: boolean;
}

/** The jobs in their order, each with the job on a new volume that it is compared with. */
const baselines = {
  "writes, nearly empty": null,
  "scan, new": null,
  overwrite: "writes, nearly empty",
  writes: "writes, nearly empty",
  scan: "scan, new",
  mix: null,
  "writes after a restart": "writes, nearly empty",
  "scan after idle time": "scan, new",
} as const;
export type UsedJob = keyof typeof baselines;

/** Costs are for each command. */
export interface UsedFigures {
  readonly iops: number;
  readonly p99Us: number;
  readonly cpuUs: number;
  readonly diskBytes: number;
  readonly networkBytes: number;
  readonly diskReads: number;
  /** What all processes of the target take after the job. */
  readonly memoryBytes: number;
  /** Known only of END. */
  readonly chunksPerGrain: number | null;
}

export interface UsedResult extends UsedFigures {
  readonly usedCase: string;
  readonly target: string;
  readonly job: UsedJob;
}

export function caseText({ fullPercent, blockBytes, isSkewed, hasSnapshots }: UsedCase): string {
  const more = `${isSkewed ? ", skewed" : ""}${hasSnapshots ? ", snapshots" : ""}`;
  return `${fullPercent} %, ${blockBytes / KiB} KiB${more}`;
}

export const usedHeads = [
  ...["case", "job", "target", "IOPS", "of new", "of Ceph", "p99 ms", "us/cmd"],
  ...["disk KiB", "net KiB", "reads", "chunks", "MiB"],
];

export const usedLegend = `
IOPS      commands a second, at depth 16; those of a scan have 1 MiB
of new    beside nearly empty bricks, or for a scan beside the volume before it was overwritten
us/cmd    CPU time of all bricks or daemons for each command; the client is not counted
disk KiB  written to the machine's disks for each command
net KiB   sent over loopback for each command, the client's own traffic included
reads     requests to the machine's disks for each command; the page cache answers the others
chunks    stored chunks for each copy of a grain, after the job
MiB       memory of all bricks or daemons
Ceph's OSDs are always nearly empty.`;

/** One row for each case, job and target, with the median of each figure over the rounds. */
export function usedRows(results: readonly UsedResult[]): string[][] {
  const nameOf = ({ usedCase, job, target }: UsedResult) => `${usedCase}/${job}/${target}`;
  const rounds = Map.groupBy(results, nameOf);
  const medianOf = (result: UsedResult, figure: keyof UsedFigures) => {
    const known = rounds.get(nameOf(result))?.flatMap((round) => round[figure] ?? []) ?? [];
    return known.length === 0 ? null : median(known);
  };
  const cases = results.map(({ usedCase }) => usedCase);
  const rankOf = ({ usedCase, job }: UsedResult) =>
    cases.indexOf(usedCase) * 100 + Object.keys(baselines).indexOf(job);
  const firsts = [...rounds.values()].map(([first]) => first!);
  return firsts
    .sort((a, b) => rankOf(a) - rankOf(b))
    .map((row) => {
      const text = (figure: keyof UsedFigures, unit: number | null, digits = 0) => {
        const value = medianOf(row, figure);
        return value === null || unit === null ? "" : (value / unit).toFixed(digits);
      };
      const job = baselines[row.job];
      const ceph = row.target === "Ceph" ? null : medianOf({ ...row, target: "Ceph" }, "iops");
      return [
        ...[row.usedCase, row.job, row.target, text("iops", 1)],
        ...[text("iops", job && medianOf({ ...row, job }, "iops"), 2), text("iops", ceph, 2)],
        ...[text("p99Us", 1000), text("cpuUs", 1), text("diskBytes", KiB)],
        ...[text("networkBytes", KiB), text("diskReads", 1, 1), text("chunksPerGrain", 1, 2)],
        text("memoryBytes", MiB),
      ];
    });
}
