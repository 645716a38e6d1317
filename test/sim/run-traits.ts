import { Prng } from "../../brick/host/prng.ts";
import { type BrickNumber, KiB } from "../../brick/sizes.ts";

/** What kind of cluster a seed makes, apart from its faults. */

/** Share of encrypted runs. Drawn apart, so that old seeds keep their meaning. */
const encryptedShare = 0.25;

export function isEncrypted(seed: number): boolean {
  return new Prng(seed + 0.125 * 2 ** 32).chance(encryptedShare);
}

/** Share of runs that defragment grains eagerly, drawn apart as well. */
const defraggingShare = 0.5;
export const defragOptions = {
  chunksMin: 2,
  wasteSectorsMin: 8,
  idleMs: 0,
  walkEveryMs: 300,
  // A few grains a second, so that other work gets its turn.
  bytesPerSecond: 256 * KiB,
  busyBytesPerSecond: 256 * KiB,
};

export function isDefragging(seed: number): boolean {
  return new Prng(seed + 0.375 * 2 ** 32).chance(defraggingShare);
}

/** Share of runs with a volume on two of the eight shards, drawn apart as well. */
const narrowShare = 0.6;

export function isNarrow(seed: number): boolean {
  return new Prng(seed + 0.625 * 2 ** 32).chance(narrowShare);
}

/** Share of runs in which snapshots are taken, drawn apart as well. */
const snapshotShare = 0.5;

export function isCutting(seed: number): boolean {
  return new Prng(seed + 0.875 * 2 ** 32).chance(snapshotShare);
}

/** Share of runs in which a brick is the volume's pinned brick, drawn apart as well. */
const pinShare = 0.5;

/** null: the volume has no pinned brick. */
export function pinOf({ seed, bricks }: { seed: number; bricks: number }): BrickNumber | null {
  const prng = new Prng(seed + 0.8125 * 2 ** 32);
  return prng.chance(pinShare) ? prng.between(1, bricks) : null;
}
