import { copiesMadeOf } from "../../../brick/cluster/branches.ts";
import {
  isReachable,
  keptVolumes,
  type VolumeRecord,
} from "../../../brick/cluster/cluster-state.ts";
import { isLasting, numbersOf } from "../../../brick/cluster/placement/failure-domain.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { bricksText, counted, isAre, listText } from "../../state/counted-text.ts";
import { liveMembers, replicasNow } from "../../state/shards/shard-commands.ts";
import {
  dataBricks,
  downBricks,
  type Facts,
  isCounted,
  lacksCopiesOutside,
  mayLackChunks,
  volumesNeeding,
} from "../safety.ts";
import { volumesLosingSpace } from "../space-problems.ts";
import { repairLimit } from "../volumes/copy-limit.ts";

/**
 * A rolling restart is safe only if each stop waits until the cluster has recovered from the one
 * before. A brick counts as up as soon as it returns. But it may still lack the map records and
 * chunks that hosts wrote while it was down.
 *
 * A volume with one copy pauses at every stop. Its owner has accepted that, so it is no obstacle.
 */

const namesMax = 8;

/** Why some volume would not be served if these bricks stopped now. Empty if all would be. */
export function stopObstacles(facts: Facts, bricks: readonly BrickNumber[]): string[] {
  return [...redundancyObstacles(facts, bricks), ...fullBrickObstacles(facts, bricks)];
}

function redundancyObstacles(facts: Facts, bricks: readonly BrickNumber[]): string[] {
  const gone = goneWith(facts, bricks);
  return [
    ...quorumObstacles(facts, gone),
    ...mapObstacles(facts, gone),
    ...dataObstacles(facts, gone),
    ...writeObstacles(facts, gone),
  ];
}

/**
 * The obstacles for an operator who accepts a pause. That covers what the cluster's layout makes
 * unavoidable, but not what would pass by waiting, such as a brick that has not caught up.
 */
export function avoidableObstacles(facts: Facts, bricks: readonly BrickNumber[]): string[] {
  return isRecovered(facts) ? [] : redundancyObstacles(facts, bricks);
}

/** The names of the volumes with one copy, which may pause while these bricks are stopped. */
export function pausingVolumes({ state }: Facts, bricks: readonly BrickNumber[]): string[] {
  if (!dataBricks(state).some(({ number }) => bricks.includes(number))) return [];
  return Object.values(state.volumes)
    .filter(hasOneCopy)
    .map(({ name }) => name);
}

/** A raise counts only once it is complete, because it may wait for space without end. */
function hasOneCopy(volume: VolumeRecord): boolean {
  return copiesMadeOf(volume) === 1;
}

function redundantNames(volumes: readonly VolumeRecord[]): string[] {
  return volumes.filter((volume) => !hasOneCopy(volume)).map(({ name }) => name);
}

/** Whether nothing is left to recover: the cluster survives as much as its layout allows. */
export function isRecovered(facts: Facts): boolean {
  const { state, stats } = facts;
  const made = keptVolumes(state).map(copiesMadeOf);
  const wantedOf = replicasNow(state, Math.max(2, ...made));
  const bricks = Object.values(state.bricks);
  // Repair never ends for data that are lost, or that want more copies than there are bricks.
  const isEverywhere = (holders: readonly BrickNumber[]) =>
    bricks.filter(isLasting).every(({ number }) => holders.includes(number));
  const isLimited = repairLimit(state) !== null;
  return (
    bricks.every((brick) => !brick.voter || isReachable(brick)) &&
    [...downBricks(state), ...silentBricks(facts)].length === 0 &&
    state.shards.every((shard, at) => liveMembers(state, shard).length >= wantedOf(at)) &&
    isCounted(facts) &&
    !bricks.some((brick) => isReachable(brick) && mayLackChunks(facts, brick)) &&
    [...stats.values()].every(
      ({ repairShort, thinHolders, chunksInDoubt, keysLacking }) =>
        (repairShort === 0 || (isLimited && thinHolders.every(isEverywhere))) &&
        !chunksInDoubt &&
        keysLacking.length === 0,
    )
  );
}

/** The bricks that count as up but did not answer, are stopping, or cannot write. */
function silentBricks({ state, stats }: Facts): BrickNumber[] {
  return Object.values(state.bricks)
    .filter((brick) => isReachable(brick))
    .filter((it) => !stats.has(it.number) || it.isStopping || it.impairment === "hung")
    .map(({ number }) => number);
}

function goneWith(facts: Facts, bricks: readonly BrickNumber[]): BrickNumber[] {
  return [...new Set([...bricks, ...silentBricks(facts)])];
}

function quorumObstacles({ state }: Facts, gone: readonly BrickNumber[]): string[] {
  const voters = Object.values(state.bricks).filter(({ voter }) => voter);
  const left = voters.filter((brick) => isReachable(brick) && !gone.includes(brick.number));
  if (2 * left.length > voters.length) return [];
  return [`${left.length} of ${counted(voters.length, "voter")} would be left, which is no quorum`];
}

function mapObstacles({ state }: Facts, gone: readonly BrickNumber[]): string[] {
  const unserved = state.shards.filter((shard) =>
    liveMembers(state, shard).every((member) => gone.includes(member)),
  );
  if (unserved.length === 0) return [];
  return [`${counted(unserved.length, "map shard")} would have no complete replica`];
}

function dataObstacles(facts: Facts, gone: readonly BrickNumber[]): string[] {
  const { state, stats } = facts;
  const holders = dataBricks(state);
  if (!holders.some(({ number }) => gone.includes(number))) return [];
  const lacking = holders.filter((brick) => !isReachable(brick) || mayLackChunks(facts, brick));
  const weak = holders
    .filter((brick) => gone.includes(brick.number) || lacking.includes(brick))
    .map(({ number }) => number);
  const names = redundantNames(volumesNeeding(facts, weak));
  if (names.length > 0) {
    return [`some data of ${listText(names, namesMax)} may be only on ${bricksText(weak)}`];
  }
  if (lacksCopiesOutside(facts, weak))
    return [`some data has no copy outside ${bricksText(weak)} yet`];
  if (!isCounted(facts)) return ["END is still checking that all data has its copies"];
  const left = [...stats].filter(([number]) => !gone.includes(number));
  const doubting = left.filter(([, report]) => report.chunksInDoubt).map(([number]) => number);
  if (doubting.length > 0) return [`damaged data on ${bricksText(doubting)} is not healed yet`];
  const keyless = left.filter(([, report]) => report.keysLacking.length > 0).map(([at]) => at);
  if (keyless.length === 0) return [];
  return [`${bricksText(keyless)} ${isAre(keyless.length)} without the key of an encrypted volume`];
}

function writeObstacles({ state }: Facts, gone: readonly BrickNumber[]): string[] {
  const left = Object.values(state.bricks).filter(
    (brick) => isReachable(brick) && !brick.spare && !gone.includes(brick.number),
  );
  const names = Object.values(state.volumes)
    .filter(({ degradedWrites, copies }) => !degradedWrites && copies > left.length)
    .map(({ name }) => name);
  if (names.length === 0) return [];
  return [`writes to ${listText(names, namesMax)} need all their copies, and would wait`];
}

/** Volumes that lack space already are no obstacle, or a full cluster could never be restarted. */
function fullBrickObstacles(facts: Facts, bricks: readonly BrickNumber[]): string[] {
  const { state } = facts;
  const gone = goneWith(facts, bricks);
  const stopped = gone.map((number) => ({ ...state.bricks[number]!, reachable: false }));
  const names = redundantNames(volumesLosingSpace(state, stopped));
  const left = dataBricks(state).filter(({ number }) => !gone.includes(number));
  const full = numbersOf(left.filter((brick) => brick.full));
  if (names.length === 0 || full.length === 0) return [];
  const why = `${bricksText(full)} ${isAre(full.length)} full (add a brick, or delete data)`;
  return [`writes to ${listText(names, namesMax)} would wait for space, because ${why}`];
}
