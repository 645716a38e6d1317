import { z } from "zod";
import {
  hasEnded,
  listObjects,
  metadata,
  type Pod,
  podObject,
} from "../../kubernetes/objects-io.ts";

/** The pods and DaemonSets of a release, found by the labels that the chart gives them. */

const daemonSetObject = z.object({
  metadata,
  spec: z.object({ updateStrategy: z.object({ type: z.string() }) }),
  status: z.object({
    observedGeneration: z.int().optional(),
    desiredNumberScheduled: z.int(),
    updatedNumberScheduled: z.int().default(0),
  }),
});

/** The DaemonSet of one group of nodes. */
export type BrickGroup = z.infer<typeof daemonSetObject> & { readonly pods: readonly Pod[] };

function selectorOf(release: string, component: string) {
  const labels = Object.entries({ name: "endisk", instance: release, component });
  return { labelSelector: labels.map((pair) => `app.kubernetes.io/${pair.join("=")}`).join() };
}

/** The pods that are neither over nor being deleted. */
export async function livePods(release: string, component: "brick" | "guard"): Promise<Pod[]> {
  const pods = await listObjects(podObject, "/api/v1/{}/pods", selectorOf(release, component));
  return pods.filter((pod) => !pod.metadata.deletionTimestamp && !hasEnded(pod));
}

export async function brickGroups(release: string): Promise<BrickGroup[]> {
  const path = "/apis/apps/v1/{}/daemonsets";
  const sets = await listObjects(daemonSetObject, path, selectorOf(release, "brick"));
  const pods = (await livePods(release, "brick")).filter(({ spec }) => spec.nodeName !== "");
  return sets.map((set) => ({
    ...set,
    pods: pods.filter((pod) => pod.metadata.ownerReferences[0]?.uid === set.metadata.uid),
  }));
}

/** Whether Helm has made all groups, and each of their nodes has its pod. */
export function areComplete(groups: readonly BrickGroup[]): boolean {
  const isComplete = ({ metadata, status, pods }: BrickGroup) =>
    Number(metadata.annotations["endisk.io/groups"]) <= groups.length &&
    status.observedGeneration === metadata.generation &&
    pods.length >= status.desiredNumberScheduled;
  return groups.length > 0 && groups.every(isComplete);
}

/** The pods that were made from an older template of their DaemonSet. */
export function outdatedPods({ metadata, status, pods }: BrickGroup): Pod[] {
  if (status.updatedNumberScheduled >= status.desiredNumberScheduled) return [];
  const generation = metadata.annotations["deprecated.daemonset.template.generation"];
  return pods.filter((pod) => pod.metadata.labels["pod-template-generation"] !== generation);
}
