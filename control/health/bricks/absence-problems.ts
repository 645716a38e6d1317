import {
  type BrickRecord,
  brickOf,
  type ClusterState,
  isReachable,
  replicasOf,
  type ShardRecord,
} from "../../../brick/cluster/cluster-state.ts";
import { hasBadLinks } from "../../../brick/cluster/placement/bypass.ts";
import { mayHoldChunks } from "../../../brick/cluster/placement/placement.ts";
import { durationText } from "../../../brick/metrics/duration-text.ts";
import { isAwaited } from "../../state/bricks/brick-commands.ts";
import { failedDiskText } from "../../state/bricks/event-rules-bricks.ts";
import { bricksText, counted, isAre } from "../../state/counted-text.ts";
import { isIrreplaceable } from "../../state/shards/fallbacks.ts";
import { holdsReplica, liveMembers } from "../../state/shards/shard-commands.ts";
import { type Concerns, ofAllVolumes, ofBricks } from "../concerns.ts";
import {
  causesOf,
  type Finding,
  type HealthInput,
  latencyOf,
  linkOf,
  notedAt,
  processorOf,
  wallOf,
} from "../health-input.ts";
import { downBricks, olderReplicas } from "../safety.ts";
import { lacksSpace } from "../space-problems.ts";
import { repairLimit } from "../volumes/copy-limit.ts";
import { copyingText, copyObstacle, rebuildOutlook } from "./rebuild-outlook.ts";
import { starvationAdvice } from "./starvation-problems.ts";

/** Bricks that went down within this time of each other are reported as one problem. */
const togetherMs = 60_000;
const waysToStart = "the machine's service or pod, or `endisk brick --data DIR`";

/** Problems of bricks that are down, lost, draining or joining. */
export function absenceProblems(facts: HealthInput): Finding[] {
  const bricks = Object.values(facts.state.bricks);
  const down = bricks.filter(({ status }) => status === "down");
  const groups = [...Map.groupBy(down, (it) => reasonOf(facts.state, it)).values()].flatMap(
    downTogether,
  );
  return [
    ...groups.map((group) => downProblem(facts, group)),
    ...bricks.flatMap(
      (brick) => leavingProblem(facts, brick) ?? arrivalProblem(facts, brick) ?? [],
    ),
  ];
}

/** Bricks share a problem only if the same can be said of them. A brick's number shares none. */
function reasonOf(state: ClusterState, brick: BrickRecord): string | number {
  const { number, impairment, hasFailedDisk, isUnmounted, rebuildSinceMs, isStopping } = brick;
  const isSick = impairment === "hung" || hasBadLinks(brick);
  if (isSick || hasFailedDisk || isUnmounted || rebuildSinceMs !== undefined) return number;
  return `${isStopping ? "stopped" : "silent"} ${isIrreplaceable(state, number)}`;
}

/** Groups of bricks that went down at about the same time, the newest first. */
function downTogether(bricks: readonly BrickRecord[]): BrickRecord[][] {
  const groups: BrickRecord[][] = [];
  for (const brick of bricks.toSorted((a, b) => b.downSinceMs - a.downSinceMs)) {
    const last = groups.at(-1);
    if (last !== undefined && last.at(-1)!.downSinceMs - brick.downSinceMs <= togetherMs) {
      last.push(brick);
    } else groups.push([brick]);
  }
  return groups;
}

function downProblem(facts: HealthInput, down: readonly BrickRecord[]): Finding {
  const { state } = facts;
  const [first] = down as [BrickRecord];
  const numbers = down.map(({ number }) => number).sort((a, b) => a - b);
  const sinceMs = Math.min(...down.map(({ downSinceMs }) => downSinceMs));
  const [stay, them, were] =
    down.length === 1 ? ["it stays", "it", "was"] : ["they stay", "them", "were"];
  const isPlanned = down.every(({ isStopping }) => isStopping);
  const named = bricksText(numbers);
  const starved = down.filter(({ health }) => health.isStarved).map(({ number }) => number);
  const check = first.hasFailedDisk ? "check `dmesg`, and if the disk works, " : "";
  const mount = first.isUnmounted ? "mount its disk, or put its folder back, and " : "";
  const start = `${check}${mount}start ${them} again, by ${waysToStart}`;
  const revive =
    starved.length === 0 || isPlanned
      ? start
      : `${bricksText(starved)} got too little processor time and may still run: ${starvationAdvice}; otherwise ${start}`;
  const waits = numbers.every((number) => isAwaited(state, number))
    ? `END waits for ${them}, however long ${stay} down`
    : rebuildOutlook(facts, down);
  const absent = isPlanned ? `${named} ${were} stopped` : `${named} ${isAre(numbers.length)} down`;
  const hindrance = first.moving ? copyObstacle(facts) : null;
  return {
    code: "brick_down",
    concerns: ofAbsent(state, down),
    subject: named,
    what: first.hasFailedDisk || first.isUnmounted ? failedDiskText(first) : absent,
    sinceMs: wallOf(facts, sinceMs),
    doing: [...serviceTexts(state, numbers), waits].join("; "),
    advice: `${revive}${hindrance ? `, or ${hindrance.advice}` : ""}; ${giveUpText(facts, numbers)}`,
    isCause: causesOf(numbers),
    because: numbers.map(latencyOf),
  };
}

/** The bricks, and every volume until the copies on them are rebuilt. */
function ofAbsent(state: ClusterState, bricks: readonly BrickRecord[]): Concerns {
  const down = downBricks(state);
  const isMissed = bricks.some(
    (brick) => down.includes(brick.number) || (brick.moving && !mayHoldChunks(brick)),
  );
  return { ...ofBricks(bricks), ...(isMissed && ofAllVolumes(state)) };
}

/** Describes how reads and writes are affected while these bricks are down. */
function serviceTexts(state: ClusterState, numbers: readonly number[]): string[] {
  const served = state.shards.filter((shard) => liveMembers(state, shard).length > 0);
  const led = served.filter(({ primary }) => numbers.includes(primary)).length;
  const texts = led === 0 ? [] : [`others take over ${counted(led, "map shard")}`];
  if (served.length < state.shards.length) return texts;
  if (Object.values(state.volumes).some((volume) => lacksSpace(state, volume))) return texts;
  const up = Object.values(state.bricks).filter((brick) => isReachable(brick) && !brick.spare);
  const copies = Math.max(0, ...Object.values(state.volumes).map((volume) => volume.copies));
  const isEnough = up.length >= copies;
  return [
    ...texts,
    isEnough
      ? "new writes get all their copies on other bricks"
      : "new writes get fewer copies than wanted until then",
  ];
}

function giveUpText({ state, wallMs }: HealthInput, numbers: readonly number[]): string {
  const unserved = state.shards.filter((shard) => liveMembers(state, shard).length === 0);
  if (unserved.length > 0) {
    const needed = "without it, some data cannot be reached";
    const [number] = numbers as [number];
    const behind = unserved.filter((shard) => olderReplicas(state, shard).length > 0);
    if (behind.length > 0) return missedWritesText(state, behind, numbers, wallMs);
    const isOnlyOne = numbers.length === 1 && downBricks(state).length === 1;
    if (!isOnlyOne || !unserved.every((shard) => mayGoOnWithout(state, shard, number)))
      return `${needed}; for a brick that cannot come back, see docs/guides/disaster-recovery.md`;
    return `${needed}; only if it cannot come back, \`endisk brick remove ${number} --lost --accept-loss\` tries the map replicas that are left, and gives up whatever only this brick has`;
  }
  if (numbers.length > 1) return "if one cannot come back: `endisk brick remove NUMBER --lost`";
  return `if it cannot come back: \`endisk brick remove ${numbers[0]} --lost\``;
}

/** A current fallback ends the wait within a second, unless it lacks the very last write. */
function missedWritesText(
  state: ClusterState,
  shards: readonly ShardRecord[],
  down: readonly number[],
  wallMs: number,
): string {
  const bricks = [...new Set(shards.flatMap((shard) => olderReplicas(state, shard)))];
  const fallbacks = shards.map(({ fallback }) => fallback!);
  const has = bricks.length === 1 ? "has" : "have";
  const missed = fallbacks.some(({ isOutdated }) => isOutdated) ? has : "may have";
  const time = durationText(wallMs - Math.min(...fallbacks.map(({ sinceMs }) => sinceMs)));
  const [it, number] = down.length === 1 ? ["it", down[0]] : ["they", "NUMBER"];
  return `${bricksText(bricks)} ${missed} missed writes in the last ${time}; only if ${it} cannot come back, \`endisk brick remove ${number} --lost --accept-loss\` goes on without those writes`;
}

/**
 * Whether an unserved shard waits for this brick, although running bricks had its oldest view's
 * records and each view's log. Their logs are damaged, and the state does not tell how much
 * they still have.
 */
function mayGoOnWithout(state: ClusterState, shard: ShardRecord, number: number): boolean {
  if (!holdsReplica(shard, number)) return false;
  const views = [...shard.chain, shard];
  const isRunning = (brick: number) => isReachable(brickOf(state, brick));
  return [views[0]!.members, ...views.map(replicasOf)].every((bricks) => bricks.some(isRunning));
}

/** Reports a draining or lost brick, until it is removed and its copies are rebuilt. */
function leavingProblem(facts: HealthInput, brick: BrickRecord): Finding | null {
  const { number, status, moving } = brick;
  if (status === "draining") {
    return isReachable(brick) ? draining(facts, brick) : drainingDown(facts, brick);
  }
  if (status !== "failed" && !(status === "removed" && moving)) return null;
  const subject = `brick ${number}`;
  const isRemoved = status === "removed";
  const limit = copyObstacle(facts);
  const remove = `\`endisk brick remove ${number}\``;
  const patience = isRemoved ? "wait" : `wait; when it is done, ${remove}`;
  return {
    code: isRemoved ? "brick_removed" : "brick_failed",
    concerns: ofAbsent(facts.state, [brick]),
    subject,
    what: isRemoved
      ? `brick ${number} was removed, and not all of its copies are rebuilt yet`
      : `brick ${number} counts as lost for good`,
    sinceMs: notedAt(facts, isRemoved ? "brick_removed" : "brick_failed", subject),
    doing: copyingText(facts, brick, limit),
    advice: moving
      ? (limit?.advice ?? patience)
      : `${remove}, and add a new brick if you need its space`,
    isCause: causesOf([number]),
  };
}

function draining(facts: HealthInput, brick: BrickRecord): Finding {
  const { number, moving } = brick;
  const subject = `brick ${number}`;
  const common = {
    code: "brick_draining",
    concerns: { bricks: [number] },
    subject,
    sinceMs: notedAt(facts, "brick_draining", subject),
    isCause: causesOf([number]),
  } as const;
  const limit = repairLimit(facts.state);
  if (moving && limit !== null) {
    return {
      ...common,
      what: `brick ${number} cannot be drained: ${limit.what}`,
      doing: "writes still get all their copies, on this brick if nowhere else",
      advice: limit.advice,
    };
  }
  const hindrance = copyObstacle(facts);
  return {
    ...common,
    what: moving ? `brick ${number} is being drained` : `brick ${number} is drained`,
    doing: copyingText(facts, brick, hindrance),
    advice: moving
      ? `${hindrance?.advice ?? "wait"}, or \`endisk brick drain ${number} --cancel\``
      : `\`endisk brick remove ${number}\``,
  };
}

function drainingDown(facts: HealthInput, brick: BrickRecord): Finding {
  const { number, moving, downSinceMs } = brick;
  const limit = copyObstacle(facts);
  return {
    code: "brick_down",
    concerns: ofAbsent(facts.state, [brick]),
    subject: `brick ${number}`,
    what: `brick ${number} ${brick.isStopping ? "was stopped" : "is down"} while it is being drained`,
    sinceMs: wallOf(facts, downSinceMs),
    doing: copyingText(facts, brick, limit),
    advice: moving
      ? (limit?.advice ?? `wait, or start brick ${number} again, by ${waysToStart}`)
      : `\`endisk brick remove ${number}\``,
    isCause: causesOf([number]),
    because: [latencyOf(number)],
  };
}

/** Reports a brick that is still joining, or that is marked up but did not answer. */
function arrivalProblem(facts: HealthInput, brick: BrickRecord): Finding | null {
  const { number, status, peerAddress } = brick;
  const subject = `brick ${number}`;
  if (status === "joining") {
    return {
      code: "brick_joining",
      concerns: { bricks: [number] },
      subject,
      what: `brick ${number} has joined, but has not contacted the cluster yet`,
      sinceMs: notedAt(facts, "brick_joined", subject),
      doing: "no data is placed there until it does",
      advice: `check that it runs, and that the other bricks can reach it at ${peerAddress}`,
    };
  }
  if (status !== "up" || facts.stats.has(number)) return null;
  return {
    code: "brick_silent",
    concerns: { bricks: [number] },
    subject,
    what: `brick ${number} does not answer`,
    sinceMs: 0,
    doing: "if the leader does not hear from it either, it is declared down and others take over",
    advice: "wait a few seconds; if it persists, check the network between the bricks",
    isCause: causesOf([number]),
    because: [latencyOf(number), processorOf(number), linkOf(number)],
  };
}
