import type { Prng } from "../../../brick/platform/prng.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { Store } from "../../../brick/store/store.ts";
import { LineageGuard } from "../../../control/membership/lineage-guard.ts";
import type { SimDiskStore } from "../platform/sim-disk.ts";
import type { SimCluster } from "../sim-cluster.ts";
import type { FaultAtlas } from "./fault-atlas.ts";
import { type FaultDials, never } from "./fault-dials.ts";
import { pause, rest, type Scene, sitOutCalm } from "./scene.ts";

const pollEveryMs = 250;
/** The number of the machine that runs a cloned disk. No brick has this number. */
export const cloneMachine = 1000;

/** A snapshot of a brick's disk, taken while the brick runs. */
export interface DiskCopy {
  readonly brick: BrickNumber;
  readonly progress: number;
  putOn(disk?: SimDiskStore): void;
}

export function copyDisk(cluster: SimCluster, brick: BrickNumber): DiskCopy {
  const { progress } = cluster.nodes.get(brick)!.store.superblock.lineage;
  return { brick, progress, putOn: cluster.world.machine(brick).disk.image() };
}

/** Whether all peers have saved proof that this disk copy is older than the brick's real disk. */
export function isKnownToBeOld(cluster: SimCluster, { brick, progress }: DiskCopy): boolean {
  return cluster.bricks
    .filter((peer) => peer !== brick)
    .every((peer) => (cluster.nodes.get(peer)?.guard.saved.get(brick)?.progress ?? 0) > progress);
}

/**
 * Boots the disk copy on another machine, up to where it would begin to act as the brick. Resolves
 * to the reason that it was refused, or to null if it was admitted.
 */
export async function startClone(cluster: SimCluster, copy: DiskCopy): Promise<string | null> {
  const machine = cluster.world.machine(cloneMachine);
  copy.putOn(machine.disk);
  for (;;) {
    const platform = machine.start();
    platform.network.actAs(copy.brick);
    const { promise, resolve } = Promise.withResolvers<string | null | undefined>();
    const guard = new LineageGuard({
      platform,
      inquiries: platform.network,
      address: "10.9.9.9:3270",
      control: () => null,
      restart: () => resolve(undefined),
      refuse: resolve,
    });
    const { capacityBytes } = cluster.factsOf(copy.brick);
    const store = await Store.open(platform, { capacityBytes, participants: [] });
    guard.open(store).then(() => resolve(null));
    const outcome = await promise;
    machine.kill();
    if (outcome !== undefined) return outcome;
  }
}

/** An operator takes a snapshot of a brick's machine, clones it, and later reverts to it. */
export class OlderCopies {
  readonly counts = { setBacks: 0, clones: 0 };
  /** Bricks that have forgotten data which they acknowledged. */
  readonly harmed = new Set<BrickNumber>();
  /** True until the reverted brick has been repaired. */
  isInFlight = false;
  readonly #scene: Scene;
  readonly #dials: FaultDials;
  readonly #atlas: FaultAtlas;

  constructor(scene: Scene, dials: FaultDials, atlas: FaultAtlas) {
    this.#scene = scene;
    this.#dials = dials;
    this.#atlas = atlas;
  }

  async run(prng: Prng): Promise<void> {
    const { cluster, working } = this.#scene;
    const { olderCopyEveryMs } = this.#dials;
    while (olderCopyEveryMs !== never && working()) {
      const brick = this.#atlas.mayDamage(prng);
      if (brick === null) {
        await pause(this.#scene, pollEveryMs);
        continue;
      }
      const copy = copyDisk(cluster, brick);
      if (prng.chance(0.5)) await this.#clone(copy);
      await this.#revert(prng, copy);
      await rest(this.#scene, olderCopyEveryMs * prng.unit());
    }
  }

  /** Starts a clone of a running brick. It must be refused, unless faults hide the original. */
  async #clone(copy: DiskCopy): Promise<void> {
    const { cluster } = this.#scene;
    const { world } = cluster;
    const crashes = () => world.crashes.filter(({ brick }) => brick !== cloneMachine).length;
    const before = crashes();
    // Until the original has a lease after its start, no brick can tell a clone from a moved disk.
    const bootOf = (brick: BrickNumber) => cluster.nodes.get(brick)?.store.superblock.boot;
    const seesOriginal = (peer: BrickNumber) => {
      const seen = cluster.nodes.get(peer)?.guard.saved.get(copy.brick);
      return peer === copy.brick || (seen !== undefined && seen.boot === bootOf(copy.brick));
    };
    const isUndisturbed = () =>
      this.#dials.lossChance === 0 &&
      crashes() === before &&
      !world.network.isParted() &&
      cluster.bricks.every(seesOriginal) &&
      world.machines.every((machine) => !machine.isFrozen && machine.disk.dials.slowness === 1);
    let mustBeRefused = isUndisturbed();
    let refusal: string | null | undefined;
    startClone(cluster, copy).then((outcome) => {
      refusal = outcome;
    });
    while (refusal === undefined) {
      await pause(this.#scene, 20);
      mustBeRefused &&= isUndisturbed();
    }
    this.counts.clones += 1;
    if (refusal === null && mustBeRefused)
      this.#scene.violation(`a clone of brick ${copy.brick} was let in`);
  }

  async #revert(prng: Prng, copy: DiskCopy): Promise<void> {
    const { cluster, working } = this.#scene;
    const { brick } = copy;
    do {
      await pause(this.#scene, pollEveryMs);
      await sitOutCalm(this.#scene);
      if (!working() || cluster.gone.has(brick)) return;
    } while (
      !isKnownToBeOld(cluster, copy) ||
      this.#atlas.mayDamage(prng) !== brick ||
      !this.#atlas.isFree
    );
    const record = () => cluster.anyNode()?.control.state().bricks[brick];
    const before = record()?.rolledBack?.boot;
    this.counts.setBacks += 1;
    this.harmed.add(brick);
    this.isInFlight = true;
    this.#atlas.doubt(brick);
    cluster.crash(brick);
    copy.putOn();
    await pause(this.#scene, prng.between(0, this.#dials.restartMsMax));
    cluster.start(brick);
    // The run hangs, and so fails, unless the cluster detects the revert and repairs the brick.
    const isRepaired = () =>
      record()?.rolledBack?.isRefilled && record()?.rolledBack?.boot !== before;
    while (!cluster.gone.has(brick) && !isRepaired()) await pause(this.#scene, pollEveryMs);
    this.#atlas.release();
    this.isInFlight = false;
  }
}
