import { volumeByUuid } from "../../../brick/cluster/cluster-state.ts";
import { isDue } from "../../planning/schedule-planner.ts";
import { isShortOfSpace } from "../../state/bricks/free-space.ts";
import { firstCopyObstacle } from "../../state/mirrors/mirror-rules.ts";
import {
  queuedVolumes,
  selectedVolumes,
  selectorSchedulesOf,
} from "../../state/schedules/coverage.ts";
import { oversizeGroups } from "../../state/schedules/groups.ts";
import { type Schedule, schedulesOf } from "../../state/schedules/schedules.ts";
import { snapshotVolumesMax } from "../../state/snapshots/snapshot-schema.ts";
import { type Finding, type HealthInput, wallOf } from "../health-input.ts";

/** A failed snapshot is retried every minute, so it is reported only after this delay. */
const lateMs = 10 * 60_000;
/** Journals that were shortened to free space are reported for a day. */
const reportedForMs = 24 * 3_600_000;
/** The free share at which a shortage is over. It is high, as shortening journals frees some. */
const relievedFreeShare = 1 / 4;

/** Reports overdue snapshots, split groups, and journals that were shortened to free space. */
export function snapshotProblems(facts: HealthInput): Finding[] {
  const late = schedulesOf(facts.state).flatMap((schedule) => lateSchedule(facts, schedule));
  return [...late, ...lateInQueues(facts), ...splitGroups(facts), ...shortJournals(facts)];
}

function lateSchedule({ state, wallMs }: HealthInput, schedule: Schedule): Finding[] {
  if (schedule.selector || schedule.backup) return [];
  const volume = schedule.uuids.map((uuid) => volumeByUuid(state, uuid)).find((found) => found);
  const sinceMs = schedule.begunMs || schedule.setMs;
  const isLate = wallMs - sinceMs >= lateMs && isDue(schedule, wallMs - lateMs);
  if (volume === undefined || !isLate) return [];
  return [lateSnapshot(volume.name, schedule.uuids, sinceMs)];
}

/** One finding for each project. A volume has nothing to keep before its mirror's first copy. */
function lateInQueues({ state, wallMs }: HealthInput): Finding[] {
  const late = selectorSchedulesOf(state)
    .filter(({ backup }) => backup === undefined)
    .flatMap((schedule) =>
      queuedVolumes(state, schedule).map((it) => ({ ...it, sinceMs: schedule.queue[it.uuid]! })),
    )
    .filter(({ uuid, sinceMs }) => wallMs - sinceMs >= lateMs && !firstCopyObstacle(state, uuid));
  return [...Map.groupBy(late, ({ project }) => project).values()].map((volumes) =>
    lateSnapshot(
      volumes[0]!.name,
      volumes.map(({ uuid }) => uuid),
      volumes[0]!.sinceMs,
    ),
  );
}

function lateSnapshot(name: string, uuids: readonly string[], sinceMs: number): Finding {
  const others = uuids.length > 1 ? " and those that are scheduled with it" : "";
  return {
    code: "snapshot_late",
    concerns: { volumes: uuids, schedules: uuids },
    subject: `volume ${name}`,
    what: `volume ${name}${others} had no scheduled snapshot`,
    sinceMs,
    doing: "another one is tried every minute, and makes up for those that were missed",
    advice: `fix the other problems first; \`endisk snapshot create NAME --volume ${name}\` shows the cause`,
    because: ["starvation"],
  };
}

/** One finding for each project, from the schedules of both snapshots and backups. */
function splitGroups({ state }: HealthInput): Finding[] {
  const groups = selectorSchedulesOf(state).flatMap(({ selector }) =>
    oversizeGroups(state, selectedVolumes(state, selector)),
  );
  return [...Map.groupBy(groups, ([first]) => first!.project).values()].map((own) => {
    const [{ name }, { length }] = [own[0]![0]!, own[0]!];
    return {
      code: "group_split",
      concerns: { volumes: [...new Set(own.flat().map(({ uuid }) => uuid))] },
      subject: `volume ${name}`,
      what: `the ${length} volumes in the group of ${name} are not taken at one instant`,
      sinceMs: 0,
      doing: `schedules take them in parts of ${snapshotVolumesMax}`,
      advice: "give those that must fit together a label of their own: schedule/group=NAME",
    };
  });
}

function shortJournals(facts: HealthInput): Finding[] {
  const { journalSpaceFreed: made, clusterTimeMs } = facts.state;
  if (made === undefined || clusterTimeMs - made.atMs >= reportedForMs) return [];
  const sinceMs = wallOf(facts, made.atMs);
  if (!isShortOfSpace(facts.state, relievedFreeShare)) {
    return [
      {
        code: "journals_regrowing",
        concerns: { journals: Object.keys(facts.state.journals) },
        subject: "cluster",
        what: "journals lost their oldest recovery points when the bricks were nearly full",
        sinceMs,
        doing: "there is space again, and they return to their full retention",
        advice: "nothing; `endisk snapshot list` shows how far back each reaches",
      },
    ];
  }
  return [
    {
      code: "journals_short",
      concerns: { journals: Object.keys(facts.state.journals) },
      subject: "cluster",
      what: "journals reach less far back than they should, because the bricks are nearly full",
      sinceMs,
      doing: "their oldest recovery points go first; named snapshots stay",
      advice: "add a brick, or delete data or snapshots that you do not need",
      because: ["space"],
    },
  ];
}
