import {
  type BrickRecord,
  type ClusterState,
  isReachable,
  type VolumeRecord,
} from "../../brick/cluster/cluster-state.ts";
import { isLasting } from "../../brick/cluster/placement/placement.ts";
import { isOutOfSpace, paceOf } from "../../brick/cluster/space/brick-space.ts";
import { verdict } from "../../brick/cluster/space/verdict.ts";
import { sizeText } from "../../brick/metrics/size-text.ts";
import { isShortage, shortages } from "../../brick/platform/shortages.ts";
import { isMappedKnown, mappedBytes, usableFreeBytes } from "../node/brick-stats.ts";
import { spaceThresholds } from "../state/bricks/brick-commands.ts";
import { bricksText, counted, listText } from "../state/counted-text.ts";
import { shortageAfterLoss } from "./bricks/loss-space.ts";
import { ofVolumes } from "./concerns.ts";
import { type Finding, type HealthInput, notedAt } from "./health-input.ts";
import { spaceForecast } from "./space-forecast.ts";
import { type SpaceHolders, spaceHolders } from "./space-holders.ts";

/** A volume is reported as nearly full once this percentage of its size is written. */
const volumePercentMax = 90;

/** A month is enough time to buy a disk, and to add it. */
const warningDays = 30;

const waitTexts = {
  garbage: "garbage collection",
  "absent brick": "a brick that is down",
  "deleted volumes": "the space of deleted volumes",
  rebalancing: "data to move to an emptier brick",
} as const;

/** Reports low space in the cluster, on single bricks and in volumes. */
export function spaceProblems(facts: HealthInput): Finding[] {
  const mapped = mappedBytes(facts.stats);
  const holders = spaceHolders(facts, mapped);
  return [
    ...(stoppedWrites(facts, holders) ?? [
      ...runningOut(facts, holders),
      ...(lowSpace(facts, holders) ?? lowAfterLoss(facts, holders)),
    ]),
    ...Object.values(facts.state.bricks).flatMap((brick) => fullBrick(facts, brick, holders)),
    ...reducedCapacities(facts),
    ...throttledWrites(facts),
    ...volumeSpace(facts, mapped),
  ];
}

/** Whether too few bricks have space for the volume's new data, so that writes wait or fail. */
export function lacksSpace(state: ClusterState, volume: VolumeRecord): boolean {
  return verdict(state, volume).is !== "write";
}

/** The volumes that have space for new data now, but would lack it with these `changed` bricks. */
export function volumesLosingSpace(
  state: ClusterState,
  changed: readonly BrickRecord[],
): VolumeRecord[] {
  const bricks = { ...state.bricks };
  for (const brick of changed) bricks[brick.number] = brick;
  const after = { ...state, bricks };
  return Object.values(state.volumes).filter(
    (volume) => !volume.readOnly && lacksSpace(after, volume) && !lacksSpace(state, volume),
  );
}

/** Reports volumes that cannot be written because too few bricks have space; null if none. */
function stoppedWrites(facts: HealthInput, holders: SpaceHolders): Finding[] | null {
  const { state } = facts;
  const bricks = Object.values(state.bricks).filter(isLasting);
  const volumes = Object.values(state.volumes).filter(({ readOnly }) => !readOnly);
  const stopped = volumes.filter((volume) => lacksSpace(state, volume));
  if (stopped.length === 0) return null;
  const copies = Math.min(...stopped.map((volume) => volume.copies));
  const verdicts = stopped.map((volume) => verdict(state, volume));
  const isRefused = verdicts.some(({ is }) => is === "refuse");
  const awaited = new Set(verdicts.flatMap((it) => (it.is === "wait" ? waitTexts[it.reason] : [])));
  const waits = isRefused ? "" : `; new data wait for ${listText([...awaited])}`;
  const fate = isRefused ? "are refused" : "wait";
  const names = listText(stopped.map(({ name }) => name));
  const away = bricks.filter((brick) => !isReachable(brick) && !brick.full);
  const start =
    away.length > 0 && !isRefused
      ? `start ${bricksText(away.map(({ number }) => number))}, or `
      : "";
  const isExternal = bricks.every((brick) => !brick.full || isOutOfSpace(brick));
  return [
    {
      code: "space_exhausted",
      concerns: ofVolumes(stopped),
      subject: "cluster",
      what:
        stopped.length === volumes.length
          ? `the cluster is full: writes of new data ${fate}`
          : `too few bricks have space for ${copies} copies: writes of new data to ${names} ${fate}`,
      sinceMs: Math.max(...bricks.map(({ number }) => notedFull(facts, number))),
      doing: isExternal
        ? "reads continue; writes resume automatically once there is free space"
        : `reads and trims go on, and overwrites while the reserve lasts${waits}${holders.what}`,
      advice: start + (isExternal ? "free some space in the full file systems" : holders.advice),
      isCause: ["space"],
    },
  ];
}

/** It is no effect of `space_low`, since receivers who know of that must hear of this too. */
function runningOut(facts: HealthInput, holders: SpaceHolders): Finding[] {
  const forecast = spaceForecast(facts);
  if (forecast === undefined || forecast.fullInDays > warningDays) return [];
  const { fullInDays, growthBytesPerDay } = forecast;
  return [
    {
      code: "space_running_out",
      concerns: {},
      subject: "cluster",
      what: `the cluster will be full in about ${counted(fullInDays, "day")}: its used space grows by ${sizeText(growthBytesPerDay)} a day`,
      sinceMs: 0,
      doing: "writes go on until then",
      advice: holders.advice,
    },
  ];
}

function lowSpace({ state, stats }: HealthInput, holders: SpaceHolders): Finding[] | null {
  const all = [...stats.values()];
  const used = all.reduce((sum, { usedBytes }) => sum + usedBytes, 0);
  const free = usableFreeBytes(state, stats);
  if (used + free === 0) return null;
  const percent = Math.floor((used / (used + free)) * 100);
  const [low] = spaceThresholds;
  if (percent < low) return null;
  return [
    {
      code: "space_low",
      concerns: {},
      subject: "cluster",
      what: `the cluster is ${percent} % full: ${sizeText(free)} free`,
      sinceMs: 0,
      doing: `it collects garbage more often, which slows sustained writes${holders.what}`,
      advice: holders.advice,
      isCause: ["space"],
    },
  ];
}

function lowAfterLoss(facts: HealthInput, holders: SpaceHolders): Finding[] {
  const shortage = shortageAfterLoss(facts);
  if (shortage === null) return [];
  const { name, lackingBytes } = shortage;
  return [
    {
      code: "space_low",
      concerns: {},
      subject: "cluster",
      what: `the cluster is too full to lose ${name}: the other bricks would need ${sizeText(lackingBytes)} more`,
      sinceMs: 0,
      doing: `writes go on, but after that loss the rebuild could not end, and they could run out of space${holders.what}`,
      advice: holders.advice,
      isCause: ["space"],
    },
  ];
}

function fullBrick(facts: HealthInput, brick: BrickRecord, holders: SpaceHolders): Finding[] {
  const { number, full, status } = brick;
  const stats = facts.stats.get(number);
  if (stats === undefined || status === "removed") return [];
  const { fileSystemFull, usedBytes } = stats;
  if (!fileSystemFull && !full) return [];
  const common = {
    code: "brick_full",
    concerns: { bricks: [number] },
    subject: `brick ${number}`,
    sinceMs: notedFull(facts, number),
    isCause: ["full brick"],
  } as const;
  if (fileSystemFull) {
    const { cause, advice } = shortages[isShortage(stats.shortage) ? stats.shortage : "ENOSPC"];
    return [
      {
        ...common,
        what: `the file system of brick ${number} is full${cause}`,
        doing: full
          ? "writes go on without it, as if it were down; it still serves what it stores"
          : "it goes on within the space that it has already",
        advice:
          `${advice} in the file system of its data, or of its --index; ` +
          "the brick then takes new data again",
      },
    ];
  }
  return [
    {
      ...common,
      what: `brick ${number} is full: ${sizeText(usedBytes)} used`,
      doing: `it takes no new data${holders.what}`,
      advice: holders.advice,
      because: ["space"],
    },
  ];
}

function reducedCapacities({ stats }: HealthInput): Finding[] {
  return [...stats]
    .filter(([, { lackingBytes, fileSystemFull }]) => lackingBytes > 0 && !fileSystemFull)
    .map(([number, { capacityBytes, lackingBytes }]) => ({
      code: "capacity_reduced",
      concerns: { bricks: [number] },
      subject: `brick ${number}`,
      what: `brick ${number} was given a capacity of ${sizeText(capacityBytes + lackingBytes)}, but its file system leaves it ${sizeText(capacityBytes)}`,
      sinceMs: 0,
      doing: "it counts only the space that is there, and may fill the file system",
      advice: "free or grow the file system, or give the bricks in it a smaller --capacity",
    }));
}

function throttledWrites({ state, stats }: HealthInput): Finding[] {
  const throttled = Object.values(state.bricks)
    .filter((brick) => paceOf(brick) === "throttled")
    .map(({ number }) => number);
  if (throttled.length === 0) return [];
  const bytes = [...stats.values()].reduce((sum, next) => sum + next.reclaimableBytes, 0);
  return [
    {
      code: "writes_throttled",
      concerns: { bricks: throttled },
      subject: "cluster",
      what: `writes are slowed on ${bricksText(throttled)}: they wait for garbage collection`,
      sinceMs: 0,
      doing: `it admits writes as fast as space returns; ${sizeText(bytes)} are reclaimable`,
      advice: "nothing, unless it is too slow; with more free space, sustained writes are faster",
    },
  ];
}

function notedFull(facts: HealthInput, number: number): number {
  return notedAt(facts, "brick_full", `brick ${number}`);
}

function volumeSpace(
  { state, stats }: HealthInput,
  mapped: ReadonlyMap<number, number>,
): Finding[] {
  return Object.values(state.volumes).flatMap(({ name, uuid, branch, sizeBytes }) => {
    // The count is an estimate, which can exceed the size for a while.
    const percent = Math.min(100, Math.floor(((mapped.get(branch) ?? 0) / sizeBytes) * 100));
    if (percent < volumePercentMax || !isMappedKnown(state, stats, branch)) return [];
    return [
      {
        code: "volume_nearly_full",
        concerns: { volumes: [uuid] },
        subject: `volume ${name}`,
        what: `volume ${name} is ${percent} % written`,
        sinceMs: 0,
        doing: "nothing: it can be written up to its size",
        advice: `\`endisk volume resize ${name} --size SIZE\`, or trim the free space of its file system`,
      } as const,
    ];
  });
}
