import { Prng } from "../../../brick/platform/prng.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";

/**
 * The properties of a run, other than faults, that its seed determines. Each is drawn from its own
 * generator, so that adding one does not change the meaning of old seeds.
 */

/** Share of runs with an encrypted volume. */
const encryptedShare = 0.25;

export function isEncrypted(seed: number): boolean {
  return new Prng(seed + 0.125 * 2 ** 32).chance(encryptedShare);
}

/** Share of runs that compact grains eagerly. */
const compactingShare = 0.5;
export const rewriteOptions = {
  compactAfterMs: 300,
};

export function isCompacting(seed: number): boolean {
  return new Prng(seed + 0.375 * 2 ** 32).chance(compactingShare);
}

/** Share of runs in which a volume uses only two of the eight shards. */
const narrowShare = 0.6;

export function isNarrow(seed: number): boolean {
  return new Prng(seed + 0.625 * 2 ** 32).chance(narrowShare);
}

/** Share of runs that begin with one set of shards, and add one for the second volume. */
const growingShare = 0.3;

export function growsShards(seed: number): boolean {
  return new Prng(seed + 0.6875 * 2 ** 32).chance(growingShare);
}

/** Share of runs in which snapshots are taken. */
const snapshotShare = 0.5;

export function takesSnapshots(seed: number): boolean {
  return new Prng(seed + 0.875 * 2 ** 32).chance(snapshotShare);
}

/** Share of runs in which the volume has a pinned copy. */
const pinShare = 0.5;

/** The brick with the volume's pinned copy, or null if it has none. */
export function pinOf({ seed, bricks }: { seed: number; bricks: number }): BrickNumber | null {
  const prng = new Prng(seed + 0.8125 * 2 ** 32);
  return prng.chance(pinShare) ? prng.between(1, bricks) : null;
}

/** Share of runs in which the usual gateway has slow flushes, and hosts write in bursts. */
const burstingShare = 0.4;
const burstMs = 80;

export function isBursting(seed: number): boolean {
  return new Prng(seed + 0.40625 * 2 ** 32).chance(burstingShare);
}

/** The pause before a client's next operation. All clients have their bursts at the same times. */
export function nextPauseMs(
  { seed, pauseMsMax }: { seed: number; pauseMsMax: number },
  prng: Prng,
  nowMs: number,
): number {
  const share = prng.unit();
  if (!isBursting(seed)) return share * pauseMsMax;
  const periodMs = burstMs + 2 * pauseMsMax;
  const intoMs = nowMs % periodMs;
  return intoMs < burstMs ? share / 2 : Math.min(share * pauseMsMax, periodMs - intoMs + share);
}
