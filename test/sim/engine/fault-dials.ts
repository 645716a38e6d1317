import type { Prng } from "../../../brick/platform/prng.ts";

/** A fault with this interval never happens. */
export const never = Number.POSITIVE_INFINITY;

/**
 * The fault parameters of a run. Each is drawn once per seed, so that runs differ in kind (swarm
 * testing).
 */
export interface FaultDials extends CrashDials, MoreDials {}

/** The first group of fault parameters. Drawing them first keeps old seeds reproducible. */
export interface CrashDials {
  readonly crashEveryMs: number;
  readonly restartMsMax: number;
  readonly powerCutEveryMs: number;
  readonly partitionEveryMs: number;
  readonly partitionMsMax: number;
  readonly freezeEveryMs: number;
  readonly freezeMsMax: number;
  readonly lossChance: number;
  readonly duplicateChance: number;
  readonly reorderChance: number;
  /** Maximum number of machines with bricks down at once, except in a cluster-wide power cut. */
  readonly awayMax: number;
}

export interface MoreDials {
  /** Share of crashes that kill only the process, so that the kernel still writes its data. */
  readonly killShare: number;
  /** Interval of partitions in which two halves are connected by one brick only. */
  readonly bridgeEveryMs: number;
  /** Interval at which a link starts to delay its messages. */
  readonly clogEveryMs: number;
  readonly clogMsMax: number;
  /** Chance that a peer keeps sending into a dead connection after a power cut. */
  readonly halfOpenChance: number;
  /** Largest clock drift, as a fraction of real time. */
  readonly driftShare: number;
  readonly wallJumpEveryMs: number;
  /** Interval of disk failures. The brick must stop itself, except on a full disk. */
  readonly diskStopEveryMs: number;
  readonly slowDiskEveryMs: number;
  readonly slowness: number;
  /** Interval of damage to stored data, on one brick at a time (see fault-atlas.ts). */
  readonly damageEveryMs: number;
  /** Interval at which bricks are lost, drained and removed, or added. */
  readonly turnoverEveryMs: number;
  readonly growEveryMs: number;
  /** Interval at which a brick's disk is copied, to be booted as a duplicate or restored later. */
  readonly olderCopyEveryMs: number;
  /** Chance that no other fault follows a partition until the cluster is healthy. */
  readonly calmChance: number;
  /** Interval of planned stops. Half of them are killed at one of their steps. */
  readonly stopEveryMs: number;
  /** Interval at which the leader wrongly believes that a brick's connection has ended. */
  readonly suspicionEveryMs: number;
  /** Interval at which a disk hangs or becomes very slow. */
  readonly sickDiskEveryMs: number;
}

export const dialGroups = [
  "network",
  "clock",
  "disk",
  "damage",
  "turnover",
  "space",
  "machines",
  "codes",
  "projects",
  "handover",
  "blackout",
  "links",
  "quorum",
  "classes",
] as const;
export type DialGroup = (typeof dialGroups)[number];

export function drawCrashDials(prng: Prng, bricks: number): CrashDials {
  const maybe = (chance: number, value: () => number) => (prng.chance(chance) ? value() : never);
  return {
    crashEveryMs: maybe(0.9, () => prng.between(5_000, 120_000)),
    restartMsMax: prng.pick([500, 5_000, 60_000]),
    powerCutEveryMs: maybe(0.5, () => prng.between(30_000, 600_000)),
    partitionEveryMs: maybe(0.6, () => prng.between(10_000, 120_000)),
    partitionMsMax: prng.pick([500, 5_000, 30_000]),
    freezeEveryMs: maybe(0.4, () => prng.between(20_000, 120_000)),
    freezeMsMax: prng.pick([100, 1_500, 10_000]),
    lossChance: prng.pick([0, 0, 0.001, 0.02]),
    duplicateChance: prng.pick([0, 0, 0.001, 0.02]),
    reorderChance: prng.pick([0, 0, 0.01, 0.1]),
    awayMax: prng.chance(0.7) ? 1 : Math.max(1, Math.floor((bricks - 1) / 2)),
  };
}

/** Each kind of fault is enabled independently, so that a run rarely has all of them. */
export function drawMoreDials(prng: Prng, groups: ReadonlySet<DialGroup>): MoreDials {
  const draw = (group: DialGroup, chance: number, from: number, to: number): number => {
    const value = prng.between(from, to);
    return prng.chance(chance) && groups.has(group) ? value : never;
  };
  const killShare = prng.pick([0, 0.5, 1]);
  const driftShare = prng.pick([0, 0.001, 0.02]);
  return {
    killShare: groups.has("disk") ? killShare : 0,
    bridgeEveryMs: draw("network", 0.4, 15_000, 120_000),
    clogEveryMs: draw("network", 0.4, 10_000, 90_000),
    clogMsMax: prng.pick([500, 5_000, 20_000]),
    driftShare: groups.has("clock") ? driftShare : 0,
    wallJumpEveryMs: draw("clock", 0.5, 5_000, 60_000),
    diskStopEveryMs: draw("disk", 0.5, 15_000, 120_000),
    slowDiskEveryMs: draw("disk", 0.4, 20_000, 120_000),
    slowness: prng.pick([10, 100]),
    damageEveryMs: draw("damage", 0.5, 10_000, 60_000),
    turnoverEveryMs: draw("turnover", 0.5, 20_000, 120_000),
    growEveryMs: draw("turnover", 0.4, 20_000, 120_000),
    calmChance: prng.pick([0, 0.5, 1]),
    halfOpenChance: groups.has("network") ? prng.pick([0, 0.3, 1]) : 0,
    olderCopyEveryMs: draw("damage", 0.5, 10_000, 60_000),
    ...(groups.has("handover")
      ? {
          stopEveryMs: draw("handover", 0.7, 5_000, 60_000),
          suspicionEveryMs: draw("handover", 0.6, 5_000, 60_000),
          sickDiskEveryMs: draw("handover", 0.6, 10_000, 120_000),
        }
      : { stopEveryMs: never, suspicionEveryMs: never, sickDiskEveryMs: never }),
  };
}

/** Shortens the intervals so that each drawn fault happens about twice in a short run. */
export function quickened(dials: FaultDials, runMs: number): FaultDials {
  const quick = Object.entries(dials).map(([name, value]) => {
    const isPeriod = name.endsWith("EveryMs") && value !== never;
    return [name, isPeriod ? Math.min(value, runMs / 2) : value];
  });
  return Object.fromEntries(quick);
}
