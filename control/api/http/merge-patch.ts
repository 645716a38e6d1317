/** Computes the JSON merge patch (RFC 7396) from one value to another. */

type Json = { readonly [key: string]: unknown };

/** Returns the patch, or undefined if the values are equal. Inputs must not contain null. */
export function mergePatchOf(before: unknown, after: unknown): unknown {
  if (!isObject(before) || !isObject(after)) {
    return JSON.stringify(before) === JSON.stringify(after) ? undefined : after;
  }
  const patch: Record<string, unknown> = {};
  for (const key of new Set([...Object.keys(before), ...Object.keys(after)])) {
    // Treat an undefined field as absent, as JSON does.
    const [old, now] = [before, after].map((of) => (Object.hasOwn(of, key) ? of[key] : undefined));
    const change = old !== undefined && now === undefined ? null : mergePatchOf(old, now);
    if (change !== undefined) patch[key] = change;
  }
  return Object.keys(patch).length === 0 ? undefined : patch;
}

function isObject(value: unknown): value is Json {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
