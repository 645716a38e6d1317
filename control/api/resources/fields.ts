import { z } from "zod";
import type { Progress } from "../../../brick/metrics/progress.ts";
import { severities } from "../../state/events.ts";
import { tokenValidMsMax } from "../../state/values.ts";

/**
 * Fields that the API's resources share. Names end in their unit, and times are UTC text. A value
 * that does not exist or is not known is absent, never null, so that a change can be sent as a JSON
 * merge patch (RFC 7396).
 */

export const time = z.iso.datetime();
export const bytes = z.int().min(0);
export const count = z.int().min(0);
export const rate = z.number().min(0);
export const brickNumber = z
  .int()
  .min(1, "must be at least 1")
  .max(65_535, "must be at most 65535");
const minutesMax = tokenValidMsMax / 60_000;
export const tokenMinutes = about(z.int().min(1).max(minutesMax).default(60), "until it expires");

/** Adds the text that the OpenAPI description shows. */
export function about<Schema extends z.ZodType>(schema: Schema, description: string): Schema {
  return schema.meta({ description });
}

export const labels = about(
  z.record(z.string(), z.string()).optional(),
  "what users and programs have noted on it; absent if nothing",
);

const resourceProblem = z
  .object({ code: z.string(), severity: z.enum(severities), what: z.string() })
  .meta({ id: "ResourceProblem" });
export type ResourceProblem = z.infer<typeof resourceProblem>;

export const problems = about(
  z.array(resourceProblem).optional(),
  "in replies to GET: the problems of the status that concern it, the worst first; absent if none",
);

/** A page of a list. `next` goes into ?after= for the next page, and is absent on the last one. */
export function listOf<Item extends z.ZodType>(item: Item) {
  return z.object({ items: z.array(item), next: z.string().optional() });
}

/** UTC, as "2026-12-24T13:30:00.000Z". */
export function timeOf(wallMs: number): string {
  return new Date(wallMs).toISOString();
}

/** Like `timeOf`, but returns undefined for 0, which the cluster state uses for an unknown time. */
export function knownTime(wallMs: number): string | undefined {
  return wallMs > 0 ? timeOf(wallMs) : undefined;
}

export const progressFields = {
  doneBytes: bytes.optional(),
  totalBytes: about(bytes.optional(), "absent while it is not known"),
  bytesPerSecond: rate.optional(),
  leftSeconds: rate.optional(),
  waitsFor: about(z.string().optional(), "why it is stalled, and what would help"),
};

/** Builds a job's progress fields. `waitsFor` says why it is stalled, or is empty if it is not. */
export function progressView(progress: Progress, waitsFor: string) {
  const { doneBytes, totalBytes, bytesPerSecond, leftMs } = progress;
  return {
    ...(totalBytes > 0 && { doneBytes, totalBytes }),
    ...(bytesPerSecond > 0 && { bytesPerSecond }),
    ...(leftMs > 0 && { leftSeconds: leftMs / 1000 }),
    ...(waitsFor !== "" && { waitsFor }),
  };
}
