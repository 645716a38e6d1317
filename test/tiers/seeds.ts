import { type DialGroup, dialGroups } from "../sim/engine/fault-dials.ts";

/**
 * Fixed runs of the simulator under random faults. They guard against no particular bug, because a
 * seed repeats a run only on the same code: a bug gets an aimed scenario instead.
 */

export interface SimRun {
  readonly seed: number;
  readonly bricks: number;
  /** Which optional faults are enabled. A seed reproduces a run only with the same setting. */
  readonly dials: "all" | "none";
  readonly short?: true;
  readonly smallBatches?: true;
  /** Those of `extraGroups` that the run may draw. */
  readonly also?: readonly DialGroup[];
}

/** "all" leaves these out: a run names them in `also`. */
const extraGroups: readonly DialGroup[] = ["codes", "projects", "links", "blackout"];

const shortRun = { dials: "all", short: true } as const;

/** The seeds of `npm test`. */
export const quickSeeds: readonly SimRun[] = [{ ...shortRun, seed: 70_029, bricks: 3 }];

/** The seeds of `npm run dev -- sim`. */
export const furtherSeeds: readonly SimRun[] = [
  { ...shortRun, dials: "none", seed: 1, bricks: 3, also: ["blackout"] },
  { ...shortRun, dials: "none", seed: 104, bricks: 3, also: ["links"] },
  { ...shortRun, seed: 80_666, bricks: 4, smallBatches: true },
];

/** The seeds that only `npm run test:release` runs. */
export const releaseSeeds: readonly SimRun[] = [
  { ...shortRun, seed: 9_300_010, bricks: 6, also: ["codes", "projects"] },
  { ...shortRun, seed: 7_100_005, bricks: 7, also: ["codes"] },
  ...runsOf({ dials: "all" }, { 4: [1, 7001], 5: [2] }),
  ...runsOf({ dials: "none" }, { 3: [555], 4: [987_655], 5: [24_242, 127_854_567] }),
  ...runsOf(shortRun, {
    3: [48_018, 101_000, 1_200_065],
    4: [5034, 30_012, 52_152, 900_589, 1_000_850, 1_310_133],
    5: [800_990, 900_583],
    6: [1_410_303, 1_700_245],
    7: [100_754, 110_022],
    8: [300_568, 1_200_548],
  }),
];

function runsOf(
  kind: Omit<SimRun, "seed" | "bricks">,
  seedsByBricks: Record<number, readonly number[]>,
): SimRun[] {
  return Object.entries(seedsByBricks).flatMap(([bricks, seeds]) =>
    seeds.map((seed) => ({ ...kind, seed, bricks: Number(bricks) })),
  );
}

/** The options of `npm run sim` that repeat a run. */
export function simOptions(run: SimRun): string[] {
  const { seed, bricks, dials, short, also = [] } = run;
  const length = short ? ["--hours", "0.006", "--pause", "1100"] : ["--hours", "0.04"];
  const isDrawn = (name: DialGroup) => !extraGroups.includes(name) || also.includes(name);
  const groups = dials === "all" ? dialGroups.filter(isDrawn) : also;
  const faults = [
    "--dials",
    groups.join() || "none",
    ...(run.smallBatches ? ["--small-batches"] : []),
  ];
  return ["--seed", String(seed), "--bricks", String(bricks), ...length, ...faults];
}
