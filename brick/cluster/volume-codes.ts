import type { BrickNumber } from "../sizes.ts";
import type { ColdForm } from "./branches.ts";
import { brickOf, type ClusterState, keptVolumes, type VolumeRecord } from "./cluster-state.ts";
import { isOfClass, type Wanted } from "./placement/device-classes.ts";
import { domainsOf, isLasting } from "./placement/failure-domain.ts";
import {
  fragmentPlacement,
  isOpenForUpkeep,
  lastingPlacement,
  stays,
} from "./placement/placement.ts";
import { freeBytesOf, isAnyBrickTight, mayTake } from "./space/brick-space.ts";

/**
 * An erasure code k+m cuts each cold chunk into k data and m parity fragments, of which any k give
 * it back. New data and the address map stay in copies and must survive as much, so m is always
 * one less than the number of copies. Plain copies are the case k = 1.
 *
 * No brick has two fragments of a chunk, and no failure domain has more than m.
 */

export interface Code {
  readonly copies: number;
  /** The k of the code. Absent, or 1, for plain copies. */
  readonly dataFragments?: number | undefined;
}

/** Wider codes do not fit the eight holders of an extent. */
export const codeNames = ["2+1", "2+2", "4+1", "4+2", "4+3"] as const;

/** A key decides only the order of the bricks, not how many qualify. */
const anyKey = Buffer.alloc(32);

/** Such as "4+2". */
export function codeName({ copies, dataFragments }: Code): string {
  return `${dataFragments ?? 1}+${copies - 1}`;
}

/** The `codeName`, if it is one that a volume can have. Undefined for plain copies. */
export function offeredCodeOf(code: Code): (typeof codeNames)[number] | undefined {
  return codeNames.find((name) => name === codeName(code));
}

/** The reverse of `codeName`. */
export function codeOf(name: (typeof codeNames)[number]): { copies: number; dataFragments: 2 | 4 } {
  return { copies: Number(name[2]) + 1, dataFragments: Number(name[0]) as 2 | 4 };
}

/** k + m: the number of bricks that each cold chunk needs. */
export function widthOf({ copies, dataFragments }: Code): number {
  return (dataFragments ?? 1) + copies - 1;
}

/** The bytes on bricks for each cold byte: (k + m) / k, or the number of copies. */
export function costOf(code: Code): number {
  return widthOf(code) / (code.dataFragments ?? 1);
}

/** Whether cold data get another form than the copies that they were written as. */
export function changesForm(form: ColdForm | null): boolean {
  return (form?.dataFragments ?? form?.compress) !== undefined;
}

/** Whether some data may be coded or compressed, also by a setting that is turned off now. */
export function mayBeConverted(form: ColdForm): boolean {
  return changesForm(form) || form.coldAtMs !== undefined;
}

/** How many fragments of one chunk a failure domain may have. */
function domainFragmentsMax({ copies }: Code): number {
  return Math.max(1, copies - 1);
}

/** Whether `brick` may have a fragment of a chunk whose other fragments are on `others`. */
export function mayTakeFragment(
  state: ClusterState,
  code: Code,
  others: readonly BrickNumber[],
  brick: BrickNumber,
): boolean {
  if (others.includes(brick)) return false;
  const { of } = domainsOf(state);
  const beside = others.filter((other) => stays(state, other) && of(other) === of(brick));
  return beside.length < domainFragmentsMax(code);
}

/**
 * The brick for each of a chunk's k+m fragments, or 0 where none can take it. Those of the present
 * `holders` that stay keep their fragments. Any other fragment i goes to the i-th brick for the
 * key, so that equal chunks share their fragments, or else to the next brick that `canTake` it.
 * A machine without a fragment is preferred, and then a brick with more than its last tenth free.
 * In a large cluster, all lie in the window of the bricks `near` (placement.ts).
 */
export function fragmentBricks(
  state: ClusterState,
  code: Code & Wanted,
  key: Buffer,
  holders: readonly BrickNumber[] = [],
  canTake = (brick: BrickNumber) => isOpenForUpkeep(brickOf(state, brick)!),
  near = holders,
): BrickNumber[] {
  const wanted = { copies: widthOf(code), deviceClass: code.deviceClass };
  const order = fragmentPlacement(state, wanted).orderNear(key, near);
  const isTight = (brick: BrickNumber) => !mayTake(brickOf(state, brick), "background");
  const tight = isAnyBrickTight(state) ? order.filter(isTight) : [];
  return bricksInOrder(state, code, order, holders, canTake, tight);
}

/** The bricks on which rebalancing wants the fragments of a chunk that has these `holders`. */
export function lastingFragmentBricks(
  state: ClusterState,
  code: Code,
  key: Buffer,
  holders: readonly BrickNumber[],
): BrickNumber[] {
  const order = lastingPlacement(state, widthOf(code)).orderNear(key, holders);
  return bricksInOrder(state, code, order, [], () => true, []);
}

function bricksInOrder(
  state: ClusterState,
  code: Code,
  order: readonly BrickNumber[],
  holders: readonly BrickNumber[],
  canTake: (brick: BrickNumber) => boolean,
  tight: readonly BrickNumber[],
): BrickNumber[] {
  const chosen = Array.from({ length: widthOf(code) }, (_, at) =>
    stays(state, holders[at] ?? 0) ? holders[at]! : 0,
  );
  const fits = (brick: BrickNumber) =>
    !holders.includes(brick) && canTake(brick) && mayTakeFragment(state, code, chosen, brick);
  const [, machineOf] = domainsOf(state).levels;
  const fitsBeside = (others: readonly BrickNumber[]) => (brick: BrickNumber) =>
    fits(brick) && !others.some((other) => machineOf(other) === machineOf(brick));
  const kept = [...chosen];
  const isRoomy = (brick: BrickNumber) => !tight.includes(brick);
  for (const [at, brick] of order.slice(0, chosen.length).entries())
    chosen[at] ||= isRoomy(brick) && fitsBeside(kept)(brick) ? brick : 0;
  const tightLast = [...order.filter(isRoomy), ...tight];
  for (const at of chosen.keys())
    chosen[at] ||= tightLast.find(fitsBeside(chosen)) ?? tightLast.find(fits) ?? 0;
  return chosen;
}

/** Coding leaves hosts this share of a brick. It frees nothing if others keep the same chunks. */
const codingFreeShareMin = 1 / 32;

/** Whether the brick counts towards the k+m that coding needs. */
export function isOpenForCoding(state: ClusterState, number: BrickNumber): boolean {
  const brick = brickOf(state, number)!;
  return isOpenForUpkeep(brick) && freeBytesOf(brick) >= codingFreeShareMin * brick.capacityBytes;
}

/**
 * Whether enough bricks, in enough failure domains, can take cold data in this code now. Fragments
 * stay where they are made. So unless space is tight, coding waits for a brick of their device
 * class that is down or bypassed, rather than use the other class.
 */
export function canCodeNow(
  state: ClusterState,
  code: Code & Wanted,
  canTake = (_brick: BrickNumber) => true,
): boolean {
  const isOpen = (brick: BrickNumber) => isOpenForCoding(state, brick) && canTake(brick);
  const now = fragmentBricks(state, code, anyKey, [], isOpen);
  if (now.includes(0)) return false;
  const strayCountOf = (bricks: BrickNumber[]) =>
    bricks.filter((brick) => !isOfClass(brickOf(state, brick), code.deviceClass)).length;
  if (strayCountOf(now) === 0 || isAnyBrickTight(state)) return true;
  return strayCountOf(now) <= strayCountOf(fragmentBricks(state, code, anyKey, [], () => true));
}

/** Returns why the cluster's bricks and failure domains cannot carry the code, or null. */
export function codeObstacle(state: ClusterState, code: Code): string | null {
  if ((code.dataFragments ?? 1) === 1) return null;
  const bricks = Object.values(state.bricks).filter(isLasting);
  const width = widthOf(code);
  const needs = `code ${codeName(code)} needs ${width} bricks`;
  if (bricks.length < width) return `${needs}, not ${bricks.length}`;
  const { of, count } = domainsOf(state);
  const domains = [...Map.groupBy(bricks, ({ number }) => of(number)).values()];
  const most = domainFragmentsMax(code);
  const offered = domains.reduce((sum, { length }) => sum + Math.min(length, most), 0);
  if (offered >= width) return null;
  return `${needs} with at most ${code.copies - 1} in any failure domain, and the ${count} failure domains offer ${offered}`;
}

/** The code and compression that a restored or mirrored volume takes over from its original. */
export function inheritedForm(
  state: ClusterState,
  original: Code & { dataFragments?: 2 | 4 | undefined; compress?: true | undefined },
): ColdForm {
  const { dataFragments, compress } = original;
  const isCarried = dataFragments && codeObstacle(state, original) === null;
  return { ...(isCarried && { dataFragments }), ...(compress && { compress }) };
}

/** The volumes, deleted ones too, whose codes the cluster cannot carry. */
export function uncarriedVolumes(state: ClusterState): VolumeRecord[] {
  const byCode = Map.groupBy(keptVolumes(state), codeName);
  return [...byCode.values()].filter(([first]) => codeObstacle(state, first!) !== null).flat();
}
