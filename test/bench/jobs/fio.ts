import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { runTool } from "../../harness/run-tool-io.ts";
import type { JobResult } from "../results/measured.ts";
import type { Job } from "./jobs.ts";

interface FioSide {
  iops: number;
  io_bytes: number;
  total_ios: number;
  bw_bytes: number;
  clat_ns: { max: number; percentile?: Record<string, number> };
}

/** Timeout for a job that fills the volume, and so has no fixed duration. */
const preparationMsMax = 3_600_000;
const slackMs = 60_000;

const fioFolder = fileURLToPath(new URL("../../../.cache/fio", import.meta.url));
const buildScript = fileURLToPath(new URL("build-fio.sh", import.meta.url));

/** Returns the path of a fio that speaks iSCSI, and builds it on first use. */
export async function buildFio(say: (line: string) => void): Promise<string> {
  const fio = join(fioFolder, "fio");
  if (existsSync(fio)) return fio;
  say("building fio with the libiscsi engine");
  const { code, output } = await runTool("sh", [buildScript, fioFolder], { timeoutMs: 600_000 });
  if (code !== 0) throw new Error(`build-fio.sh: ${output}`);
  return fio;
}

export async function runFio(options: {
  fio: string;
  /** The command that runs fio on another machine. */
  prefix?: readonly string[];
  /** The iSCSI URL of each session. */
  urls: readonly string[];
  /** As in `Target`. Debian's own fio then runs, because it has the rbd engine. */
  cephConfiguration?: string | undefined;
  job: Job;
  spanBytes: number;
  /** How long the job runs. Jobs that only fill the volume ignore this. */
  seconds: number;
  /** Makes the run use different random offsets from the measured run that follows. */
  warmsUp?: boolean;
}): Promise<JobResult> {
  const { job, seconds } = options;
  const folder = mkdtempSync(join(tmpdir(), "endisk-fio-"));
  const output = join(folder, "result.json");
  try {
    const timeoutMs = job.prepares === undefined ? seconds * 1000 + slackMs : preparationMsMax;
    const args = [...fioArguments(options), "--output-format=json", `--output=${output}`];
    const { fio, cephConfiguration, prefix = [] } = options;
    const command =
      cephConfiguration === undefined ? [fio] : ["env", `CEPH_CONF=${cephConfiguration}`, "fio"];
    const [program, ...first] = [...prefix, ...command];
    const { code, output: said } = await runTool(program!, [...first, ...args], { timeoutMs });
    if (code !== 0) throw new Error(`fio ${job.name}: exit ${code}: ${complaints(said)}`);
    return resultOf(job, readFileSync(output, "utf8"));
  } finally {
    rmSync(folder, { recursive: true });
  }
}

/** Extracts fio's error messages by dropping the header line of each session. */
function complaints(said: string): string {
  const lines = said.split("\n").filter((line) => !/^\S+: \(g=\d+\): rw=/.test(line));
  return lines.join("\n").slice(-2000);
}

/** Builds fio's command line: the common options, then those of each session. */
export function fioArguments(options: {
  urls: readonly string[];
  cephConfiguration?: string | undefined;
  job: Job;
  spanBytes: number;
  seconds: number;
  warmsUp?: boolean;
}): string[] {
  const { job, seconds } = options;
  const isRbd = options.cephConfiguration !== undefined;
  // Fill each volume only once, even if several sessions use it.
  const urls = job.prepares === undefined ? options.urls : [...new Set(options.urls)];
  const spanBytes = job.spanBytes ?? options.spanBytes;
  const skip = job.skipBytes === undefined ? "" : `:${job.skipBytes}`;
  const args = [
    `--ioengine=${isRbd ? "rbd" : "libiscsi"}`,
    "--thread",
    "--group_reporting",
    `--rw=${job.pattern}${skip}`,
    job.blockMix === undefined ? `--bs=${job.blockBytes}` : `--bssplit=${job.blockMix}`,
    `--iodepth=${job.depth}`,
    `--size=${spanBytes}`,
    "--norandommap=1",
    // Only `randrw` uses this.
    "--rwmixread=70",
    // All written blocks differ, so nothing is deduplicated.
    "--scramble_buffers=1",
  ];
  if (job.alignBytes !== undefined) args.push(`--blockalign=${job.alignBytes}`);
  if (job.zipf !== undefined) args.push(`--random_distribution=zipf:${job.zipf}`);
  if (job.ratesMax !== undefined) args.push(`--rate_iops=${job.ratesMax.join(",")}`);
  if (job.rampSeconds !== undefined) args.push(`--ramp_time=${job.rampSeconds}`);
  if (job.isUnique === true) args.push("--refill_buffers=1");
  if (options.warmsUp === true || job.isUnique === true) args.push("--randrepeat=0");
  if (job.flush === true) args.push("--fsync=1");
  if (job.prepares === undefined) args.push("--time_based", `--runtime=${seconds}`);
  else args.push(`--io_size=${spanBytes * job.prepares}`);
  for (const [at, url] of urls.entries()) {
    args.push(`--name=session${at + 1}`);
    if (isRbd) {
      args.push("--clientname=admin", "--pool=rbd", `--rbdname=${url}`);
      continue;
    }
    // An unescaped colon would separate file names.
    args.push(`--filename=${url.replaceAll(":", "\\:")}`);
    // Use one initiator name per session: targets limit the sessions of one initiator.
    args.push(`--initiator=iqn.2026-11.endisk.bench:initiator${at + 1}`);
  }
  return args;
}

function resultOf(job: Job, text: string): JobResult {
  const report = JSON.parse(text.slice(text.indexOf("{"))).jobs[0];
  if (report.error !== 0) throw new Error(`fio ${job.name}: error ${report.error}`);
  const sides: FioSide[] = [report.read, report.write];
  const sum = (figure: (side: FioSide) => number) => figure(sides[0]!) + figure(sides[1]!);
  const worstUs = (name: string) =>
    Math.max(...sides.map((side) => side.clat_ns.percentile?.[name] ?? 0)) / 1000;
  return {
    iops: sum((side) => side.iops),
    megabytesPerSecond: sum((side) => side.bw_bytes) / 1e6,
    p50Us: worstUs("50.000000"),
    p99Us: worstUs("99.000000"),
    p999Us: worstUs("99.900000"),
    maxUs: Math.max(...sides.map((side) => side.clat_ns.max)) / 1000,
    writtenBytes: sides[1]!.io_bytes,
    commandCount: sum((side) => side.total_ios),
    writeCount: sides[1]!.total_ios,
    clientCpuPercent: report.usr_cpu + report.sys_cpu,
  };
}
