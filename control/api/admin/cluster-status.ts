import { deviceClasses } from "../../../brick/cluster/brick-reports.ts";
import {
  type BrickRecord,
  brickOf,
  type ClusterState,
  isReachable,
} from "../../../brick/cluster/cluster-state.ts";
import { isLasting } from "../../../brick/cluster/placement/failure-domain.ts";
import { targetNameOf } from "../../../brick/logical-unit/target-name.ts";
import { ofAllVolumes } from "../../health/concerns.ts";
import type { HealthInput } from "../../health/health-input.ts";
import { jobsOf } from "../../health/jobs.ts";
import { ProblemIndex } from "../../health/problem-index.ts";
import { findingsOf, problemsIn } from "../../health/problems.ts";
import { hasLeft } from "../../health/quorum.ts";
import { isDataSafe } from "../../health/safety.ts";
import { spaceForecast } from "../../health/space-forecast.ts";
import { absenceTimingOf } from "../../membership/absence.ts";
import { type BrickStats, writableBytesBy } from "../../node/brick-stats.ts";
import { failuresMaxOf } from "../../planning/voters.ts";
import { usualCopies } from "../../state/bricks/free-space.ts";
import { commonName } from "../../state/hosts/access.ts";
import { replicasNow } from "../../state/shards/shard-commands.ts";
import {
  type Brick,
  type Job,
  type Overview,
  type Problem,
  portal,
  type Status,
  type Traffic,
} from "../resources/cluster-resources.ts";
import type { ResourceProblem } from "../resources/fields.ts";
import { healthOf } from "./health-view.ts";
import {
  eventsAt,
  inGeneralTerms,
  jobsAt,
  problemsAt,
  stateAt,
  withProblemsOf,
} from "./project-view.ts";
import {
  brickView,
  byName,
  chunksView,
  deletedVolumeViews,
  eventViews,
  hostViews,
  type Reports,
  volumeViews,
} from "./views.ts";

const newestEventsMax = 10;

/** Builds the status report. `noLeader` is an extra problem to list if this brick has no lease. */
export function clusterStatus(reports: Reports, noLeader?: Problem): Status {
  const { node, activity } = reports;
  const state = node.control.state();
  const input = healthInput(reports);
  const findings = findingsOf(input);
  const problems = problemsIn(findings);
  const dataIsSafe = noLeader === undefined && isDataSafe(input, problems);
  if (noLeader !== undefined) problems.unshift(noLeader);
  const jobs = jobsOf(input);
  const index = new ProblemIndex(
    noLeader ? [[unserved(reports, noLeader)], ...findings] : findings,
  );
  const marked = <Shown extends { uuid: string }>(volume: Shown) =>
    withOwn(volume, index.about({ volumes: [volume.uuid] }));
  const bricks = brickViews(reports, jobs).map((brick) =>
    withOwn(brick, index.about({ bricks: [brick.number] })),
  );
  const volumes = volumeViews(reports, Object.values(state.volumes).sort(byName)).map(marked);
  const shards = shardCounts(state);
  const hostCount = hostViews(state, activity).length;
  return {
    clusterId: state.clusterId,
    brick: node.number,
    ...(hasLeft(node) && { removed: true }),
    build: node.build,
    health: healthOf({ problems, dataIsSafe }, { bricks, volumes, shards }),
    space: spaceOf(reports),
    traffic: totalTraffic([...activity.traffic.values()]),
    failuresMax: failuresMaxOf(bricks),
    counts: { volumes: volumes.length, bricks: bricks.length, hosts: hostCount },
    rebalance: state.rebalance,
    balanceVolumes: state.settings?.balanceVolumes ?? true,
    discoveryUser: state.discoveryChap?.user,
    jobs,
    events: newestEvents(reports),
    version: state.version,
    leader: node.control.leader() || undefined,
    level: state.level,
    commonTarget: targetNameOf(commonName(state.clusterId)),
    shards,
    gc: { epoch: state.gcEpoch, marked: state.gc.marked },
    chunks: chunksView((pick) => sumOf(reports, pick)),
    bricks,
    volumes,
    deletedVolumes: deletedVolumeViews(reports).map(marked),
    workers: [...reports.stats].flatMap(([brick, { workers }]) =>
      workers.map((worker) => ({ brick, ...worker })),
    ),
  };
}

/** The bricks that answer a brick without a leader are cut off with it. */
function unserved({ node, stats }: Reports, { what }: Problem) {
  const concerns = {
    bricks: [node.number, ...stats.keys()],
    ...ofAllVolumes(node.control.state()),
  };
  return { code: "no_leader", what, concerns } as const;
}

function withOwn<Resource>(resource: Resource, problems: ResourceProblem[] | undefined): Resource {
  return problems === undefined ? resource : { ...resource, problems };
}

/** Reduces the cluster's status to what `reports.project` may see. Space stays the cluster's. */
export function projectOverview(
  status: Status,
  reports: Reports,
): Overview & Pick<Status, "volumes" | "bricks"> {
  const { clusterId, brick, build, space, failuresMax, rebalance, bricks, health } = status;
  const state = stateAt(reports);
  const own = status.volumes.filter(({ project }) => project === reports.project);
  const known = new Map(
    own.map(({ uuid, problems }) => [uuid, problems && inGeneralTerms(problems)]),
  );
  const volumes = volumeViews(reports, Object.values(state.volumes).sort(byName)).map((volume) =>
    withOwn(volume, known.get(volume.uuid)),
  );
  const problems = withProblemsOf(volumes, problemsAt(reports, health.problems));
  const hosts = hostViews(state, reports.activity).length;
  return {
    ...{ clusterId, brick, build, space, failuresMax, rebalance, volumes },
    ...(status.removed && { removed: true }),
    balanceVolumes: status.balanceVolumes,
    health: healthOf({ problems, dataIsSafe: health.dataIsSafe }, { ...status, volumes }),
    traffic: totalTraffic(volumes.map(({ traffic }) => traffic)),
    counts: { volumes: volumes.length, bricks: bricks.length, hosts },
    jobs: jobsAt(reports, status.jobs),
    events: newestEvents(reports),
    portals: bricks.filter(({ witness }) => !witness).map((brick) => portal.parse(brick)),
    bricks: [],
  };
}

function newestEvents(reports: Reports): Status["events"] {
  const events = eventViews(eventsAt(reports)).filter(({ internal }) => !internal);
  return events.slice(-newestEventsMax).reverse();
}

export function healthInput({ node, stats }: Omit<Reports, "activity">): HealthInput {
  const { control, platform } = node;
  return {
    state: control.state(),
    events: control.events(),
    stats,
    wallMs: platform.clock.wallMs(),
    build: node.build,
    ...absenceTimingOf(control.state(), control.timing),
    transferAfterMs: control.timing.transferAfterMs,
  };
}

/** Lists the bricks for the API. A removed brick is included until its copies are rebuilt. */
export function brickViews({ node, stats }: Omit<Reports, "activity">, jobs: Job[]): Brick[] {
  return Object.values(node.control.state().bricks)
    .filter(({ status, moving }) => status !== "removed" || moving)
    .map((brick) => brickView(node, brick, stats.get(brick.number), jobs));
}

/** Sums a counter over the bricks that answered, excluding spares. */
function sumOf({ node, stats }: Reports, pick: (stats: BrickStats) => number): number {
  return [...stats]
    .filter(([number]) => brickOf(node.control.state(), number)?.spare !== true)
    .reduce((sum, [, report]) => sum + pick(report), 0);
}

/**
 * Totals the space. Capacity = used + free + reserve + the unused space of unreachable bricks. A
 * brick that is leaving counts only with the data that it still has.
 */
function spaceOn(bricks: readonly BrickRecord[], stats: Reports["stats"]) {
  const sums = { capacityBytes: 0, usedBytes: 0, freeBytes: 0, reserveBytes: 0 };
  for (const brick of bricks) {
    if (brick.spare || !(isLasting(brick) || brick.status === "draining")) continue;
    // Unreachable bricks still have their data, so count them with their last reported usage.
    const space = stats.get(brick.number) ?? { ...brick, freeBytes: 0, reserveBytes: 0 };
    sums.usedBytes += space.usedBytes;
    sums.capacityBytes += isLasting(brick) ? space.capacityBytes : space.usedBytes;
    if (!isLasting(brick)) continue;
    sums.freeBytes += space.freeBytes;
    sums.reserveBytes += space.reserveBytes;
  }
  return sums;
}

/** The space of each device class that holds data. */
export function spaceByClass({ state, stats }: Pick<HealthInput, "state" | "stats">) {
  return [...deviceClasses, undefined].flatMap((deviceClass) => {
    const bricks = Object.values(state.bricks).filter((it) => it.deviceClass === deviceClass);
    const { capacityBytes, usedBytes, freeBytes } = spaceOn(bricks, stats);
    return capacityBytes > 0 ? { deviceClass, capacityBytes, usedBytes, freeBytes } : [];
  });
}

function spaceOf(reports: Reports): Status["space"] {
  const { node, stats } = reports;
  const state = node.control.state();
  const total = (pick: (stats: BrickStats) => number) => sumOf(reports, pick);
  const copies = usualCopies(Object.values(state.volumes));
  const classes = spaceByClass({ state, stats });
  return {
    ...spaceOn(Object.values(state.bricks), stats),
    ...(classes.length > 1 && { classes }),
    writableBytes: writableBytesBy(state, stats, copies),
    copies,
    forecast: spaceForecast({ state, stats }),
    reclaimableBytes: total((brick) => brick.reclaimableBytes),
    hiddenBytes: total((brick) => brick.hiddenBytes),
    writtenBytes: total((brick) => brick.mapped.reduce((sum, [, bytes]) => sum + bytes, 0)),
  };
}

function shardCounts(state: ClusterState): Status["shards"] {
  const wanted = replicasNow(state);
  const counts: Status["shards"] = {
    total: state.shards.length,
    healthy: 0,
    degraded: 0,
    unavailable: 0,
  };
  for (const [number, shard] of state.shards.entries()) {
    const live = shard.members.filter((brick) => isReachable(brickOf(state, brick)));
    if (live.length === 0) counts.unavailable += 1;
    else if (live.length < wanted(number) || shard.candidates.length > 0) counts.degraded += 1;
    else counts.healthy += 1;
  }
  return counts;
}

function totalTraffic(volumes: readonly Traffic[]): Traffic {
  const sum = (pick: (volume: Traffic) => number) =>
    volumes.reduce((total, volume) => total + pick(volume), 0);
  const perSecond = (volume: Traffic) => volume.readsPerSecond + volume.writesPerSecond;
  const busyMs = sum((volume) => (volume.responseMs ?? 0) * perSecond(volume));
  return {
    readBytesPerSecond: sum((volume) => volume.readBytesPerSecond),
    writeBytesPerSecond: sum((volume) => volume.writeBytesPerSecond),
    readsPerSecond: sum((volume) => volume.readsPerSecond),
    writesPerSecond: sum((volume) => volume.writesPerSecond),
    responseMs: sum(perSecond) > 0 ? busyMs / sum(perSecond) : undefined,
  };
}
