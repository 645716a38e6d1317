import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import type { Problem } from "../api/resources/cluster-resources.ts";
import type { BrickStats } from "../node/brick-stats.ts";
import type { EventKind } from "../state/event-kinds.ts";
import type { EventLog } from "../state/events.ts";
import type { ProblemCode } from "./problem-codes.ts";

/** One brick's view of the cluster at one time, from which problems and jobs are derived. */
export interface HealthInput {
  readonly state: ClusterState;
  readonly events: EventLog;
  /** The reports of the bricks that answered, by brick number. */
  readonly stats: ReadonlyMap<number, BrickStats>;
  /** Wall clock of the brick that gathered this, when `stats` had arrived. */
  readonly wallMs: number;
  readonly build: string;
  readonly permanentAfterMs: number;
  readonly transferAfterMs: number;
}

/** A problem before it is merged with others that have the same cause. */
export interface Finding extends Omit<Problem, "code" | "severity" | "since" | "effects"> {
  readonly code: ProblemCode;
  /** Wall clock at which it began; 0 if that is not known. */
  readonly sinceMs: number;
  /** The causes that this problem represents, as "brick 3". Other findings can be its effects. */
  readonly isCause?: readonly string[];
  /** Possible causes. If another problem represents one, this finding becomes its effect. */
  readonly because?: readonly string[];
}

/** Returns the cause names of bricks, for `isCause` and `because`. */
export function causesOf(bricks: Iterable<number>): string[] {
  return [...bricks].map((number) => `brick ${number}`);
}

export function diskOf(brick: number): string {
  return `disk of brick ${brick}`;
}

export function processorOf(brick: number): string {
  return `processor of brick ${brick}`;
}

export function linkOf(brick: number): string {
  return `link of brick ${brick}`;
}

/**
 * Converts cluster time to wall time. Cluster time stops while the whole cluster is off, so the
 * conversion starts from the newest event before that time, or from now if there is none.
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
