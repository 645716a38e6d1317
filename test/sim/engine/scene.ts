import type { Prng } from "../../../brick/platform/prng.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import type { Volume, VolumeFault } from "../../../brick/volume/volume.ts";
import type { SimCluster } from "../sim-cluster.ts";

/** The initiator gives up an operation after this time; its outcome stays unknown. */
export const patienceMs = 60_000;

/** The context that all initiators of a run share. */
export interface Scene {
  readonly cluster: SimCluster;
  /** False once no new operation may start. */
  working(): boolean;
  /** True while no new fault may start. */
  calm(): boolean;
  violation(what: string): void;
  /** Counts a failed command under its error code. */
  fault(fault: VolumeFault): void;
}

/**
 * The context of a scenario's random work. The work lasts `msMin`, and then until `hasTriedAll`, so
 * no seed ends it before it has reached its cases. A violation fails the test at once.
 */
export function workUntil(cluster: SimCluster, msMin: number, hasTriedAll: () => boolean): Scene {
  const { clock } = cluster.world;
  const endMs = clock.nowMs + msMin;
  const working = () => clock.nowMs < endMs || !hasTriedAll();
  const violation = (what: string) => {
    clock.failure ??= { error: new Error(what) };
  };
  return { cluster, working, violation, calm: () => false, fault: () => {} };
}

/** A running brick chosen as the portal, and the volume as seen through it. */
export interface Place {
  readonly brick: BrickNumber;
  readonly volume: Volume;
}

/** Picks a portal: usually the same one, as an initiator does, sometimes another. */
export function choosePortal({ cluster }: Scene, prng: Prng, volumeName: string): Place | null {
  const running = [...cluster.nodes.keys()];
  if (running.length === 0) return null;
  const brick = prng.chance(0.5) ? running[0]! : prng.pick(running);
  const volume = cluster.volumeAt(brick, volumeName);
  return volume === undefined ? null : { brick, volume };
}

export function pause({ cluster }: Pick<Scene, "cluster">, ms: number): Promise<void> {
  return new Promise((resolve) => void cluster.world.after(ms, resolve));
}

const restMs = 1_000;

/** Sleeps for `ms`, or until the workload ends if that is sooner. */
export async function rest(scene: Scene, ms: number): Promise<void> {
  for (let left = ms; left > 0 && scene.working(); left -= restMs) {
    await pause(scene, Math.min(left, restMs));
  }
}

/** Waits until new faults are allowed again. */
export async function sitOutCalm(scene: Scene): Promise<void> {
  while (scene.calm() && scene.working()) await pause(scene, restMs);
}

/** Resolves to the operation's result, or to null if the brick crashes or it times out. */
export function patiently<T>(
  { cluster }: Pick<Scene, "cluster">,
  brick: BrickNumber,
  operation: Promise<T>,
): Promise<T | null> {
  const { world } = cluster;
  const boot = world.machine(brick).bootCount;
  return new Promise((resolve, reject) => {
    let over = false;
    const end = (outcome: T | null) => {
      over = true;
      resolve(outcome);
    };
    const watch = () => {
      if (over) return;
      const { running, bootCount } = world.machine(brick);
      if (!running || bootCount !== boot) end(null);
      else world.after(100, watch);
    };
    world.after(100, watch);
    world.after(patienceMs, () => end(null));
    operation.then(end, reject);
  });
}

/** Repeats the action with random pauses until the run ends. The last call is awaited. */
export async function keepDoing(
  scene: Scene,
  prng: Prng,
  pauseMsMax: number,
  act: () => Promise<void>,
): Promise<void> {
  while (scene.working()) {
    await pause(scene, prng.unit() * pauseMsMax);
    if (!scene.working()) return;
    await act();
  }
}
