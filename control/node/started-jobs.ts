import type { Clock } from "../../brick/platform/platform.ts";
import type { Job } from "../api/resources/cluster-resources.ts";

/** Jobs of each kind that a brick keeps. So digests cannot displace the result of a verify. */
export const startedJobsMax = 8;
/** How long the result of a job can be fetched, unless newer jobs displace it. */
const retentionMs = 3_600_000;

/**
 * Work such as verifying a repository takes hours, which is too long for one HTTP request. The
 * brick that gets the request runs it as a job, and lists it in its report, so that every brick can
 * show it. Jobs are kept in memory only: after a restart of that brick, the caller starts it again.
 */
export class StartedJobs {
  readonly #clock: Clock;
  readonly #jobs = new Map<string, { job: Job; expiresMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the running and recently finished jobs, oldest first. */
  list(): Job[] {
    for (const [id, { expiresMs }] of this.#jobs) {
      if (expiresMs <= this.#clock.nowMs()) this.#jobs.delete(id);
    }
    return [...this.#jobs.values()].map(({ job }) => job);
  }

  close(): void {
    this.#jobs.clear();
  }

  /** Starts a job, or returns false if too many run. `work` yields its result and never rejects. */
  start(id: string, job: Job, work: () => Promise<Partial<Job>>, onEnd: () => void): boolean {
    const jobs = this.list().filter(({ kind }) => kind === job.kind);
    if (jobs.length >= startedJobsMax) {
      const ended = jobs.find(({ state }) => state !== "running");
      if (ended === undefined) return false;
      this.#jobs.delete(ended.id!);
    }
    this.#jobs.set(id, { job, expiresMs: Number.POSITIVE_INFINITY });
    void work().then((end) => {
      this.#jobs.set(id, { job: { ...job, ...end }, expiresMs: this.#clock.nowMs() + retentionMs });
      onEnd();
    });
    return true;
  }
}
