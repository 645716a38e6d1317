import { assert } from "../assert.ts";

/** The address map keeps a branch's current, past and handoff records under related numbers. */

/** Records of grains as they were before a snapshot. */
const pastBit = 2 ** 46;
/**
 * An atomic write may span two shards. It commits as a whole in the first, which keeps the second
 * shard's grains under a separate branch number until they are handed off.
 */
const handoffBit = 2 ** 47;

/** The number for grains of this branch as they were before a snapshot. */
export function pastBranch(branch: number): number {
  assert(branch < pastBit);
  return branch + pastBit;
}

/** The number for grains of this branch that are to be handed off. */
export function handoffBranch(branch: number): number {
  assert(branch < pastBit);
  return branch + handoffBit;
}

export function isPastBranch(branch: number): boolean {
  return branch >= pastBit && branch < handoffBit;
}

/** The volume's own branch number, given that or its past or handoff number. */
export function ownBranch(branch: number): number {
  if (branch >= handoffBit) return branch - handoffBit;
  return branch >= pastBit ? branch - pastBit : branch;
}
