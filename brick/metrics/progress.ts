import { durationText } from "./duration-text.ts";
import { sizeText } from "./size-text.ts";

/**
 * How far a long job is: a repair, a drain, a restore. Every one of them is reported in this shape,
 * by the command line, the API and the dashboard.
 */
export interface Progress {
  readonly doneBytes: number;
  /** All that there is to do, as far as it is known; 0: not known yet. */
  readonly totalBytes: number;
  /** The present speed; 0: it stands still, or has just begun. */
  readonly bytesPerSecond: number;
  /** Milliseconds until it is done, at the present speed; 0: nothing is left, or not known. */
  readonly leftMs: number;
}

/** Adds the time left to what a job has counted. */
export function progressOf(doneBytes: number, leftBytes: number, bytesPerSecond: number): Progress {
  const totalBytes = doneBytes + leftBytes;
  const isKnown = leftBytes > 0 && bytesPerSecond > 0;
  const leftMs = isKnown ? Math.ceil((leftBytes / bytesPerSecond) * 1000) : 0;
  return { doneBytes, totalBytes, bytesPerSecond, leftMs };
}

/** Progress as the API reports it: unknown values are absent. */
type Reported = { [Field in keyof Progress]?: number | undefined };

/** "1.2GiB of 5GiB (24 %), 60MiB/s, about 1 min left". */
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
