import type { Prng } from "../../../brick/platform/prng.ts";

/** The fault rates of a run. They are drawn once per seed, so that runs differ in character. */
export interface Dials {
  bricks: number;
  shards: number;
  copies: number;
  lossChance: number;
  duplicateChance: number;
  reorderChance: number;
  crashEveryMs: number;
  restartMsMax: number;
  powerCutEveryMs: number;
  freezeEveryMs: number;
  cutEveryMs: number;
  deafEveryMs: number;
  membersLostEveryMs: number;
  strandEveryMs: number;
  checkpointEveryMs: number;
  takeoverEveryMs: number;
  /** The interval between random volume and snapshot operations. */
  volumesEveryMs: number;
  /** The interval between garbage collection walks of a shard. */
  walkEveryMs: number;
  /** The interval between grain rewrites. */
  rewriteEveryMs: number;
  /** The chance that a write covers a whole grain, hiding all that a clone inherits there. */
  wholeGrainChance: number;
  /** The chance that a volume operation extends a chain of clones of clones. */
  chainChance: number;
  /** The chance that a gateway writes to a grain just as GC or a rewrite is changing its record. */
  raceChance: number;
  stateDelayMsMax: number;
  transferAfterMs: number;
}

export function drawDials(prng: Prng): Dials {
  const maybe = (chance: number, min: number, max: number) =>
    prng.chance(chance) ? prng.between(min, max) : Number.POSITIVE_INFINITY;
  return {
    bricks: prng.pick([3, 4]),
    shards: prng.pick([1, 1, 2]),
    copies: prng.pick([2, 2, 3]),
    lossChance: prng.pick([0, 0.01, 0.1]),
    duplicateChance: prng.pick([0, 0.01, 0.1]),
    reorderChance: prng.pick([0, 0.05, 0.3]),
    crashEveryMs: maybe(0.95, 100, 1200),
    restartMsMax: prng.pick([30, 300, 1500]),
    powerCutEveryMs: maybe(0.6, 500, 4000),
    freezeEveryMs: maybe(0.4, 300, 2000),
    cutEveryMs: maybe(0.4, 300, 2000),
    deafEveryMs: maybe(0.3, 300, 2000),
    membersLostEveryMs: maybe(0.4, 300, 2000),
    strandEveryMs: maybe(0.4, 300, 2000),
    checkpointEveryMs: maybe(0.7, 10, 400),
    takeoverEveryMs: maybe(0.7, 300, 2500),
    volumesEveryMs: maybe(0.8, 10, 150),
    walkEveryMs: maybe(0.8, 20, 300),
    rewriteEveryMs: maybe(0.6, 5, 100),
    stateDelayMsMax: prng.pick([1, 20, 150]),
    transferAfterMs: prng.pick([0, 300, 3000]),
    wholeGrainChance: prng.pick([0, 0.3, 0.9]),
    chainChance: prng.pick([0, 0.5, 0.9]),
    raceChance: prng.pick([0, 0.5, 1]),
  };
}

/**
 * Settings in which chains of clones, upkeep and gateway writes race constantly. With the usual
 * faults a shard is unavailable for most of a run, and commits too little for such races.
 */
export const upkeepRaces: Partial<Dials> = {
  lossChance: 0,
  crashEveryMs: 1500,
  restartMsMax: 30,
  powerCutEveryMs: Number.POSITIVE_INFINITY,
  membersLostEveryMs: Number.POSITIVE_INFINITY,
  strandEveryMs: Number.POSITIVE_INFINITY,
  volumesEveryMs: 50,
  walkEveryMs: 15,
  stateDelayMsMax: 20,
  wholeGrainChance: 0.9,
  chainChance: 0.9,
  raceChance: 1,
};
