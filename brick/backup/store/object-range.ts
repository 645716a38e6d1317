import type { ObjectRange } from "./backup-store.ts";

/** Clips a range to the object's size, giving offsets for `buffer.subarray(from, to)`. */
export function rangeWithin(
  sizeBytes: number,
  range: ObjectRange | undefined,
): { readonly from: number; readonly to: number } {
  if (range === undefined) return { from: 0, to: sizeBytes };
  if ("lastBytes" in range)
    return { from: Math.max(0, sizeBytes - range.lastBytes), to: sizeBytes };
  const from = Math.min(sizeBytes, range.fromBytes);
  return { from, to: Math.min(sizeBytes, from + range.lengthBytes) };
}
