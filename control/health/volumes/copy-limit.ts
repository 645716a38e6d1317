import {
  type ClusterState,
  keptVolumes,
  type VolumeRecord,
  volumeByUuid,
  widenedVolumes,
} from "../../../brick/cluster/cluster-state.ts";
import { isShardLost, shardLosses } from "../../../brick/cluster/losses.ts";
import { isExpected, isLasting } from "../../../brick/cluster/placement/placement.ts";
import { hostsSpaceText } from "../../../brick/cluster/space/background.ts";
import { mayTake } from "../../../brick/cluster/space/brick-space.ts";
import {
  codeObstacle,
  offeredCodeOf,
  uncarriedVolumes,
} from "../../../brick/cluster/volume-codes.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { bricksText, counted } from "../../state/counted-text.ts";

/** Why some data cannot get all its copies, and what would help. */
export interface CopyLimit {
  readonly what: string;
  readonly advice: string;
}

/** Why the copies of a draining or lost brick cannot all be rebuilt, or null if they can. */
export function repairLimit(state: ClusterState): CopyLimit | null {
  const isLost =
    shardLosses(state).some(({ chunks }) => chunks > 0) ||
    state.shards.some((shard) => isShardLost(state, shard));
  if (!isLost) return copyLimit(state);
  return { what: "some data has no copy left", advice: "deal with the lost data first" };
}

/**
 * Reports volumes that want more copies or fragments than bricks can hold; null if there are none.
 */
export function copyLimit(state: ClusterState): CopyLimit | null {
  const bricks = Object.values(state.bricks).filter(isLasting).filter(isExpected);
  const wide = keptVolumes(state).filter(({ copies }) => copies > bricks.length);
  const used = wide.filter(({ uuid }) => volumeByUuid(state, uuid) !== undefined);
  const told = used.length > 0 ? used : wide;
  const [first] = told;
  if (first === undefined) return fragmentLimit(state);
  const copies = Math.max(...told.map((volume) => volume.copies));
  const only = `but only ${bricksText(bricks.map(({ number }) => number))} can hold them`;
  const add = `add ${counted(copies - bricks.length, "brick")}`;
  if (used.length > 0) {
    const volumes =
      used.length === 1
        ? `volume ${first.name} keeps ${copies} copies`
        : `${used.length} volumes keep up to ${copies} copies`;
    return { what: `${volumes}, ${only}`, advice: add };
  }
  const why = state.destroyed?.[first.uuid] ? "of its snapshots" : "while it can be restored";
  const what = `${deletedText(told)} ${copies} copies ${why}, ${only}`;
  return { what, advice: `${add}, or destroy it now: ${riddanceText(state, first.uuid)}` };
}

/** The volumes that `copyLimit` is about. */
export function tooWideVolumes(state: ClusterState): VolumeRecord[] {
  const { length } = Object.values(state.bricks).filter(isLasting).filter(isExpected);
  return keptVolumes(state)
    .filter(({ copies }) => copies > length)
    .concat(uncarriedVolumes(state));
}

const spaceAdvice = "add a brick, or free some space";

/** Why missing copies of `blockedBytes` are not made. Null unless that is for lack of space. */
export function rebuildLimit(state: ClusterState, blockedBytes: number): CopyLimit | null {
  if (blockedBytes === 0 || !isTight(state)) return null;
  return {
    what: `${sizeText(blockedBytes)} of copies do not fit, as ${hostsSpaceText}`,
    advice: spaceAdvice,
  };
}

/** The same for copying that still runs, and is expected to lack `shortBytes`. */
export function comingLimit(shortBytes: number): CopyLimit | null {
  if (shortBytes <= 0) return null;
  return {
    what: `about ${sizeText(shortBytes)} of copies will not fit, as ${hostsSpaceText}`,
    advice: spaceAdvice,
  };
}

function isTight({ bricks }: ClusterState): boolean {
  return Object.values(bricks).some(
    (brick) => isLasting(brick) && (brick.full || !mayTake(brick, "background")),
  );
}

/** Why further copies of `blockedBytes` are not made. Null unless that is for lack of space. */
export function raiseLimit(state: ClusterState, blockedBytes: number): CopyLimit | null {
  const volume = widenedVolumes(state).at(-1);
  if (volume === undefined || blockedBytes === 0 || !isTight(state)) return null;
  const { name, copiesMade, dataFragments } = volume;
  const code = offeredCodeOf({ copies: copiesMade!, dataFragments });
  const back = code
    ? `--code ${code}`
    : `${dataFragments ? "--code off " : ""}--copies ${copiesMade}`;
  return {
    what: `${sizeText(blockedBytes)} of further copies do not fit, as ${hostsSpaceText}`,
    advice: `add a brick, free some space, or go back with \`endisk volume set ${name} ${back}\``,
  };
}

function fragmentLimit(state: ClusterState): CopyLimit | null {
  const [volume] = uncarriedVolumes(state);
  if (volume === undefined) return null;
  const isDeleted = volumeByUuid(state, volume.uuid) === undefined;
  const other = isDeleted
    ? `destroy it now: ${riddanceText(state, volume.uuid)}`
    : "choose a narrower code from `endisk volume codes`";
  return {
    what: `fragments of ${isDeleted ? "deleted " : ""}volume ${volume.name} have nowhere to go, as ${codeObstacle(state, volume)}`,
    advice: `add a brick, or ${other}`,
  };
}

/** Lists deleted volumes as such, because operators easily forget that they still hold data. */
function deletedText([first, ...others]: readonly VolumeRecord[]): string {
  const more = others.length === 0 ? "" : ` (and ${others.length} more)`;
  return `deleted volume ${first!.name}${more} keeps`;
}

/** How to get rid of a volume's data. It gives the uuid, because the name may have been reused. */
export function riddanceText(state: ClusterState, uuid: string): string {
  if (state.destroyed?.[uuid]) return `delete all of \`endisk snapshot list --volume ${uuid}\``;
  return `\`endisk volume ${state.deleted[uuid] ? `destroy ${uuid}` : `delete ${uuid} --now`}\``;
}
