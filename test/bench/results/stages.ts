import { stageTable } from "../../../brick/metrics/stage-times.ts";
import type { Samples } from "../targets/prometheus.ts";

/** How long one step of a read or write took during a job. */
export interface StageBudget {
  op: string;
  stage: string;
  /** Number of timed samples; most steps are timed for one command in eight. */
  count: number;
  meanUs: number;
  p99Us: number;
}

const metric = "endisk_stage_seconds";

/** The latency of each I/O stage between two metrics scrapes, over all bricks. */
export function stageBudgets(before: readonly Samples[], after: readonly Samples[]): StageBudget[] {
  return stageTable.flatMap(([op, stage]) => {
    const labels = { op, stage };
    const grown = (name: string, more: Record<string, string> = {}) =>
      total(after, name, { ...labels, ...more }) - total(before, name, { ...labels, ...more });
    const count = grown(`${metric}_count`);
    if (count === 0) return [];
    const bounds = after[0]!.values(`${metric}_bucket`, labels).map(({ labels: { le } }) => le!);
    const buckets = bounds.map((le) => {
      return {
        upToUs: le === "+Inf" ? Infinity : Number(le) * 1e6,
        count: grown(`${metric}_bucket`, { le }),
      };
    });
    const meanUs = (grown(`${metric}_sum`) / count) * 1e6;
    return [{ op, stage, count, meanUs, p99Us: quantileUs(buckets, 0.99) }];
  });
}

function total(scrapes: readonly Samples[], name: string, labels: Record<string, string>): number {
  return scrapes.reduce((sum, samples) => sum + samples.sum(name, labels), 0);
}

/** Estimates a quantile from cumulative histogram buckets, by linear interpolation. */
export function quantileUs(
  buckets: readonly { upToUs: number; count: number }[],
  part: number,
): number {
  const wanted = (buckets.at(-1)?.count ?? 0) * part;
  let from = { upToUs: 0, count: 0 };
  for (const bucket of buckets) {
    if (bucket.count >= wanted && bucket.count > from.count) {
      if (bucket.upToUs === Infinity) return from.upToUs;
      const share = (wanted - from.count) / (bucket.count - from.count);
      return from.upToUs + share * (bucket.upToUs - from.upToUs);
    }
    from = bucket;
  }
  return from.upToUs;
}

export const stageHeads = ["job", "depth", "op", "step", "mean us", "p99 us", "timed"];

export function stageRows(
  measured: readonly { job: string; depth: number; stages?: readonly StageBudget[] }[],
): (string | number)[][] {
  return measured.flatMap(({ job, depth, stages }) =>
    (stages ?? []).map((budget, at) => [
      at === 0 ? job : "",
      at === 0 ? depth : "",
      budget.op,
      budget.stage,
      microseconds(budget.meanUs),
      microseconds(budget.p99Us),
      budget.count,
    ]),
  );
}

function microseconds(us: number): string {
  return us < 10 ? us.toFixed(1) : String(Math.round(us));
}
