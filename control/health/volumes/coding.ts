import { branchesReadBy } from "../../../brick/cluster/branches.ts";
import type { ClusterState, VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import { isLasting } from "../../../brick/cluster/placement/placement.ts";
import { hostsSpaceText } from "../../../brick/cluster/space/background.ts";
import { isAnyBrickTight } from "../../../brick/cluster/space/brick-space.ts";
import {
  canCodeNow,
  changesForm,
  codeObstacle,
  isOpenForCoding,
  mayBeConverted,
} from "../../../brick/cluster/volume-codes.ts";
import { progressOf } from "../../../brick/metrics/progress.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { sumOfCounts } from "../../../brick/upkeep/rewrite/code-counts.ts";
import type { Job, Volume } from "../../api/resources/cluster-resources.ts";
import { progressView } from "../../api/resources/fields.ts";
import { codeCounts } from "../../node/brick-stats.ts";
import { bricksText, isAre, protectionName } from "../../state/counted-text.ts";
import { ofVolumes } from "../concerns.ts";
import { causesOf, type Finding, type HealthInput, repairWaitText } from "../health-input.ts";

/** How far erasure coding and compression have come, from the counts of the shards' primaries. */

type Facts = Pick<HealthInput, "state" | "stats">;

/** The sums of all bricks' counts, which every volume of one status needs. */
const totals = new WeakMap<Facts, ReturnType<typeof codeCounts>>();

/** The volume's progress, or undefined if all its data are, and stay, in plain copies. */
export function codingOf(facts: Facts, volume: VolumeRecord): Volume["coding"] {
  const { state, stats } = facts;
  if (!mayBeConverted(volume)) return undefined;
  if (!totals.has(facts)) totals.set(facts, codeCounts(state, stats));
  const { branches, isComplete, bytesPerSecond, allDueBytes } = totals.get(facts)!;
  const read = [...branchesReadBy(state, volume)];
  const counts = sumOfCounts(read.flatMap((branch) => branches.get(branch) ?? []));
  const { dataBytes, waitingBytes, dueBytes } = counts;
  if (!changesForm(volume) && isComplete && waitingBytes === 0) return undefined;
  const rate = dueBytes && (bytesPerSecond * dueBytes) / allDueBytes;
  const doneBytes = Math.max(0, dataBytes - waitingBytes);
  const progress = isComplete ? progressOf(doneBytes, dueBytes, rate) : progressOf(0, 0, 0);
  const waitsFor =
    dueBytes === 0 ? "" : (shortage(state, volume) ?? (rate > 0 ? "" : standstill(facts, volume)));
  return { counted: isComplete, ...counts, ...progressView(progress, waitsFor) };
}

/** Why nothing is converted, although enough bricks could take the data. Empty if unknown. */
function standstill({ state, stats }: Facts, volume: VolumeRecord): string {
  const repair = repairWaitText(stats);
  if (repair !== "") return repair;
  const mayGrow = volume.dataFragments !== 4 || volume.copiesMade !== undefined;
  if (!mayGrow || !isAnyBrickTight(state)) return "";
  return `${hostsSpaceText}, so no data go to a form that takes more space: free some, add a brick, or set the former code again`;
}

function closedBricks(state: ClusterState) {
  return Object.values(state.bricks).filter(
    (brick) => isLasting(brick) && !isOpenForCoding(state, brick.number),
  );
}

/** Why too few bricks can take the volume's cold data now, and what helps. Null if enough can. */
function shortage(state: ClusterState, volume: VolumeRecord): string | null {
  if (canCodeNow(state, volume)) return null;
  const closed = closedBricks(state);
  const obstacle = codeObstacle(state, volume);
  if (obstacle !== null) return `${obstacle}: add a brick, or choose another code`;
  if (closed.length === 0) return null;
  const away = closed.filter(({ status }) => status === "down");
  const sick = closed.filter(({ isBypassed }) => isBypassed);
  const named = (bricks: typeof closed) =>
    `${bricksText(bricks.map(({ number }) => number))} ${isAre(bricks.length)}`;
  const tooFew = "and too few others can take the data";
  if (away.length > 0) return `${named(away)} down, ${tooFew}: start what is down`;
  if (sick.length > 0) return `${named(sick)} bypassed, ${tooFew}: check the disk, or add a brick`;
  return `${named(closed)} ${closed.every(({ full }) => full) ? "" : "nearly "}full, and the new form needs space before it frees any: free some, or add a brick`;
}

/** The volumes with cold data that do not have their form yet. */
function dueVolumes(facts: Facts) {
  return Object.values(facts.state.volumes).flatMap((volume) => {
    const coding = codingOf(facts, volume);
    return coding?.dueBytes ? { volume, coding } : [];
  });
}

export function codeJobs(facts: Facts): Job[] {
  return dueVolumes(facts).map(({ volume, coding }) => {
    const { doneBytes, totalBytes, bytesPerSecond, leftSeconds, waitsFor } = coding;
    const what = `converting volume ${volume.name} to ${protectionName(volume)}`;
    const progress = { doneBytes, totalBytes, bytesPerSecond, leftSeconds, waitsFor };
    return { kind: "code", state: "running", what, volume: volume.name, ...progress };
  });
}

export function codeProblems(facts: Facts): Finding[] {
  const closed = causesOf(closedBricks(facts.state).map(({ number }) => number));
  return dueVolumes(facts).flatMap(({ volume, coding }): Finding[] => {
    const advice = shortage(facts.state, volume);
    if (advice === null) return [];
    return [
      {
        code: "code_blocked",
        concerns: ofVolumes([volume]),
        subject: `volume ${volume.name}`,
        what: `${sizeText(coding.dueBytes)} of volume ${volume.name} cannot be converted to ${protectionName(volume)}`,
        sinceMs: 0,
        doing: "these data stay as they are, and END goes on once enough bricks can take them",
        advice,
        because: [...closed, "too few bricks"],
      },
    ];
  });
}
