import { hasEnded, type Pod } from "../../kubernetes/objects-io.ts";

/** Decides which pods of a dead node may start elsewhere once that node is fenced. */

/** These kinds of volume belong to one pod, so its successor shares nothing with it. */
const privateKinds = ["configMap", "downwardAPI", "emptyDir", "image", "projected", "secret"];
/** The pods of these controllers belong to their node. */
const boundOwners = ["DaemonSet", "Node"];

/** The claims of a pod as NAMESPACE/NAME, with null for each other volume that outlives it. */
export function claimsOf({ metadata, spec }: Pod): (string | null)[] {
  return spec.volumes
    .filter((volume) => !privateKinds.some((kind) => kind in volume))
    .map((volume) => {
      const name = volume.ephemeral
        ? `${metadata.name}-${volume.name}`
        : volume.persistentVolumeClaim?.claimName;
      return name === undefined ? null : `${metadata.namespace}/${name}`;
    });
}

/**
 * The pods that a controller will replace, and that have no volumes but the claims in `fenceable`.
 * A fence hits all users of a claim on the node, so those move together or not at all.
 */
export function movablePods(all: readonly Pod[], fenceable: readonly string[]): Pod[] {
  const pods = all.filter((pod) => !hasEnded(pod) && claimsOf(pod).length > 0);
  const canMove = (pod: Pod) =>
    pod.metadata.ownerReferences.some((by) => by.controller && !boundOwners.includes(by.kind)) &&
    claimsOf(pod).every((claim) => claim !== null && fenceable.includes(claim));
  const kept = pods.filter((pod) => !canMove(pod)).flatMap(claimsOf);
  const free = fenceable.filter((claim) => !kept.includes(claim));
  return free.length < fenceable.length ? movablePods(pods, free) : pods.filter(canMove);
}
