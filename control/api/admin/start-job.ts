import { pauseFor } from "../../../brick/platform/pause.ts";
import { startedJobs } from "../../health/jobs.ts";
import { startedJobsMax } from "../../node/started-jobs.ts";
import { clientId } from "../../state/values.ts";
import type { Job } from "../resources/cluster-resources.ts";
import { about, timeOf } from "../resources/fields.ts";
import type { Admin } from "./admin.ts";
import { Refusal, replyOf } from "./refusal.ts";

export const jobIdField = about(
  clientId.optional(),
  "a repeated call with this id gets the same job",
);

/** The request that starts a job waits this long, so that a quick job is returned as finished. */
const quickMs = 300;

/** Runs `work` as a job of this brick, unless some brick has a job with this id already. */
export async function startJob(
  admin: Admin,
  { id = admin.newId(), kind, what }: Pick<Job, "id" | "kind" | "what">,
  work: () => Promise<Job["result"]>,
): Promise<Job> {
  const { jobs, platform } = admin.node;
  const isSame = (job: Job) => job.id === id;
  const reported = startedJobs(await admin.stats());
  const known = jobs.list().find(isSame) ?? reported.find(isSame);
  if (known?.what === what) return known;
  if (known !== undefined) {
    throw new Refusal("exists", `job ${id} is ${known.what}: choose another id`);
  }
  const ended = Promise.withResolvers<void>();
  const run = async (): Promise<Partial<Job>> => {
    const reply = await replyOf(work).catch((error: Error) => {
      platform.log(`api: ${what} failed: ${error.stack}`, "error");
      const message = `this is a fault in END; the log of brick ${admin.node.number} says more`;
      return { ok: false, fault: { code: "failed", message } } as const;
    });
    if (reply.ok) return { state: "done", result: reply.value };
    return { state: "failed", error: { code: reply.fault.code, message: reply.fault.message } };
  };
  const job: Job = { id, kind, state: "running", what, startedAt: timeOf(admin.wallMs()) };
  if (!jobs.start(id, job, run, ended.resolve)) {
    const message = `this brick runs ${startedJobsMax} ${kind} jobs already; wait until one has ended`;
    throw new Refusal("too_many", message);
  }
  await Promise.race([ended.promise, pauseFor(platform.clock, quickMs)]);
  return jobs.list().find(isSame) ?? job;
}
