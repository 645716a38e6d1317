import { networkOf, plainAddress, siteOf } from "./ip-address.ts";

/**
 * A full table that refuses newcomers belongs to the caller that filled it first. So every table
 * that callers share admits the newcomer, and evicts the oldest entry of the caller with the most.
 * A flood then evicts only itself.
 */

/** An entry of such a table. A flood evicts for each connection, so its groups are kept ready. */
export interface Grouped {
  /** The groups that the entry belongs to, the widest first. */
  readonly groups: readonly string[];
}

/**
 * The entry to evict from `entries`, which are in order of age; undefined if there is none. The
 * busiest group is chosen at each level, so that a caller gains nothing by spreading over a group.
 */
export function oldestOfBusiest<Entry extends Grouped>(
  entries: Iterable<Entry>,
  weightOf: (entry: Entry) => number = () => 1,
): Entry | undefined {
  let left = [...entries];
  for (let level = 0; left[0]?.groups[level] !== undefined; level += 1) {
    const weights = new Map<string | undefined, number>();
    for (const entry of left) {
      const group = entry.groups[level];
      weights.set(group, (weights.get(group) ?? 0) + weightOf(entry));
    }
    const [busiest] = [...weights].reduce((most, next) => (next[1] > most[1] ? next : most));
    if (weights.size > 1) left = left.filter(({ groups }) => groups[level] === busiest);
  }
  return left[0];
}

/** Evicts from `records`, which are in order of age, until at most `countMax` are left. */
export function withoutBusiest<Item>(
  records: readonly Item[],
  countMax: number,
  groupsOf: (record: Item) => readonly string[],
): readonly Item[] {
  if (records.length <= countMax) return records;
  const entries = new Set(records.map((record) => ({ record, groups: groupsOf(record) })));
  while (entries.size > countMax) entries.delete(oldestOfBusiest(entries)!);
  return [...entries].map(({ record }) => record);
}

/** The groups of a caller that is known only by its IP address. */
export function addressGroups(address: string): string[] {
  const plain = plainAddress(address);
  return [siteOf(plain), networkOf(plain), plain];
}
