import { networkOf, plainAddress, siteOf } from "./ip-address.ts";

/**
 * A full table that refuses newcomers belongs to the caller that filled it first. So every table
 * that callers share admits the newcomer, and evicts the oldest entry of the caller with the most.
 * A flood then evicts only itself.
 */

/**
 * The entry to evict from `entries`, which are in order of age; undefined if there is none.
 * `groupsOf` names the groups that an entry belongs to, the widest first. The busiest group is
 * chosen at each level, so that a caller gains nothing by spreading over a group.
 */
export function oldestOfBusiest<Entry>(
  entries: Iterable<Entry>,
  groupsOf: (entry: Entry) => readonly string[],
  weightOf: (entry: Entry) => number = () => 1,
): Entry | undefined {
  let left = [...entries].map((entry) => ({ entry, groups: groupsOf(entry) }));
  for (let level = 0; left[0]?.groups[level] !== undefined; level += 1) {
    const weights = new Map<string | undefined, number>();
    for (const { entry, groups } of left) {
      weights.set(groups[level], (weights.get(groups[level]) ?? 0) + weightOf(entry));
    }
    const [busiest] = [...weights].reduce((most, next) => (next[1] > most[1] ? next : most));
    left = left.filter(({ groups }) => groups[level] === busiest);
  }
  return left[0]?.entry;
}

/** The groups of a caller that is known only by its IP address. */
export function addressGroups({ address }: { readonly address: string }): string[] {
  const plain = plainAddress(address);
  return [siteOf(plain), networkOf(plain), plain];
}
