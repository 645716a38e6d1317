import {
  brickOf,
  type ClusterState,
  type DeletedVolume,
  keptVolumes,
  shardsOfFamily,
  type VolumeRecord,
  volumeCalled,
} from "../../brick/cluster/cluster-state.ts";
import { homesOfShard } from "../../brick/cluster/pins.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { type Applied, done, refuse } from "./command-result.ts";
import type { CommandOf } from "./commands.ts";
import { bricksText } from "./counted-text.ts";
import { unknownVolume, withOtherKeeping } from "./volume-commands.ts";

/**
 * Volumes share the shards of the address map, and each shard has a replica on every home. More
 * replicas would make small writes slow.
 */
export const homesPerShardMax = 8;

export function setHome(state: ClusterState, command: CommandOf<"setHome">): Applied {
  const { name, brick: number } = command;
  const volume = volumeCalled(state, name);
  if (volume === undefined) return unknownVolume(state, "change the home of", name);
  if (number === null) {
    if (volume.home !== undefined) return done(withOtherKeeping(state, withoutHome(volume)));
    return refuse(state, "no_change", `volume ${name} has no home`);
  }
  if (volume.home === number) {
    return refuse(state, "no_change", `volume ${name} has its home on brick ${number} already`);
  }
  const wrong = wrongHome(state, volume, number);
  if (wrong === null) return done(withOtherKeeping(state, { ...volume, home: number }));
  const message = `volume ${name} cannot have its home on brick ${number}: ${wrong}`;
  return refuse(state, isThere(state, number) ? "bad_value" : "unknown", message);
}

function isThere(state: ClusterState, number: BrickNumber): boolean {
  return (brickOf(state, number)?.status ?? "removed") !== "removed";
}

/** Why the brick cannot be the volume's home; null: it can. */
function wrongHome(
  state: ClusterState,
  { family }: VolumeRecord,
  number: BrickNumber,
): string | null {
  const brick = brickOf(state, number);
  const fits = Object.values(state.bricks)
    .filter(({ status, spare }) => (status === "up" || status === "down") && !spare)
    .map((one) => one.number);
  const choose = `choose one of ${bricksText(fits)}`;
  if (brick === undefined || !isThere(state, number)) return `there is no such brick; ${choose}`;
  if (brick.spare) return `it is a spare, which holds no data; ${choose}`;
  if (!fits.includes(number)) return `it is ${brick.status}; ${choose}`;
  for (const shard of shardsOfFamily(state, family)) {
    const homes = homesOfShard(state, shard);
    if (homes.includes(number) || homes.length < homesPerShardMax) continue;
    return `volumes that share its part of the address map have ${homes.length} homes already, which is the most; choose one of ${bricksText(homes)}`;
  }
  return null;
}

/** No volume has its home on the brick any more, because that is removed. */
export function withoutHomesOn(state: ClusterState, number: BrickNumber): ClusterState {
  const there = keptVolumes(state).filter(({ home }) => home === number);
  return there.reduce((after, volume) => withOtherKeeping(after, withoutHome(volume)), state);
}

function withoutHome<Kept extends VolumeRecord | DeletedVolume>({ home: _home, ...volume }: Kept) {
  return volume;
}
