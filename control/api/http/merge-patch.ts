import { own } from "../../../brick/cluster/records/accounts.ts";

/** Computes the JSON merge patch (RFC 7396) from one value to another. */

type Json = { readonly [key: string]: unknown };

/** Returns the patch, or undefined if the values are equal. Inputs must not contain null. */
export function mergePatchOf(before: unknown, after: unknown): unknown {
  // This runs for every field of every volume, and nearly all of them are unchanged.
  if (before === after) return undefined;
  if (!isObject(before) || !isObject(after)) {
    return JSON.stringify(before) === JSON.stringify(after) ? undefined : after;
  }
  let patch: Record<string, unknown> | undefined;
  for (const key in after) {
    const change = mergePatchOf(own(before, key), after[key]);
    if (change !== undefined) (patch ??= {})[key] = change;
  }
  // An undefined field counts as absent, as in JSON.
  for (const key in before) {
    if (before[key] !== undefined && own(after, key) === undefined) (patch ??= {})[key] = null;
  }
  return patch;
}

function isObject(value: unknown): value is Json {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
