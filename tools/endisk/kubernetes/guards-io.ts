import { z } from "zod";
import type { Facts } from "../../../control/health/safety.ts";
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
import { drainObstacles } from "./node-plan.ts";
import { placedPods } from "./workloads-io.ts";

/**
 * A drain passes the pods of a DaemonSet by. So each node with bricks also has a guard: an idle pod
 * that a drain must evict, under one PodDisruptionBudget.
 *
 * - While any one node may go, the budget allows one eviction. Kubernetes decides between rivals.
 * - Otherwise it allows none, and the leader deletes the guard of a cordoned node that may go.
 * - A guard is ready only while its brick's /ready answers. So no drain ends without a leader.
 */

const reasonKey = "endisk.io/drains-wait";
const bypassText = "deleting its guard pod overrides this, at the risk of a pause or of lost data";

const budgetObject = z.object({
  metadata,
  spec: z.object({ maxUnavailable: z.unknown().optional() }),
  status: z.object({ disruptedPods: texts }),
});
const scaleObject = z.object({ spec: z.object({ replicas: z.int().default(0) }) });

type Guards = NonNullable<Awaited<ReturnType<typeof readGuards>>>;

/** Logs a text about a subject, and returns true, unless it has said the same a short while ago. */
export type Notify = (subject: string, text: string) => boolean;

/** Null if the release has no guards. */
export async function readGuards(release: string) {
  const name = namesOf(release).guard;
  const budgetPath = `/apis/policy/v1/{}/poddisruptionbudgets/${name}`;
  // The budget comes first: if it is closed, no guard is evicted after the pods were listed.
  const budget = await callServer(budgetObject, "get", budgetPath);
  if (budget === null) return null;
  const pods = await placedPods(release, "guard");
  return { budget, budgetPath, pods, scalePath: `/apis/apps/v1/{}/replicasets/${name}/scale` };
}

/** `nodes` are those with bricks or their pods. `facts` must be newer than `guards`. */
export async function keepGuards(
  guards: Guards,
  { facts, nodes, notify }: { facts: Facts; nodes: readonly string[]; notify: Notify },
): Promise<void> {
  const { budget, pods } = guards;
  // Kubernetes evicts a pending pod whatever its budget says.
  const holding = pods.filter(
    (pod) => pod.status.phase === "Running" && !(pod.metadata.name in budget.status.disruptedPods),
  );
  const rules = {
    unguarded: nodes.filter((node) => !holding.some(({ spec }) => spec.nodeName === node)),
    allowsOneCopy: budget.metadata.annotations["endisk.io/allow-one-copy"] === "true",
  };
  const obstacles = new Map(nodes.map((node) => [node, drainObstacles(facts, node, rules)]));
  const [whyClosed = null] = [
    ...rules.unguarded.map((node) => `${node} is drained, or its guard has not started`),
    ...[...obstacles].flatMap(([node, reasons]) => reasons.map((why) => `${node}: ${why}`)),
    ...holding
      .filter((pod) => readinessOf(pod) !== "True")
      .map(({ spec }) => `the guard of ${spec.nodeName} is not ready`),
  ];
  if (!(await setBudget(guards, whyClosed))) return;
  // With fewer replicas than placed pods, the ReplicaSet could delete a guard that holds a drain.
  await scaleTo(guards, Math.max(nodes.length, pods.length));
  for (const pod of pods) if (!nodes.includes(pod.spec.nodeName)) await deletePod(pod, "now");
  if (whyClosed === null || budget.spec.maxUnavailable !== 0) return;
  for (const pod of holding) {
    // The next verdict has to know of this one.
    if (await answerDrain(pod, obstacles.get(pod.spec.nodeName) ?? [], notify)) return;
  }
}

/** Returns false if it was to be opened, but has changed since it was read. */
async function setBudget({ budget, budgetPath }: Guards, whyClosed: string | null) {
  const { resourceVersion, annotations } = budget.metadata;
  const maxUnavailable = whyClosed === null ? 1 : 0;
  const isSaid = (annotations[reasonKey] ?? null) === whyClosed;
  if (isSaid && budget.spec.maxUnavailable === maxUnavailable) return true;
  const condition = whyClosed === null && { resourceVersion };
  const patch = {
    metadata: { ...condition, annotations: { [reasonKey]: whyClosed } },
    spec: { maxUnavailable },
  };
  return (await callServer(budgetObject, "patch", budgetPath, patch)) !== null;
}

async function scaleTo({ scalePath }: Guards, replicas: number): Promise<void> {
  const scale = await callServer(scaleObject, "get", scalePath);
  if (scale?.spec.replicas === replicas) return;
  await callServer(scaleObject, "patch", scalePath, { spec: { replicas } });
}

/** If the guard's node is cordoned, lets it go or says why not. Returns whether it may go. */
async function answerDrain(guard: Pod, reasons: readonly string[], notify: Notify) {
  const name = guard.spec.nodeName;
  const node = await getNode(name);
  if (!node?.spec.unschedulable) return false;
  if (reasons.length === 0) {
    await deletePod(guard, "now");
    return true;
  }
  const message = `the drain of ${name} waits: ${reasons.join("; ")} (${bypassText})`;
  if (notify(`node ${name}`, message)) {
    await postEvent("Node", node.metadata, { reason: "DrainWaits", message });
    await postEvent("Pod", guard.metadata, { reason: "DrainWaits", message });
  }
  return false;
}
