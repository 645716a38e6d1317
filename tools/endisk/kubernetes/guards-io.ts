import { z } from "zod";
import { callServer, texts } from "../../kubernetes/api-server-io.ts";
import {
  deletePod,
  getNode,
  metadata,
  type Pod,
  postEvent,
  readinessOf,
} from "../../kubernetes/objects-io.ts";
import { namesOf } from "./cluster-secret.ts";
import type { Guard, planGuards } from "./guard-plan.ts";
import { livePods } from "./workloads-io.ts";

/** Reads the guards and their budget, and carries out what guard-plan.ts decides. */

const annotationKeys = {
  reason: "endisk.io/drains-wait",
  allowsOneCopy: "endisk.io/allow-one-copy",
  valuesHash: "endisk.io/guard-values",
};
const bypassText = "deleting its guard pod overrides this, at the risk of a pause or of lost data";

const budgetObject = z.object({
  metadata,
  spec: z.object({ maxUnavailable: z.unknown().optional() }),
  status: z.object({ disruptedPods: texts }),
});
const scaleObject = z.object({ spec: z.object({ replicas: z.int().default(0) }) });

type GuardPod = Guard & { readonly pod: Pod };
type GuardObjects = NonNullable<Awaited<ReturnType<typeof readGuards>>>;

/** Logs a text about a subject, and returns true, unless it has said the same a short while ago. */
export type Notify = (subject: string, text: string) => boolean;

/** Null if the release has no guards. */
export async function readGuards(release: string) {
  const name = namesOf(release).guard;
  const budgetPath = `/apis/policy/v1/{}/poddisruptionbudgets/${name}`;
  const budget = await callServer(budgetObject, "get", budgetPath);
  if (budget === null) return null;
  const wasClosed = budget.spec.maxUnavailable === 0;
  const hashOf = (object: Pod | typeof budget) =>
    object.metadata.annotations[annotationKeys.valuesHash];
  const guards: GuardPod[] = [];
  for (const pod of await livePods(release, "guard")) {
    // Any node can make a mirror pod with these labels.
    if (pod.metadata.ownerReferences[0]?.kind !== "ReplicaSet") continue;
    const node = pod.spec.nodeName;
    const isEvicted = pod.metadata.name in budget.status.disruptedPods;
    guards.push({
      pod,
      node,
      isHolding: pod.status.phase === "Running" && !isEvicted,
      isReady: readinessOf(pod) === "True",
      isOutdated: hashOf(pod) !== hashOf(budget),
      isCordoned: wasClosed && node !== "" && (await getNode(node))?.spec.unschedulable === true,
    });
  }
  const allowsOneCopy = budget.metadata.annotations[annotationKeys.allowsOneCopy] === "true";
  const scalePath = `/apis/apps/v1/{}/replicasets/${name}/scale`;
  return { guards, wasClosed, allowsOneCopy, budget, budgetPath, scalePath };
}

export async function applyGuardPlan(
  objects: GuardObjects,
  { whyClosed, replicas, deleted, waiting }: ReturnType<typeof planGuards<GuardPod>>,
  notify: Notify,
): Promise<void> {
  await setBudget(objects, whyClosed);
  const scale = await callServer(scaleObject, "get", objects.scalePath);
  if (scale?.spec.replicas !== replicas) {
    await callServer(scaleObject, "patch", objects.scalePath, { spec: { replicas } });
  }
  for (const { pod } of deleted) await deletePod(pod, "now");
  for (const { guard, why } of waiting) {
    const message = `the drain of ${guard.node} waits: ${why} (${bypassText})`;
    const node = notify(`node ${guard.node}`, message) ? await getNode(guard.node) : null;
    if (node === null) continue;
    await postEvent("Node", node.metadata, { reason: "DrainWaits", message });
    await postEvent("Pod", guard.pod.metadata, { reason: "DrainWaits", message });
  }
}

/** Opens the budget only if it is still as it was read. */
async function setBudget({ budget, budgetPath }: GuardObjects, whyClosed: string | null) {
  const { resourceVersion, annotations } = budget.metadata;
  const maxUnavailable = whyClosed === null ? 1 : 0;
  const hasSameReason = (annotations[annotationKeys.reason] ?? null) === whyClosed;
  if (hasSameReason && budget.spec.maxUnavailable === maxUnavailable) return;
  const condition = whyClosed === null && { resourceVersion };
  await callServer(budgetObject, "patch", budgetPath, {
    metadata: { ...condition, annotations: { [annotationKeys.reason]: whyClosed } },
    spec: { maxUnavailable },
  });
}
