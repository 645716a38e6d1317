import { liveGrace, type WithGrace } from "../../../brick/cluster/records/keep-rule.ts";
import { counter } from "../command-row.ts";

/**
 * A typing mistake in a retention must not delete history. So a changed schedule keeps all that it
 * finds for a grace period, and a journal keeps its former window. That is time to undo the change.
 */

/** The grace period, unless the caller asks for none. */
export const retentionGraceMs = 24 * 3_600_000;

/** The field of the commands that set a retention. If absent, an earlier grace period ends too. */
export const graceMs = counter.max(retentionGraceMs).optional();

/** The grace period of a schedule that is set now. */
export function graceFrom(nowMs: number, forMs: number | undefined): WithGrace {
  return forMs === undefined ? {} : { grace: { sinceMs: nowMs, untilMs: nowMs + forMs } };
}

/** Whether a command that repeats the record's settings still ends its grace period. */
export function endsGrace(
  known: { readonly grace?: { readonly untilMs: number } } | undefined,
  nowMs: number,
  forMs: number | undefined,
): boolean {
  return forMs === undefined && liveGrace(known, nowMs) !== undefined;
}
