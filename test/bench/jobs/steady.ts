import { sizeText } from "../../../brick/metrics/size-text.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
import type { Target } from "../targets/target.ts";
import { runFio } from "./fio.ts";
import type { Job } from "./jobs.ts";
import { cpuSeconds, diskBytes } from "./process-cost.ts";

/**
 * A new cluster is fast because it has no garbage to collect. `npm run bench -- --set steady`
 * measures the steady state instead: it fills the volume, overwrites it twice at random, and
 * compares each pass with the same writes on the empty cluster. Any error aborts the run.
 */

export interface SteadyPlan {
  readonly fio: string;
  readonly spanBytes: number;
  /** How long the rate of the empty cluster is measured, after the warm-up. */
  readonly seconds: number;
  readonly warmUpSeconds: number;
  readonly copies: number;
  /** The share of the bricks' capacity that the filled volumes take. */
  readonly fullShare: number;
}

const overwrite: Job = {
  name: "4 KiB random write",
  pattern: "randwrite",
  blockBytes: 4 * KiB,
  depth: 32,
  isUnique: true,
};
const fill: Job = { ...overwrite, pattern: "write", blockBytes: 1 * MiB, depth: 4, prepares: 1 };

const heads = ["pass", "IOPS", "of fresh", "p99 ms", "max ms", "us/cmd", "log", "disk"];
const legend = `
us/cmd   CPU time of all bricks for each command
log      write amplification: bytes written to the bricks' logs for each byte of a copy
disk     the same for all that was written to the machine's disks, the index included`;

export async function runSteady(plan: SteadyPlan, target: Target, say: (line: string) => void) {
  const { fio, spanBytes, copies } = plan;
  const run = (job: Job, seconds = 0) =>
    runFio({ fio, urls: target.urls, job, spanBytes, seconds });
  const costs = async () => ({
    cpuSeconds: cpuSeconds(target.pids()),
    diskBytes: diskBytes(),
    logBytes: (await target.scrape())
      .map((samples) => samples.sum("endisk_log_written_bytes_total"))
      .reduce((sum, bytes) => sum + bytes, 0),
  });
  const rows: string[][] = [];
  let freshIops: number | null = null;
  const measure = async (name: string, job: Job, seconds?: number) => {
    say(name);
    const before = await costs();
    const { iops, p99Us, maxUs, writeCount, writtenBytes } = await run(job, seconds);
    const after = await costs();
    freshIops ??= iops;
    const perCopy = (bytes: number) => (bytes / (copies * writtenBytes)).toFixed(1);
    rows.push([
      name,
      iops.toFixed(0),
      (iops / freshIops).toFixed(2),
      (p99Us / 1000).toFixed(0),
      (maxUs / 1000).toFixed(0),
      (((after.cpuSeconds - before.cpuSeconds) * 1e6) / writeCount).toFixed(0),
      perCopy(after.logBytes - before.logBytes),
      perCopy(after.diskBytes - before.diskBytes),
    ]);
  };
  await run(overwrite, plan.warmUpSeconds);
  await measure("fresh", overwrite, plan.seconds);
  say("fill");
  await run(fill);
  await measure("first overwrite", { ...overwrite, prepares: 1 });
  await measure("second overwrite", { ...overwrite, prepares: 1 });
  say(`\n${table(heads, rows)}\n`);
  const percent = Math.round(100 * plan.fullShare);
  say(`${overwrite.name} at depth ${overwrite.depth} in ${sizeText(spanBytes)}, ${percent} % full`);
  say(legend);
}
