import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import type { Problem } from "../api/resources/cluster-resources.ts";
import type { AbsenceTiming } from "../membership/absence.ts";
import type { BrickStats } from "../node/brick-stats.ts";
import type { EventKind } from "../state/event-kinds.ts";
import type { EventLog } from "../state/events.ts";
import type { Concerns } from "./concerns.ts";
import type { ProblemCode } from "./problem-codes.ts";

/** The cluster's condition as one brick gathered it. Problems and jobs are derived from this. */
export interface HealthInput extends AbsenceTiming {
  readonly state: ClusterState;
  readonly events: EventLog;
  /** The reports of the bricks that answered, by brick number. */
  readonly stats: ReadonlyMap<number, BrickStats>;
  /** The wall-clock time on the gathering brick, taken after all `stats` had arrived. */
  readonly wallMs: number;
  readonly build: string;
  readonly transferAfterMs: number;
}

/** A problem before it is merged with others that have the same cause. */
export interface Finding extends Omit<Problem, "code" | "severity" | "since" | "effects"> {
  readonly code: ProblemCode;
  readonly concerns: Concerns;
  /** The wall-clock time at which the problem began; 0 if unknown. */
  readonly sinceMs: number;
  /** Labels, such as "brick 3", by which other findings name this one as their cause. */
  readonly isCause?: readonly string[];
  /** Labels of possible causes. If another finding lists one in `isCause`, this is its effect. */
  readonly because?: readonly string[];
}

/** Returns the labels ("brick 3") that identify these bricks in `isCause` and `because`. */
export function causesOf(bricks: Iterable<number>): string[] {
  return [...bricks].map((number) => `brick ${number}`);
}

/** What a job waits for while repair has work. Empty if it has none. */
export function repairWaitText(stats: HealthInput["stats"]): string {
  const busy = [...stats.values()].filter(({ repairPending }) => repairPending > 0);
  if (busy.some(({ repairShort }) => repairShort > 0)) return "missing copies come first";
  return busy.length > 0 ? "a check of all copies comes first" : "";
}

export function diskOf(brick: number): string {
  return `disk of brick ${brick}`;
}

/** A disk that hangs or is slow explains waits, while `diskOf` explains damage. */
export function latencyOf(brick: number): string {
  return `latency of brick ${brick}`;
}

export function processorOf(brick: number): string {
  return `processor of brick ${brick}`;
}

export function linkOf(brick: number): string {
  return `link of brick ${brick}`;
}

/**
 * Converts cluster time, which stops while the whole cluster is off, to wall-clock time. The
 * reference is the newest earlier event, which records both times, or else the present.
 */
export function wallOf({ state, events, wallMs }: HealthInput, clusterMs: number): number {
  const before = events.records.findLast(
    (event) => event.wallMs > 0 && event.clusterMs <= clusterMs,
  );
  if (before !== undefined) return before.wallMs + (clusterMs - before.clusterMs);
  return wallMs - Math.max(0, state.clusterTimeMs - clusterMs);
}

/** Wall time of the newest event of this kind and subject, or 0 if the log has none. */
export function notedAt({ events }: HealthInput, kind: EventKind, subject: string): number {
  const event = events.records.findLast(
    (record) => record.kind === kind && record.subject === subject,
  );
  return event?.wallMs ?? 0;
}
