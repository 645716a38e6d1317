import { z } from "zod";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { type Applied, done } from "./command-result.ts";
import type { InScope } from "./command-row.ts";

/**
 * One request may need several commands: a volume, its schedule and its hosts. Submitted one by
 * one, a refusal or a crash would leave the first ones behind. A batch carries them in one Raft
 * entry, and takes effect completely or not at all.
 *
 * A batch has no rules of its own. Each step is applied like a command with the batch's scope, to
 * the state that the step before it has left. So scopes, quotas and limits hold for every step.
 */

/** Each step may copy a table of the state, on the thread that serves the volumes. */
export const batchStepsMax = 256;

/** The leader checks these against what only it knows, and so must see them alone. */
const loneCommands: ReadonlySet<string> = new Set(["changeUnit", "raiseLevel"]);

type Rows = Readonly<Record<string, { fields: z.ZodRawShape; isLeaderOnly: boolean }>>;

interface Batch<Step> extends InScope {
  readonly steps: readonly Step[];
}

/** The schema of a batch's steps. A step has no scope of its own, and is no batch. */
export function stepsSchema<Step>(rows: Rows) {
  const [first, ...others] = Object.entries(rows)
    .filter(([type, { isLeaderOnly }]) => !isLeaderOnly && !loneCommands.has(type))
    .map(([type, { fields }]) => z.object({ type: z.literal(type), ...fields }));
  const step = z.discriminatedUnion("type", [first!, ...others]) as z.ZodType as z.ZodType<Step>;
  return z.array(step).min(1).max(batchStepsMax).readonly();
}

/**
 * Applies the steps in order, and passes over those that would change nothing. The first other
 * refusal is that of the batch. `changes` lists the steps that took effect.
 */
export function applySteps<Step>(
  state: ClusterState,
  { steps, scope }: Batch<Step>,
  apply: (state: ClusterState, step: Step & InScope) => Applied,
): Applied & { changes: { before: ClusterState; after: ClusterState; step: Step & InScope }[] } {
  const changes = [];
  let last = done(state);
  for (const given of steps) {
    const [before, step] = [last.state, { ...given, scope }];
    last = apply(before, step);
    const { result } = last;
    if (result.ok) changes.push({ before, after: last.state, step });
    else if (result.fault.code !== "no_change") return { state, result, changes: [] };
  }
  return { ...(changes.length === 0 ? last : done(last.state)), changes };
}
