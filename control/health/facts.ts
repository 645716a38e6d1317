import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import type { Problem } from "../api/resources/cluster-resources.ts";
import type { BrickStats } from "../node/brick-stats.ts";
import type { EventKind } from "../state/event-kinds.ts";
import type { EventLog } from "../state/events.ts";
import type { ProblemCode } from "./problem-codes.ts";

/** What one brick knows about the cluster at one moment, from which problems are derived. */
export interface HealthInput {
  readonly state: ClusterState;
  readonly events: EventLog;
  /** Only of bricks that answered. */
  readonly stats: ReadonlyMap<number, BrickStats>;
  /** Wall clock of the brick that gathered this, when `stats` had arrived. */
  readonly wallMs: number;
  readonly build: string;
  readonly permanentAfterMs: number;
  readonly transferAfterMs: number;
}

/** A problem before it is joined with the others that have the same cause. */
export interface Finding extends Omit<Problem, "code" | "severity" | "since" | "effects"> {
  readonly code: ProblemCode;
  /** Wall clock at which it began; 0 if that is not known. */
  readonly sinceMs: number;
  /** Causes that this problem stands for, as "brick 3"; others may follow from it. */
  readonly isCause?: readonly string[];
  /** Causes from which it may follow. It is told with the first of these that is found. */
  readonly because?: readonly string[];
}

/** Names bricks as causes. */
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
 * conversion starts from the newest event before that moment, and from now if there is none.
 */
export function wallOf({ state, events, wallMs }: HealthInput, clusterMs: number): number {
  const before = events.records.findLast((one) => one.wallMs > 0 && one.clusterMs <= clusterMs);
  if (before !== undefined) return before.wallMs + (clusterMs - before.clusterMs);
  return wallMs - Math.max(0, state.clusterTimeMs - clusterMs);
}

/** Wall time of the last such event, or 0 if none is kept. */
export function notedAt({ events }: HealthInput, kind: EventKind, subject: string): number {
  const event = events.records.findLast((one) => one.kind === kind && one.subject === subject);
  return event?.wallMs ?? 0;
}
