import { z } from "zod";
import { claimOf, type Labels, wasUsedByClaim } from "../../../brick/cluster/records/labels.ts";
import type { Volume } from "../../../control/api/resources/cluster-resources.ts";
import { objectName } from "../../endisk/command-line/volume-settings.ts";
import { callServer, texts } from "../../kubernetes/api-server-io.ts";
import { claimKeys } from "../claims/claim-labels.ts";
import { CsiError } from "../csi-error.ts";
import { type Cluster, unwrapFound } from "./cluster.ts";
import { labelKeys } from "./names.ts";

/**
 * An application must not start on an empty disk while its data wait in a repository. So such a
 * claim stays pending, with the reason in its events, until it is restored or asks to be empty.
 */

const emptyKey = "endisk.io/start-empty";
const claimObject = z.object({ metadata: z.object({ annotations: texts }) });

/** Throws unless the claim that these labels name may get an empty volume. */
export async function requireNewClaim({ api }: Cluster, labels: Labels): Promise<void> {
  const namespace = objectName.safeParse(labels[claimKeys.namespace]).data;
  const name = objectName.safeParse(labels[claimKeys.claim]).data;
  if (namespace === undefined || name === undefined) return;
  const claim = `${namespace}/${name}`;
  const reply = await api("GET /v1/backups/unrestored", { claim });
  let why: string;
  if (!reply.ok && reply.fault.code === "conflict") {
    why = `${reply.fault.message}; wait, or see \`endisk status\``;
  } else {
    // A cluster of 1.0.0-rc.1 lacks the route.
    const takenAt = unwrapFound(reply)?.takenAt;
    if (!takenAt) return;
    why = `another cluster has backed up claim ${claim} at ${takenAt}; restore it with \`endisk claim restore ${namespace} ${name} | kubectl create -f -\``;
  }
  const path = `/api/v1/namespaces/${namespace}/persistentvolumeclaims/${name}`;
  let advice = `\`kubectl annotate --namespace=${namespace} pvc ${name} ${emptyKey}=true\``;
  try {
    const object = await callServer(claimObject, "get", path);
    if (object?.metadata.annotations[emptyKey] === "true") return;
  } catch (error) {
    advice += `, which the driver cannot read now: ${(error as Error).message}`;
  }
  throw new CsiError("FAILED_PRECONDITION", `${why}; for an empty volume, run ${advice}`);
}

/**
 * A restored volume may not be bound yet, so its claim counts as back only once a pod has used it.
 * If the label cannot be set, the pod still starts, and its next publication tries again.
 */
export async function noteUse({ api }: Cluster, volume: Volume): Promise<void> {
  if (claimOf(volume) === undefined || wasUsedByClaim(volume)) return;
  const set = { [labelKeys.published]: "true" };
  await api("POST /v1/volumes/{name}/label", { name: volume.uuid, set });
}
