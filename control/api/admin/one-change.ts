import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import { batchStepsMax } from "../../state/batch.ts";
import type { Command, CommandOf } from "../../state/commands.ts";
import { previewCommand } from "../../state/committed-entry.ts";
import { Refusal, refusalOf } from "./refusal.ts";

/** A command that can be part of a larger change. */
export type Step = CommandOf<"batch">["steps"][number];

/**
 * What to submit so that the steps take effect together: one batch. Until an upgrade is finished,
 * not every brick knows batches. The steps are then tried on `state`, and returned as they are if
 * none is refused. Only a crash or a simultaneous change can still come between them.
 */
export function asOneChange(
  state: ClusterState,
  steps: readonly Step[],
  scope?: string,
): readonly Command[] {
  if (steps.length <= 1) return steps;
  if (steps.length > batchStepsMax) {
    const message = `this request makes ${steps.length} changes, and the limit is ${batchStepsMax}; make some of them first`;
    throw new Refusal("conflict", message);
  }
  const batch = { type: "batch", steps } as const;
  if (hasFeature(state, "batches")) return [batch];
  const tried = previewCommand(state, { ...batch, scope });
  if (!tried.ok && tried.fault.code !== "no_change") throw refusalOf(tried.fault);
  return steps;
}
