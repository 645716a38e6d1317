import { chunkKey } from "../../../brick/chunk/key.ts";
import { isReachable, shardOf } from "../../../brick/cluster/cluster-state.ts";
import { isOutOfSpace } from "../../../brick/cluster/space/brick-space.ts";
import { type BrickNumber, sectorBytes, sectorsPerGrain } from "../../../brick/sizes.ts";
import { type SimCluster, volumeName } from "../sim-cluster.ts";
import { isNamed } from "./copies.ts";
import { patienceMs } from "./scene.ts";

/** An acknowledgement may arrive this long after a brick that stored the write was lost. */
const lateAnswerMs = 2 * patienceMs;

/**
 * When a write is acknowledged, each of its chunks must be durable on `copies` bricks. It must also
 * survive the loss of a machine, unless only one was up. Returns the violation, or null.
 */
export function notDurable(
  cluster: SimCluster,
  { firstSector, data }: { firstSector: number; data: Buffer },
  isHarmed: (brick: BrickNumber) => boolean,
): string | null {
  const { nodes, options, bricks, gone, world, machines } = cluster;
  const state = cluster.anyNode()!.control.state();
  const sinceMs = world.clock.nowMs - lateAnswerMs;
  // The content of a stopped brick is unknown, and a brick is not to blame for data that its disk
  // has lost.
  const unknown = [
    ...[...gone].flatMap(([brick, goneMs]) => (goneMs > sinceMs ? brick : [])),
    ...bricks.filter((brick) => !nodes.has(brick) || isHarmed(brick)),
  ];
  const mustBeApart = machines.names.length > 0 && !machines.wasAlone(bricks, sinceMs);
  const onOne = mustBeApart ? machines.shardOnOne(state) : null;
  if (onOne !== null) return onOne;
  // Fewer copies are allowed only if the committed cluster state has fewer bricks up. A brick whose
  // file system is full counts as down, as long as two copies remain.
  const up = Object.values(state.bricks).filter((brick) => isReachable(brick));
  const writing = up.filter((brick) => !isOutOfSpace(brick)).length;
  const wanted = Math.min(options.copies, Math.max(1, writing >= 2 ? writing : up.length));
  const sectors = data.length / sectorBytes;
  for (let at = 0; at < sectors;) {
    const sector = firstSector + at;
    const count = Math.min(sectors - at, sectorsPerGrain - (sector % sectorsPerGrain));
    const written = data.subarray(at * sectorBytes, (at + count) * sectorBytes);
    const key = chunkKey(cluster.storedOf(sector, written));
    const holders = bricks.filter((brick) => nodes.get(brick)?.store.chunks.has(key));
    const possible = new Set([...holders, ...unknown]);
    // A chunk may be missing if it was overwritten and collected before a late reply arrived.
    const isShort = possible.size < wanted || (mustBeApart && machines.count(possible) < 2);
    if (isShort && isNamed(cluster, key)) {
      const where = JSON.stringify(
        state.shards[shardOf(state.volumes[volumeName]!, Math.floor(sector / sectorsPerGrain))],
      );
      return `sector ${sector}: acknowledged with durable copies on bricks [${holders}] of ${wanted}; ${where}`;
    }
    at += count;
  }
  return null;
}
