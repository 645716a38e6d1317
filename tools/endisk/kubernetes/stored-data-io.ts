import { z } from "zod";
import { callServer, texts } from "../../kubernetes/api-server-io.ts";

/** Secrets and ConfigMaps, which the bricks change only by compare-and-set. */

const kinds = {
  Secret: { plural: "secrets", encoding: "base64" },
  ConfigMap: { plural: "configmaps", encoding: "utf8" },
} as const;

/** An object as it was read. It has no version if it does not exist. */
export interface StoredData {
  readonly kind: keyof typeof kinds;
  readonly name: string;
  readonly version: string | undefined;
  readonly data: Readonly<Record<string, string>>;
}

const dataObject = z.object({ metadata: z.object({ resourceVersion: z.string() }), data: texts });

export async function getData(kind: StoredData["kind"], name: string): Promise<StoredData> {
  const { plural, encoding } = kinds[kind];
  const object = await callServer(dataObject, "get", `/api/v1/{}/${plural}/${name}`);
  const data = Object.entries(object?.data ?? {}).map(([key, encoded]) => [
    key,
    Buffer.from(encoded, encoding).toString(),
  ]);
  return { kind, name, version: object?.metadata.resourceVersion, data: Object.fromEntries(data) };
}

/**
 * Sets these keys, and removes those with null, unless the object has changed since it was read.
 * @returns false if it has.
 */
export async function changeData(
  { kind, name, version }: StoredData,
  changes: Readonly<Record<string, string | null>>,
): Promise<boolean> {
  const { plural, encoding } = kinds[kind];
  const path = `/api/v1/{}/${plural}/${name}`;
  if (version === undefined) {
    // Unlike POST, server-side apply names its object, so a Role can limit it to these objects.
    const empty = { apiVersion: "v1", kind, metadata: { name } };
    const made = await callServer(dataObject, "apply", `${path}?fieldManager=endisk`, empty);
    if (made === null || Object.keys(made.data).length > 0) return false;
    version = made.metadata.resourceVersion;
  }
  const data = Object.entries(changes).map(([key, text]) => [
    key,
    text && Buffer.from(text).toString(encoding),
  ]);
  const patch = { metadata: { resourceVersion: version }, data: Object.fromEntries(data) };
  return (await callServer(dataObject, "patch", path, patch)) !== null;
}

/** Whether the object now has exactly this content. */
export async function replaceData(stored: StoredData, data: StoredData["data"]): Promise<boolean> {
  const keys = Object.keys({ ...stored.data, ...data });
  const changed = keys.filter((key) => stored.data[key] !== data[key]);
  if (changed.length === 0) return true;
  return changeData(stored, Object.fromEntries(changed.map((key) => [key, data[key] ?? null])));
}
