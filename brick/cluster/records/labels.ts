import { printable } from "../../printable.ts";

/**
 * What users and programs note on a volume or snapshot: pairs of a key and a value, sorted by key.
 * An object would not do, because the stored format translates the names of all fields.
 */
export type Labels = readonly (readonly [key: string, value: string])[];

/** The field `labels` of a record, which is absent if there are none. A later pair wins. */
export function labelled(pairs: Labels = []): { labels?: Labels } {
  const labels = [...new Map(pairs)].sort(([a], [b]) => (a < b ? -1 : 1));
  return labels.length === 0 ? {} : { labels };
}

export function areSameLabels(a: Labels | undefined, b: Labels | undefined): boolean {
  return JSON.stringify(labelled(a)) === JSON.stringify(labelled(b));
}

/** Splits "KEY=VALUE" at the first equals sign. There is no value in "KEY". */
export function splitLabel(text: string): [key: string, value?: string] {
  const at = text.indexOf("=");
  return at < 0 ? [text] : [text.slice(0, at), text.slice(at + 1)];
}

/** Whether the record has the label "KEY=VALUE", or "KEY" with any value. No filter admits all. */
export function hasLabel({ labels = [] }: { labels?: Labels }, filter?: string): boolean {
  if (filter === undefined) return true;
  const [key, value] = splitLabel(filter);
  return labels.some((label) => label[0] === key && label[1] === (value ?? label[1]));
}

/** The Kubernetes claim that the CSI driver made a volume for, as "namespace/claim". */
export function claimOf({ labels }: { labels?: Labels }): string | undefined {
  const values = new Map(labels);
  const [namespace, claim] = [values.get("kubernetes/namespace"), values.get("kubernetes/claim")];
  if (claim === undefined) return undefined;
  return printable(namespace === undefined ? claim : `${namespace}/${claim}`);
}
