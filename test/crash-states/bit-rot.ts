import { Prng } from "../../brick/platform/prng.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { SimCluster } from "../sim/sim-cluster.ts";
import {
  checkpoint,
  damageAt,
  startForDamage,
  tryBoot,
  untilHealed,
  usedLog,
  verifyEverywhere,
  writePieces,
} from "../sim/testing/damage.ts";
import type { RestDamage } from "../sim/testing/damage-table.ts";

/** Kinds of damage to a page, while the brick runs or is stopped. */
const kinds: readonly RestDamage[] = ["bit flip", "zeros", "junk", "swapped", "misdirected write"];
const damagesPerRound = 250;
/** Share of the rounds in which the brick is down while its files are damaged. */
const downShare = 0.3;

export interface BitRotReport {
  readonly damages: number;
  readonly rounds: number;
  readonly healedChunks: number;
  readonly healedBytes: number;
}

/**
 * Damages random log pages of one brick at a time, and waits until the damage is healed: every
 * chunk is readable on as many bricks as it should be, every portal serves the written data, and
 * repair has copied nothing.
 */
export async function bitRot(seed: number, damagesMin: number): Promise<BitRotReport> {
  const prng = new Prng(seed);
  const cluster = await startForDamage({ seed });
  // Without a checkpoint, a brick whose first log page is zeroed refuses to start.
  for (const brick of cluster.bricks) await checkpoint(cluster, brick);
  const report = { damages: 0, rounds: 0, healedChunks: 0, healedBytes: 0 };
  while (report.damages < damagesMin) {
    const brick = prng.pick(cluster.bricks);
    await round(cluster, brick, prng);
    report.damages += damagesPerRound;
    report.rounds += 1;
    const { counters } = cluster.nodes.get(brick)!.heal;
    report.healedChunks += counters.healedChunks;
    report.healedBytes += counters.healBytes;
    Object.assign(counters, { healedChunks: 0, healBytes: 0 });
  }
  if (cluster.copiedBytes > 0) throw new Error("repair has copied chunks");
  return report;
}

async function round(cluster: SimCluster, brick: BrickNumber, prng: Prng): Promise<void> {
  const isDown = prng.chance(downShare);
  if (isDown) cluster.kill(brick);
  // Only checkpointed data can be repaired in place. At start-up, damage to later records would
  // count as corruption in the middle of the log.
  else await checkpoint(cluster, brick);
  const used = usedLog(cluster, brick);
  for (let left = damagesPerRound; left > 0; left -= 1) {
    const { path, endBytes } = prng.pick(used);
    damageAt(cluster, brick, { path, atBytes: prng.between(0, endBytes - 1) }, prng.pick(kinds));
  }
  if (isDown) {
    const failure = await tryBoot(cluster, brick);
    if (failure !== null) throw failure;
  } else await verifyEverywhere(cluster);
  await untilHealed(cluster);
  await verifyEverywhere(cluster);
  if (prng.chance(0.2)) await writePieces(cluster);
}
