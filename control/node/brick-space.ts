import { z } from "zod";
import { type ClusterState, keptVolumes } from "../../brick/cluster/cluster-state.ts";
import type { MapService } from "../../brick/map/map-service.ts";
import { pauseFor } from "../../brick/platform/pause.ts";
import type { Platform } from "../../brick/platform/platform.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import { json, message } from "../../brick/rpc/message.ts";
import type { Gc } from "../../brick/upkeep/gc/gc.ts";
import { branchesWrittenBy } from "../../brick/upkeep/gc/reading-lines.ts";
import { type Amount, addTo } from "../../brick/upkeep/gc/snapshot-space.ts";
import type { Control } from "../control.ts";

/**
 * A brick's part of the answer to "who holds the space?": the sums of the shards that it leads. It
 * first counts again what has changed. If that takes long, it answers from its last count.
 */

const waitMsMax = 400;
const pollMs = 20;
const count = z.number().min(0);

const brickSpace = z.object({
  shards: z.array(count),
  /** The figures include all that happened before the request. */
  isCurrent: z.boolean(),
  /** A volume's branch, and the bytes on bricks of its data, its history and what it shares. */
  volumes: z.array(z.tuple([count, count, count, count])),
  sharedBytes: count,
  /** What the deletion in the request would free. It may be more if `isShortened`. */
  freedBytes: count,
  isShortened: z.boolean(),
});
export type BrickSpace = z.infer<typeof brickSpace>;

/** Asks who holds the space in a brick's shards, and what deleting some snapshots would free. */
export const brickSpaceMessage = message({
  type: 75,
  level: 2,
  request: json(z.object({ stateVersion: count, deleted: z.array(z.string()) })),
  reply: json(brickSpace),
  timeoutMs: 2000,
});

interface SpaceSources {
  readonly number: number;
  readonly platform: Platform;
  readonly calls: Calls;
  readonly control: Control;
  readonly map: MapService;
  readonly gc: Pick<Gc, "recountSpace" | "pastSpace" | "dataBytes">;
}

export function serveSpace(node: SpaceSources): void {
  const { clock } = node.platform;
  node.calls.handle(brickSpaceMessage, async ({ stateVersion, deleted }, reply) => {
    const endMs = clock.nowMs() + waitMsMax;
    const until = async (holds: () => boolean) => {
      while (!holds() && clock.nowMs() < endMs) await pauseFor(clock, pollMs);
      return holds();
    };
    const isKnown = await until(() => node.control.state().version >= stateVersion && leads(node));
    const isCurrent = (await until(node.gc.recountSpace())) && isKnown;
    const state = node.control.state();
    const { shards, spaces } = node.gc.pastSpace();
    const [gone, exist] = [new Set(deleted), new Set(state.snapshots.map(({ id }) => id))];
    const freed = gone.size === 0 ? [] : spaces.map((space) => space.freedBy(gone, exist));
    reply({
      shards: [...shards],
      isCurrent,
      volumes: gone.size === 0 ? volumesAt(node, state) : [],
      sharedBytes: spaces.reduce((sum, { shared }) => sum + shared.storedBytes, 0),
      freedBytes: freed.reduce((sum, bytes) => sum + bytes, 0),
      isShortened: freed.some((bytes, at) => bytes > 0 && spaces[at]!.isShortened),
    });
  });
}

/** False while the brick takes a shard over. */
function leads({ number, control, map }: SpaceSources): boolean {
  return map.led().length === control.state().shards.filter((it) => it.primary === number).length;
}

function volumesAt({ map, gc }: SpaceSources, state: ClusterState): BrickSpace["volumes"] {
  const none = (): Amount => ({ bytes: 0, storedBytes: 0 });
  const [data, history] = [new Map<string, Amount>(), new Map<string, Amount>()];
  const shared = new Map<number, Amount>();
  /** The present data that no count has seen are their writer's own, in plain copies. */
  const unseen = map.mappedBytes();
  for (const space of gc.pastSpace().spaces) {
    const { branch } = space.readers;
    unseen.set(branch, (unseen.get(branch) ?? 0) - space.presentBytes);
    addTo(shared.getOrInsertComputed(branch, none), space.shared);
    for (const [{ uuid }, own] of space.own) {
      addTo(data.getOrInsertComputed(uuid, none), own.data);
      addTo(history.getOrInsertComputed(uuid, none), own.history);
    }
  }
  const visible = gc.dataBytes();
  return keptVolumes(state).flatMap((volume): BrickSpace["volumes"] => {
    const { uuid, branch, origins, copies } = volume;
    const own = data.get(uuid) ?? none();
    for (const written of branchesWrittenBy(volume)) {
      const bytes = unseen.get(written) ?? 0;
      addTo(own, { bytes, storedBytes: bytes * copies });
    }
    // A count stops at the second volume that reads a sector. So what one shares is the rest of its
    // data, at the mean cost of the shared data that it may read.
    const near = none();
    for (const point of [volume, ...origins]) addTo(near, shared.get(point.branch) ?? none());
    const restBytes = Math.min(near.bytes, (visible.get(branch) ?? 0) - own.bytes);
    const sharedBytes = restBytes > 0 ? (restBytes * near.storedBytes) / near.bytes : 0;
    const parts = [own.storedBytes, history.get(uuid)?.storedBytes ?? 0, sharedBytes];
    const [a = 0, b = 0, c = 0] = parts.map((bytes) => Math.max(0, Math.round(bytes)));
    return a + b + c === 0 ? [] : [[branch, a, b, c]];
  });
}
