import { type BrickRecord, keptVolumes } from "../../../brick/cluster/cluster-state.ts";
import { domainsOf, isLasting } from "../../../brick/cluster/placement/failure-domain.ts";
import { writableBytesOn } from "../../../brick/cluster/placement/fill-weights.ts";
import { stays } from "../../../brick/cluster/placement/placement.ts";
import { freeBytesOf, hostsShare } from "../../../brick/cluster/space/brick-space.ts";
import { mappedBytes } from "../../node/brick-stats.ts";
import { usualCopies } from "../../state/bricks/free-space.ts";
import type { Facts } from "../safety.ts";
import { nameOf } from "./domain-problems.ts";

/**
 * When a machine fails, its copies free nothing on the others. The rebuild and every overwrite put
 * new copies there, until those machines hold all data. So hosts can only go on writing if all data
 * fit there, and status has to warn long before the cluster itself is full.
 */

interface LossShortage {
  /** The largest failure domain: a rack, a machine, or a brick if there is only one machine. */
  readonly name: string;
  /** What the other bricks lack for all copies, besides the space that a rebuild leaves hosts. */
  readonly lackingBytes: number;
}

/** Null if the data fit without the largest failure domain, or if there is only one brick. */
export function shortageAfterLoss(facts: Facts): LossShortage | null {
  const { state, stats } = facts;
  const all = Object.values(state.bricks);
  const holders = all.filter((brick) => isLasting(brick) && stays(state, brick.number));
  const { of } = domainsOf(state);
  const capacityOf = (some: BrickRecord[]) => some.reduce((sum, it) => sum + it.capacityBytes, 0);
  const [largest, ...others] = [...Map.groupBy(holders, ({ number }) => of(number)).values()].sort(
    (a, b) => capacityOf(b) - capacityOf(a),
  );
  if (largest === undefined || others.length === 0) return null;
  // One spare takes the place of each lost brick.
  const spares = all
    .filter(({ spare, witness, status }) => spare && !witness && status === "up")
    .filter(({ number }) => of(number) !== of(largest[0]!.number))
    .sort((a, b) => b.capacityBytes - a.capacityBytes)
    .slice(0, largest.length);
  const left = [...others.flat(), ...spares];
  const spaceOf = (brick: BrickRecord) =>
    stats.get(brick.number) ?? { ...brick, freeBytes: freeBytesOf(brick) };
  const sizes = left.map((brick) => {
    const { usedBytes, freeBytes, capacityBytes } = spaceOf(brick);
    return [
      brick.number,
      Math.max(0, usedBytes + freeBytes - Math.ceil(hostsShare * capacityBytes)),
    ] as const;
  });
  const copies = Math.min(left.length, usualCopies(Object.values(state.volumes)));
  const spaceBytes = copies * writableBytesOn(state, new Map(sizes), copies);
  const usedBytes = holders.reduce((sum, brick) => sum + spaceOf(brick).usedBytes, 0);
  const neededBytes = usedBytes * copiedShare(facts, holders.length, left.length);
  if (neededBytes <= spaceBytes) return null;
  return { name: nameOf(state, largest, of), lackingBytes: Math.ceil(neededBytes - spaceBytes) };
}

/** The factor by which the data change in size, as a brick takes only one copy of a chunk. */
function copiedShare({ state, stats }: Facts, bricksBefore: number, bricksAfter: number): number {
  const mapped = mappedBytes(stats);
  const bytesOn = (bricks: number) =>
    keptVolumes(state).reduce(
      (sum, { branch, copies }) => sum + (mapped.get(branch) || 1) * Math.min(copies, bricks),
      0,
    );
  return bytesOn(bricksAfter) / Math.max(1, bytesOn(bricksBefore));
}
