import {
  type KeepRule,
  liveGrace,
  longestRule,
  type WithGrace,
} from "../../../brick/cluster/records/keep-rule.ts";
import { counter } from "../command-row.ts";

/**
 * A typing mistake in a retention must not delete history. So after a change the former retention
 * goes on for a grace period, and setting it again within that time loses nothing.
 */

/** The grace period, unless the caller asks for none. */
export const retentionGraceMs = 24 * 3_600_000;

/** The field of the commands that set a retention. If absent, an earlier grace period ends too. */
export const graceMs = counter.max(retentionGraceMs).optional();

type Ruled = WithGrace & { readonly keep: KeepRule };

/** The grace period of a schedule that replaces these. Undefined means that a volume had none. */
export function graceAfter(
  replaced: readonly (Ruled | undefined)[],
  nowMs: number,
  forMs: number | undefined,
): WithGrace {
  if (forMs === undefined) return {};
  const graces = replaced.flatMap((old) => liveGrace(old, nowMs) ?? []);
  const rules = replaced.flatMap((old) => old?.keep ?? []);
  const former = longestRule([...rules, ...graces.map((grace) => grace.former)]);
  const unruledMs = replaced.includes(undefined)
    ? nowMs
    : Math.max(0, ...graces.map((grace) => grace.unruledMs));
  return { grace: { former, untilMs: nowMs + forMs, unruledMs } };
}

/** Whether a command that repeats the record's settings still ends its grace period. */
export function endsGrace(
  known: { readonly grace?: { readonly untilMs: number } } | undefined,
  nowMs: number,
  forMs: number | undefined,
): boolean {
  return forMs === undefined && liveGrace(known, nowMs) !== undefined;
}
