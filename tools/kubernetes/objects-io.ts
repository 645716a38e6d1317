import { z } from "zod";
import { callServer, texts } from "./api-server-io.ts";

/** The fields of Kubernetes' objects that END reads, and the calls that several parts make. */

const pageItemsMax = 100;
const eventCharactersMax = 1000;

export const metadata = z.object({
  name: z.string(),
  namespace: z.string().optional(),
  uid: z.string(),
  resourceVersion: z.string(),
  generation: z.int().optional(),
  deletionTimestamp: z.string().optional(),
  labels: texts,
  annotations: texts,
  ownerReferences: z
    .array(z.object({ kind: z.string(), uid: z.string(), controller: z.boolean().optional() }))
    .default([]),
});
type Metadata = z.infer<typeof metadata>;

const conditions = z.array(z.object({ type: z.string(), status: z.string() })).default([]);

export const nodeObject = z.object({
  metadata,
  spec: z.object({ unschedulable: z.boolean().optional() }),
  status: z.object({ conditions }),
});

const podVolume = z.looseObject({
  name: z.string(),
  persistentVolumeClaim: z.object({ claimName: z.string() }).optional(),
});

export const podObject = z.object({
  metadata,
  spec: z.object({
    /** Empty until the pod is scheduled. */
    nodeName: z.string().default(""),
    containers: z.array(z.object({})),
    volumes: z.array(podVolume).default([]),
  }),
  status: z.object({ phase: z.string(), conditions }),
});
export type Pod = z.infer<typeof podObject>;

/** "True", "False" or "Unknown"; undefined for an object that is still new. */
export function readinessOf({ status }: { status: { conditions: z.infer<typeof conditions> } }) {
  return status.conditions.find(({ type }) => type === "Ready")?.status;
}

export function hasEnded({ status }: Pod): boolean {
  return status.phase === "Succeeded" || status.phase === "Failed";
}

export function getNode(name: string) {
  return callServer(nodeObject, "get", `/api/v1/nodes/${name}`);
}

/** Reads a list in pages. `selectors` may have a `labelSelector` and a `fieldSelector`. */
export async function listObjects<Item>(
  item: z.ZodType<Item>,
  path: string,
  selectors: Readonly<Record<string, string>> = {},
): Promise<Item[]> {
  const pageObject = z.object({
    metadata: z.object({ continue: z.string().optional() }),
    items: z.array(item),
  });
  const query = new URLSearchParams(selectors);
  const readPage = (limit: number) =>
    callServer(pageObject, "get", `${path}?limit=${limit}&${query}`);
  for (const items: Item[] = []; ;) {
    // A few huge objects, which any tenant can make, would put a page beyond the limit of a reply.
    const page = await readPage(pageItemsMax).catch(() => readPage(1));
    items.push(...(page?.items ?? []));
    if (!page?.metadata.continue) return items;
    query.set("continue", page.metadata.continue);
  }
}

/** Deletes this very pod, and never a later one of its name. `now` waits for no kubelet. */
export async function deletePod({ metadata }: Pod, when: "now" | "gracefully"): Promise<void> {
  const { namespace, name, uid } = metadata;
  const options = { preconditions: { uid }, ...(when === "now" && { gracePeriodSeconds: 0 }) };
  await callServer(z.unknown(), "delete", `/api/v1/namespaces/${namespace}/pods/${name}`, options);
}

/** Adds a warning to what `kubectl describe` shows for the object. */
export async function postEvent(
  kind: "Node" | "Pod",
  { name, namespace, uid }: Metadata,
  { reason, message }: { reason: string; message: string },
): Promise<void> {
  const now = new Date().toISOString();
  await callServer(z.unknown(), "create", `/api/v1/namespaces/${namespace ?? "default"}/events`, {
    metadata: { generateName: "endisk-" },
    involvedObject: { apiVersion: "v1", kind, name, namespace, uid },
    source: { component: "endisk" },
    type: "Warning",
    reason,
    message: message.slice(0, eventCharactersMax),
    firstTimestamp: now,
    lastTimestamp: now,
  });
}
