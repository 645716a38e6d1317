import {
  brickOf,
  type ClusterState,
  isLed,
  isReachable,
  keptVolumes,
  type ShardRecord,
  widenedVolumes,
} from "../../../brick/cluster/cluster-state.ts";
import { isGone, volumesIn } from "../../../brick/cluster/losses.ts";
import { durationText } from "../../../brick/metrics/duration-text.ts";
import { progressText } from "../../../brick/metrics/progress.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { areCopiesMissing } from "../../node/brick-stats.ts";
import { waitsForOtherDomain } from "../../planning/view-roles.ts";
import { bricksText, counted, isAre, listText } from "../../state/counted-text.ts";
import { isShardStranded } from "../../state/shards/loss-commands.ts";
import {
  chainBricks,
  isDamaged,
  liveMembers,
  replicasNow,
} from "../../state/shards/shard-commands.ts";
import { type Concerns, ofAllVolumes, ofVolumes } from "../concerns.ts";
import {
  causesOf,
  diskOf,
  type Finding,
  type HealthInput,
  notedAt,
  wallOf,
} from "../health-input.ts";
import { copyProgress, raiseHindrance, rebuildHindrance } from "../jobs.ts";
import { downBricks } from "../safety.ts";
import { copyLimit, tooWideVolumes } from "./copy-limit.ts";

/** Garbage collection is reported as stuck when one epoch takes longer than this. */
export const gcStuckAfterMs = 15 * 60_000;

const volumesNamedMax = 8;

/** Reports problems of the address map's shards, and of the replication of volume data. */
export function mapProblems(facts: HealthInput): Finding[] {
  return [
    ...damaged(facts),
    ...unavailable(facts),
    ...unled(facts),
    ...short(facts),
    ...tooFewBricks(facts),
    ...missingCopies(facts),
    ...blockedCopies(facts),
    ...stuckGarbage(facts),
  ];
}

function unavailable(facts: HealthInput): Finding[] {
  const { state } = facts;
  const shards = state.shards.filter((shard) => liveMembers(state, shard).length === 0);
  if (shards.length === 0) return [];
  const needed = awayOf(state, shards.flatMap(chainBricks)).filter(
    (brick) => !isGone(state, brick),
  );
  const hopeless = [...state.shards.keys()].filter((at) =>
    isShardStranded(state, state.shards[at]!),
  );
  const doomed = volumesIn(state, hopeless);
  const names = doomed.map(({ name }) => name);
  let advice = "wait briefly; if it persists, read the logs of the bricks";
  if (needed.length > 0) advice = `start ${bricksText(needed)} again`;
  else if (doomed.length > 0) {
    advice = `if it persists, what the remaining bricks hold is not enough: restore ${listText(names, volumesNamedMax)} from backups as new volumes, or save what is left with \`endisk rescue\`, and destroy the old ones to free their space; see docs/guides/disaster-recovery.md`;
  }
  const outlook =
    doomed.length > 0
      ? "every replica that is left is damaged or incomplete"
      : "no data is lost, and service resumes when a complete replica is back";
  return [
    onMap(
      {
        code: "shards_unavailable",
        concerns: usersOf(state, shards),
        what: `${of(shards.length, facts)} unavailable, so some reads and writes wait: no complete replica is running`,
        doing: `hosts get BUSY and retry; ${outlook}`,
        advice,
        // If the shard is beyond repair, do not list damaged disks as causes: merging into their
        // problem would replace the advice to restore with a promise of automatic repair.
        because: [
          ...doomed.map(({ uuid }) => `loss in ${uuid}`),
          ...(doomed.length > 0 && needed.length === 0 ? [] : causesIn(state, shards)),
        ],
      },
      oldest(facts, shards),
    ),
  ];
}

/** Shards that have a complete replica but no primary at the moment. */
function unled(facts: HealthInput): Finding[] {
  const { state } = facts;
  const shards = state.shards.filter(
    (shard) => !isLed(state, shard) && liveMembers(state, shard).length > 0,
  );
  if (shards.length === 0) return [];
  return [
    onMap({
      code: "shards_unled",
      concerns: usersOf(state, shards),
      what: `${of(shards.length, facts)} without a primary`,
      doing: "another replica takes over within seconds; commands wait for it",
      advice: "wait; if it persists, check that most bricks run and reach each other",
      because: causesOf(shards.map(({ primary }) => primary)),
    }),
  ];
}

function short(facts: HealthInput): Finding[] {
  const { state, transferAfterMs } = facts;
  const wantedOf = replicasNow(state);
  const numbers = [...state.shards.keys()].filter((number) => {
    const live = liveMembers(state, state.shards[number]!).length;
    return live > 0 && live < wantedOf(number);
  });
  if (numbers.length === 0) return [];
  const shards = numbers.map((number) => state.shards[number]!);
  const wanted = Math.max(...numbers.map(wantedOf));
  const growing = shards.filter(({ candidates }) => candidates.length > 0);
  const under = growing.filter(({ transfer }) => transfer).length;
  const since = earliest(shards);
  const waitMs = transferAfterMs - (state.clusterTimeMs - since);
  let doing = "it waits for a brick that can hold another replica";
  if (under > 0)
    doing = `${counted(under, "map shard")} ${isAre(under)} being copied to another brick`;
  else if (growing.some((shard) => waitsForOtherDomain(state, shard, liveMembers(state, shard))))
    doing = "another replica records new writes; older map records wait for the missing one";
  else if (growing.length > 0) {
    const when = since > 0 && waitMs > 0 ? `in ${durationText(waitMs)}` : "now";
    doing = `another replica records new writes; older map records are copied to it ${when}, unless the missing one returns`;
  }
  const isAnyDown = downBricks(state).length > 0;
  const action = isAnyDown ? "start the bricks that are down" : "keep all bricks running";
  const problem = {
    code: "shards_degraded",
    concerns: usersOf(state, shards),
    what: `${of(shards.length, facts)} short of replicas: fewer than ${wanted} complete ones are running`,
    doing,
    advice: `${action}; another failure could make these shards unavailable`,
    because: [...causesIn(state, shards), "bypassed brick"],
  } as const;
  return [onMap(problem, oldest(facts, shards))];
}

function damaged(facts: HealthInput): Finding[] {
  const { state } = facts;
  const shards = state.shards.filter(({ damaged: some = [] }) => some.length > 0);
  if (shards.length === 0) return [];
  const bricks = Object.values(state.bricks)
    .map(({ number }) => number)
    .filter((number) => shards.some((shard) => isDamaged(shard, number)));
  const problem = {
    code: "replicas_damaged",
    concerns: { ...usersOf(state, shards), bricks },
    what: `${counted(shards.length, "map shard")} with a damaged replica, on ${bricksText(bricks)}`,
    doing: shards.every((shard) => liveMembers(state, shard).length > 0)
      ? "intact replicas lead, and the damaged ones are restored from them"
      : "shards without an intact replica wait for all bricks that hold one of their replicas",
    advice: "keep the other bricks running until this is done",
    isCause: ["damaged replicas"],
    because: bricks.map(diskOf),
  } as const;
  return [onMap(problem, notedAt(facts, "replica_damaged", `brick ${bricks[0]}`))];
}

/** Reports too few bricks for a volume's copies, unless a drain or rebuild reports it already. */
function tooFewBricks({ state }: HealthInput): Finding[] {
  const limit = copyLimit(state);
  if (limit === null || Object.values(state.bricks).some(({ moving }) => moving)) return [];
  return [
    {
      code: "too_few_bricks",
      concerns: ofVolumes(tooWideVolumes(state)),
      subject: "cluster",
      what: limit.what,
      sinceMs: 0,
      doing:
        "each write gets as many copies as there are bricks; the others follow when bricks join",
      advice: limit.advice,
      isCause: ["too few bricks"],
    },
  ];
}

/**
 * Writes get too few copies while too few bricks are up. When those return, repair may not have
 * scanned these writes yet, and nothing else would keep status from saying that all is well.
 */
function uncountedCopies({ state, stats }: HealthInput): Finding[] {
  const isSettled = Object.values(state.bricks).every(
    ({ status, moving }) => !moving && (status === "up" || status === "removed"),
  );
  if (!areCopiesMissing(stats) || !isSettled) return [];
  return [
    {
      code: "copies_missing",
      concerns: ofAllVolumes(state),
      subject: "cluster",
      sinceMs: 0,
      because: ["too few bricks", "copies together", "space", "full brick"],
      what: "some recent writes have too few copies",
      doing: "END is finding them, and then makes the copies",
      advice: "wait",
    },
  ];
}

/** Reports under-replicated data, except what a brick's drain or rebuild reports already. */
function missingCopies(facts: HealthInput): Finding[] {
  const { state, stats } = facts;
  const progress = copyProgress(facts, 0);
  const leftBytes = progress.totalBytes - progress.doneBytes;
  let stuck = 0;
  for (const report of stats.values()) stuck += report.repairStuck;
  const bricks = Object.values(state.bricks);
  if (leftBytes === 0 && stuck === 0) return uncountedCopies(facts);
  if (leftBytes === 0 && bricks.some(({ moving }) => moving)) return [];
  const down = bricks.filter(({ status }) => status === "down");
  const common = {
    code: "copies_missing",
    concerns: ofAllVolumes(state),
    subject: "cluster",
    sinceMs: 0,
    because: [
      ...causesOf(down.map(({ number }) => number)),
      "too few bricks",
      "copies together",
      "space",
      "full brick",
    ],
  } as const;
  if (leftBytes > 0) {
    // An operator has raised a volume's copy count, which is shown as a job, not as a problem.
    if (widenedVolumes(state).length > 0 && !areCopiesMissing(stats)) return [];
    return [
      {
        ...common,
        what: `${sizeText(leftBytes)} of copies are missing`,
        doing: `they are being made: ${progressText(progress)}`,
        advice: "wait",
      },
    ];
  }
  const limit = rebuildHindrance(facts) ?? {
    what: `${counted(stuck, "extent")} of volumes short of copies, which no running brick can provide or store now`,
    advice: "start the bricks that are down, or add a brick",
  };
  return [{ ...common, ...limit, doing: "END tries again every half minute" }];
}

function blockedCopies(facts: HealthInput): Finding[] {
  const limit = raiseHindrance(facts);
  if (limit === null) return [];
  const doing = "the data keep the copies that they have, and END goes on once there is space";
  const concerns = ofVolumes(widenedVolumes(facts.state));
  return [{ code: "copies_blocked", concerns, subject: "cluster", sinceMs: 0, doing, ...limit }];
}

function stuckGarbage(facts: HealthInput): Finding[] {
  const { state, stats } = facts;
  const { marked, begunMs } = state.gc;
  const tookMs = state.clusterTimeMs - begunMs;
  if (marked >= state.gcEpoch || tookMs < gcStuckAfterMs) return [];
  const unserved = state.shards.filter((shard) => liveMembers(state, shard).length === 0);
  const away = unserved.length;
  const silent = Object.values(state.bricks).filter(
    (brick) => isReachable(brick) && !stats.has(brick.number),
  );
  let why = "a map shard has not finished marking";
  if (away > 0) why = `${counted(away, "map shard")} ${isAre(away)} unavailable`;
  else if (silent.length > 0) {
    why = `${bricksText(silent.map(({ number }) => number))} cannot be reached`;
  }
  return [
    {
      code: "garbage_stuck",
      concerns: {},
      subject: "cluster",
      what: `garbage collection is stuck after epoch ${marked}: ${why}`,
      sinceMs: facts.wallMs - tookMs,
      doing: "deleted data keeps its space until collection resumes, which is automatic",
      advice: "fix the other problems shown here first: collection needs every brick and map shard",
      because: [...causesIn(state, unserved), ...causesOf(silent.map(({ number }) => number))],
    },
  ];
}

/** The possible causes of these shards' missing replicas: bricks that are down, or damage. */
function causesIn(state: ClusterState, shards: readonly ShardRecord[]): string[] {
  const disks = new Set(shards.flatMap(({ damaged: some }) => some.map(diskOf)));
  const replicas = disks.size === 0 ? [] : ["damaged replicas"];
  return [...causesOf(awayOf(state, shards.flatMap(chainBricks))), ...disks, ...replicas];
}

/** Returns the unreachable bricks among `bricks`, sorted and without duplicates. */
function awayOf(state: ClusterState, bricks: readonly number[]): number[] {
  const away = new Set(bricks.filter((number) => !isReachable(brickOf(state, number))));
  return [...away].sort((a, b) => a - b);
}

/** The volumes that have a part of their address map in these shards. */
function usersOf(state: ClusterState, shards: readonly ShardRecord[]): Concerns {
  const some = new Set(shards);
  return ofVolumes(
    keptVolumes(state).filter((volume) => volume.shards.some((at) => some.has(state.shards[at]!))),
  );
}

function onMap(problem: Omit<Finding, "subject" | "sinceMs">, sinceMs = 0): Finding {
  return { ...problem, subject: "address map", sinceMs };
}

function of(count: number, { state }: HealthInput): string {
  return `${count} of ${counted(state.shards.length, "map shard")} ${isAre(count)}`;
}

/** The earliest cluster time at which one of these shards became under-replicated, or 0. */
function earliest(shards: readonly ShardRecord[]): number {
  const times = shards.map(({ shortSinceMs }) => shortSinceMs).filter((at) => at > 0);
  return times.length === 0 ? 0 : Math.min(...times);
}

function oldest(facts: HealthInput, shards: readonly ShardRecord[]): number {
  const since = earliest(shards);
  return since === 0 ? 0 : wallOf(facts, since);
}
