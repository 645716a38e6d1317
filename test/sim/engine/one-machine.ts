import { grainsPerShardRun } from "../../../brick/cluster/cluster-state.ts";
import { type BrickNumber, grainBytes, sectorBytes } from "../../../brick/sizes.ts";
import type { Client } from "./client.ts";
import type { Convergence } from "./convergence.ts";
import type { FaultAtlas } from "./fault-atlas.ts";
import { patiently, pause, type Scene } from "./scene.ts";

/** The promise that hosts go on when one machine fails, for the faults that check it. */

/** The machines that are left must serve within this time. */
export const pauseMsMax = 15_000;
export const pollMs = 250;
/** A cluster that is not in order after this time without faults is left alone. */
const calmMsMax = 20_000;

export interface OneMachineDeps {
  readonly atlas: FaultAtlas;
  readonly convergence: Convergence;
  isHarmed(brick: BrickNumber): boolean;
}

/** The machines that the cluster can do without now, each as its bricks. */
export function dispensableMachines({ cluster }: Scene, deps: OneMachineDeps): BrickNumber[][] {
  const { atlas, convergence, isHarmed } = deps;
  if (convergence.hasFault() || !atlas.isFree || !atlas.isInOrder()) return [];
  const { voters } = cluster.anyNode()!.control.members();
  const { bricks, machines, state } = cluster;
  if (machines.weakness(state, bricks) !== null) return [];
  return machines.groups(bricks).filter((off) => {
    const isLeft = (brick: BrickNumber) => !off.includes(brick);
    const hasQuorum = 2 * voters.filter(isLeft).length > voters.length;
    return hasQuorum && !bricks.filter(isLeft).some(isHarmed);
  });
}

/** Waits until the cluster can do without some machine. False if it does not come to that. */
export async function untilInOrder(scene: Scene, deps: OneMachineDeps): Promise<boolean> {
  for (let waitedMs = 0; dispensableMachines(scene, deps).length === 0; waitedMs += pollMs) {
    if (waitedMs >= calmMsMax || !scene.working()) return false;
    await pause(scene, pollMs);
  }
  return true;
}

/** Whether the brick reads from every shard of every volume, and answers a write. */
export async function serves(scene: Scene, brick: BrickNumber, client: Client): Promise<boolean> {
  const { cluster } = scene;
  const first = cluster.volumeAt(brick);
  if (first === undefined || !cluster.isLeased(brick)) return false;
  const runBytes = grainsPerShardRun * grainBytes;
  const { volumes } = cluster.node(brick).control.state();
  const reads = Object.values(volumes).flatMap(({ name, sizeBytes, shards }) => {
    const count = Math.min(shards.length, Math.ceil(sizeBytes / runBytes));
    return Array.from({ length: count }, async (_, run) => {
      const read = await cluster.volumeAt(brick, name)?.read(run * runBytes, sectorBytes);
      if (read?.ok) read.release?.();
      return read?.ok === true;
    });
  });
  const write = client.write(first, 0, 8, false).then((code) => !code || code === "no_space");
  const outcomes = await patiently(scene, brick, Promise.all([...reads, write]));
  return outcomes?.every(Boolean) === true;
}
