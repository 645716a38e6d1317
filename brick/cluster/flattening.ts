/**
 * Each clone or rollback adds an origin, and a read may have to search them all. So a long list of
 * origins is flattened: the records of several old ones are merged into a new branch, which then
 * takes their place in every list that ends with them. Origins never change, so no write competes
 * with the merge (docs/internals/snapshots.md).
 *
 *     before   [p, o, n, m, l, k, j, i, h, g, f, e, d, c, b, base]
 *     after    [p, o, n, m, merged, base]
 *
 * The oldest origin is never merged. It is often a large image that many clones share, and so the
 * work follows what has changed since.
 */

type Origins = readonly { readonly branch: number; readonly generation: number }[];

/** A list of this many origins is flattened. */
export const flattenFromCount = 16;
/** A flattening takes this many of the oldest origins, and leaves two. */
export const flattenedCount = 12;
/** The generation in which a merged branch is read. Its records were changed in the one before. */
export const mergedGeneration = 2;

/** A merge in progress. A volume and its clones have at most one at a time. */
export interface Flattening {
  /** The new branch, which receives the merged records. */
  readonly branch: number;
  /** The end of the lists that will be shortened. All but the last are merged. */
  readonly origins: Origins;
  /** The shards in which the new branch is not complete yet. */
  readonly shardsLeft: readonly number[];
}

export function mergedPoint({ branch }: Flattening): Origins[number] {
  return { branch, generation: mergedGeneration };
}

/** The flattening among those that descend from the same oldest origin, if there is one. */
export function flatteningOf(
  flattenings: readonly Flattening[] | undefined,
  origins: Origins,
): Flattening | undefined {
  const base = origins.at(-1)?.branch;
  return flattenings?.find((flattening) => flattening.origins.at(-1)!.branch === base);
}

/**
 * The list once the flattening is over, or the same array if it is not affected. The nearest origin
 * always stays, because it tells what the volume was cloned from or rolled back to.
 */
export function flattened(origins: Origins, flattening: Flattening): Origins {
  const keptCount = origins.length - flattening.origins.length;
  const isAffected =
    keptCount > 0 &&
    flattening.origins.every(({ branch, generation }, at) => {
      const own = origins[keptCount + at]!;
      return own.branch === branch && own.generation === generation;
    });
  if (!isAffected) return origins;
  return [...origins.slice(0, keptCount), mergedPoint(flattening), origins.at(-1)!];
}
