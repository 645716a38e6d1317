import {
  brickOf,
  type ClusterState,
  type DeletedVolume,
  keptVolumes,
  type VolumeRecord,
  volumeCalled,
} from "../../../brick/cluster/cluster-state.ts";
import { pinsOfShard } from "../../../brick/cluster/placement/pins.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { withReliefFor } from "../bricks/growth.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { brickNumber, type CommandIn, plainCommand } from "../command-row.ts";
import { bricksText } from "../counted-text.ts";
import { withShardsFixed } from "../shards/shard-choice.ts";
import { volumeName } from "../values.ts";
import { unknownVolume, withNewPlacement } from "./volume-commands.ts";

/**
 * The most bricks that the volumes sharing one map shard may be pinned to. Each such brick holds a
 * replica of the shard, and more replicas would make small writes slow.
 */
export const pinsPerShardMax = 8;

export const pinCommands = {
  /** Pins a full copy of the volume to the brick. Null removes the pin. */
  pinVolume: plainCommand(pinVolume, { name: volumeName, brick: brickNumber.nullable() }),
};
type CommandOf<Type> = CommandIn<typeof pinCommands, Type>;

function pinVolume(state: ClusterState, { name, brick: number }: CommandOf<"pinVolume">): Applied {
  const volume = volumeCalled(state, name);
  if (volume === undefined) return unknownVolume(state, number === null ? "unpin" : "pin", name);
  const relieved = withReliefFor(state, volume.pin);
  if (number === null) {
    if (volume.pin !== undefined) return done(withNewPlacement(relieved, withoutPin(volume)));
    return refuse(state, "no_change", `volume ${name} has no pinned copy`);
  }
  if (volume.pin === number) {
    return refuse(state, "no_change", `volume ${name} is already pinned to brick ${number}`);
  }
  const after = withShardsFixed(relieved, volume, number);
  const fixed = after.volumes[volume.name]!;
  const wrong = wrongPin(after, fixed, number);
  if (wrong === null) return done(withNewPlacement(after, { ...fixed, pin: number }));
  const message = `cannot pin volume ${name} to brick ${number}: ${wrong}`;
  return refuse(state, isThere(state, number) ? "bad_value" : "unknown", message);
}

function isThere(state: ClusterState, number: BrickNumber): boolean {
  return (brickOf(state, number)?.status ?? "removed") !== "removed";
}

/** Returns why the volume cannot be pinned to the brick, or null if it can. */
function wrongPin(
  state: ClusterState,
  { shards, dataFragments }: VolumeRecord,
  number: BrickNumber,
): string | null {
  if (dataFragments !== undefined) return "it has an erasure code; turn the code off first";
  const brick = brickOf(state, number);
  const fits = Object.values(state.bricks)
    .filter(({ status, spare }) => (status === "up" || status === "down") && !spare)
    .map((candidate) => candidate.number);
  const choose = `choose one of ${bricksText(fits)}`;
  if (brick === undefined || !isThere(state, number)) return `there is no such brick; ${choose}`;
  if (brick.spare) return `it is a spare, which holds no data; ${choose}`;
  if (!fits.includes(number)) return `it is ${brick.status}; ${choose}`;
  for (const shard of shards) {
    const pins = pinsOfShard(state, shard);
    if (pins.includes(number) || pins.length < pinsPerShardMax) continue;
    return `volumes that share its part of the address map are already pinned to ${pins.length} bricks, which is the limit; choose one of ${bricksText(pins)}`;
  }
  return null;
}

/** Unpins all volumes from a brick that is being drained or removed. */
export function withoutPinsOn(state: ClusterState, number: BrickNumber): ClusterState {
  const there = keptVolumes(state).filter(({ pin }) => pin === number);
  return there.reduce((after, volume) => withNewPlacement(after, withoutPin(volume)), state);
}

function withoutPin<Kept extends VolumeRecord | DeletedVolume>({ pin: _pin, ...volume }: Kept) {
  return volume;
}
