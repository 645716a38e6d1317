import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import type { Job } from "../../../control/api/resources/cluster-resources.ts";
import { clientId } from "../../../control/state/values.ts";
import { exitCode, FaultError } from "../../exit-codes.ts";
import { timeText } from "../command-line/health-text.ts";
import { parseOption } from "../command-line/options.ts";
import { table } from "../command-line/table.ts";
import {
  type AdminOptions,
  ask,
  askAndPrint,
  askPatiently,
  print,
  withClusterOptions,
} from "./admin.ts";
import { backupsText } from "./backups/backup-text.ts";
import { jobProgressText } from "./status.ts";
import { noteOnInterrupt, pollEveryMs } from "./wait-for-job.ts";

export function addJob(endisk: Command): void {
  const job = endisk.command("job");

  withClusterOptions(
    job.command("list").description("List the running jobs, and recent ones that have an id"),
  ).action((options: AdminOptions) =>
    askAndPrint(options, "GET /v1/jobs", {}, ({ items }) => jobsText(items)),
  );

  withClusterOptions(job.command("show <ID>").description("Show a job, or its result"))
    .option("--wait", "wait until the job has ended")
    .action(async (given: string, options: AdminOptions & { wait?: boolean }) => {
      const id = parseOption("ID", given, clientId);
      const found = await ask(options, "GET /v1/jobs/{id}", { id });
      if (options.wait === true || found.state !== "running") await waitForResult(options, found);
      else print(options, found, () => jobsText([found]));
    });
}

/** Waits until a job has ended, prints its result, and sets the exit code. */
export async function waitForResult(options: AdminOptions, started: Job): Promise<void> {
  const id = started.id!;
  const stopNoting = noteOnInterrupt(`\`endisk job show ${id}\` shows its result`);
  let job = started;
  while (job.state === "running") {
    await sleep(pollEveryMs);
    job = (await askPatiently(options, "GET /v1/jobs/{id}", { id })) ?? job;
  }
  stopNoting();
  const { error, result = {} } = job;
  if (error === undefined || options.json === true) print(options, job, () => resultText(result));
  if (error !== undefined) throw new FaultError(error);
  if (result.damagedCount) process.exitCode = exitCode.unhealthy;
}

function jobsText(jobs: readonly Job[]): string {
  if (jobs.length === 0) return "no jobs";
  const rows = jobs.map((job) => {
    const waits = job.waitsFor === undefined ? "" : `; it waits: ${job.waitsFor}`;
    const progress = job.state === "running" ? `${jobProgressText(job)}${waits}` : job.state;
    return [job.id ?? "-", job.what, progress];
  });
  return table(["id", "job", "progress"], rows);
}

function resultText(result: NonNullable<Job["result"]>): string {
  const { digests, freedBytes, laterBytes, readBytes = 0, damaged = [], damagedCount = 0 } = result;
  if (digests !== undefined) {
    return table(
      ["volume", "digest"],
      digests.map(({ volume, digest }) => [volume, digest]),
    );
  }
  if (freedBytes !== undefined) {
    const later = laterBytes ? `; ${sizeText(laterBytes)} can be freed in a day` : "";
    return `${sizeText(freedBytes)} freed${later}`;
  }
  if (damagedCount === 0 && readBytes === 0) {
    return "nothing is missing, but no data were read: for that, give a larger share with --read";
  }
  const read = `${sizeText(readBytes)} read`;
  if (damagedCount === 0) return `${read}, and nothing is damaged`;
  const more = damagedCount > damaged.length ? `\nand ${damagedCount - damaged.length} more` : "";
  const spans = damaged.map(({ volume, gone }) => {
    const since = gone?.after === undefined ? "" : ` after that of ${timeText(gone.after)}`;
    return gone ? `\nALL backups of ${volume}${since} are gone; only the newest is listed.` : "";
  });
  return `${read}\n\nThese backups are DAMAGED:\n\n${backupsText(damaged)}${more}${spans.join("")}`;
}
