import { assert } from "../assert.ts";

/**
 * A branch is one line of a volume's history. The address map stores its current data, its snapshot
 * data and its data in transit between shards under three related branch numbers.
 */

/** Added to a branch number for the old versions of grains, which snapshots still need. */
const pastBit = 2 ** 46;
/**
 * Added to a branch number for grains in transit. An atomic write that spans two shards commits
 * wholly in the first, which keeps the second shard's grains here until it has handed them off.
 */
const handoffBit = 2 ** 47;

/** The branch number under which the map stores old versions of grains, for snapshots. */
export function pastBranch(branch: number): number {
  assert(branch < pastBit);
  return branch + pastBit;
}

/** The branch number under which the map stores grains awaiting handoff to another shard. */
export function handoffBranch(branch: number): number {
  assert(branch < pastBit);
  return branch + handoffBit;
}

export function isPastBranch(branch: number): boolean {
  return branch >= pastBit && branch < handoffBit;
}

/** Strips the flag for snapshot data or handoff data from a branch number, if it has one. */
export function ownBranch(branch: number): number {
  if (branch >= handoffBit) return branch - handoffBit;
  return branch >= pastBit ? branch - pastBit : branch;
}
