import { printable } from "../../printable.ts";
import { requestKeys } from "./request-labels.ts";

/**
 * What users and programs note on a volume or snapshot. Users choose the keys, so a look-up must
 * not find an inherited property such as "constructor".
 */
export type Labels = { readonly [key: string]: string };
type Labelled = { readonly labels?: Labels | undefined };

/** The field `labels` of a record, with its keys sorted. It is absent if there are none. */
export function labelled(labels: Labels = {}): { labels?: Labels } {
  const pairs = Object.entries(labels).sort(([a], [b]) => (a < b ? -1 : 1));
  return pairs.length === 0 ? {} : { labels: Object.fromEntries(pairs) };
}

/** The labels that a copy of a volume takes over, as when it is restored from a backup. */
export function inheritedLabels(labels: Labels = {}): Labels {
  return Object.fromEntries(Object.entries(labels).filter(([key]) => !requestKeys.includes(key)));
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
export function hasLabel({ labels = {} }: Labelled, filter?: string): boolean {
  if (filter === undefined) return true;
  const [key, value] = splitLabel(filter);
  return Object.hasOwn(labels, key) && (value === undefined || labels[key] === value);
}

/** The Kubernetes claim that the CSI driver made a volume for, as "namespace/claim". */
export function claimOf({ labels = {} }: Labelled): string | undefined {
  const { "kubernetes/namespace": namespace, "kubernetes/claim": claim } = labels;
  if (claim === undefined) return undefined;
  return printable(namespace === undefined ? claim : `${namespace}/${claim}`);
}

/** Whether the CSI driver has made this very volume, or has given it to a pod. No copy says so. */
export function wasUsedByClaim(volume: Labelled): boolean {
  return hasLabel(volume, "csi/request") || hasLabel(volume, "csi/published");
}
