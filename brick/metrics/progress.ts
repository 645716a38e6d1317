import { durationText } from "./duration-text.ts";
import { sizeText } from "./size-text.ts";

/**
 * The progress of a long job, such as a repair, a drain or a restore. The command line, the API and
 * the dashboard report all jobs in this form.
 */
export interface Progress {
  readonly doneBytes: number;
  /** The job's total size as known so far; 0 if it is not known yet. */
  readonly totalBytes: number;
  /** The current rate; 0 if the job is stalled or has just begun. */
  readonly bytesPerSecond: number;
  /** The time left at the current rate; 0 if the job is done or the time is unknown. */
  readonly leftMs: number;
}

/** Computes the total and the time left from a job's counters. */
export function progressOf(doneBytes: number, leftBytes: number, bytesPerSecond: number): Progress {
  const totalBytes = doneBytes + leftBytes;
  const isKnown = leftBytes > 0 && bytesPerSecond > 0;
  const leftMs = isKnown ? Math.ceil((leftBytes / bytesPerSecond) * 1000) : 0;
  return { doneBytes, totalBytes, bytesPerSecond, leftMs };
}

/** Progress as the API reports it: unknown values are absent. */
type Reported = { [Field in keyof Progress]?: number | undefined };

/** Formats progress, as in "1.2GiB of 5GiB (24 %), 60MiB/s, about 1 min left". */
export function progressText(progress: Reported): string {
  const { doneBytes = 0, totalBytes = 0, bytesPerSecond = 0 } = progress;
  if (totalBytes === 0) return "still counting how much there is to copy";
  const { leftMs } = progressOf(doneBytes, totalBytes - doneBytes, bytesPerSecond);
  const parts = [`${sizeText(doneBytes)} of ${sizeText(totalBytes)} (${percentDone(progress)} %)`];
  if (doneBytes < totalBytes && bytesPerSecond > 0) parts.push(`${sizeText(bytesPerSecond)}/s`);
  if (leftMs > 0) parts.push(`about ${durationText(Math.max(1000, leftMs))} left`);
  return parts.join(", ");
}

/** Rounded down, so that 100 means done. */
export function percentDone({ doneBytes = 0, totalBytes = 0 }: Reported): number {
  return totalBytes === 0 ? 0 : Math.floor((Math.min(doneBytes, totalBytes) / totalBytes) * 100);
}
