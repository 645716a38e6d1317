import { strict as check } from "node:assert";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { MapService } from "../../../brick/map/map-service.ts";
import type { Entry } from "../../../brick/map/messages/entry.ts";
import type { Replica } from "../../../brick/map/replica/replica-state.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import { Calls } from "../../../brick/rpc/calls.ts";
import { type BrickNumber, MiB } from "../../../brick/sizes.ts";
import { Store } from "../../../brick/store/store.ts";
import { emptyClusterState } from "../../../control/state/cluster-machine.ts";
import { uuid } from "../../../control/state/testing/test-cluster.ts";
import type { SimPlatform } from "../../sim/platform/sim-platform.ts";
import { FuzzUpkeep } from "./map-fuzz-upkeep.ts";

/** A brick's process, from one start to the next crash. */
export interface FuzzBrick {
  readonly brick: BrickNumber;
  readonly platform: SimPlatform;
  readonly store: Store;
  readonly map: MapService;
  /** Whether the brick announces a truncated log. If not, only its replicas report the damage. */
  readonly cut: boolean;
  /** The newest cluster state that the brick has received. */
  state: ClusterState;
  readonly upkeep: FuzzUpkeep;
}

/** Starts a brick, and checks that it can read what it has logged. */
export async function openBrick(
  brick: BrickNumber,
  platform: SimPlatform,
  prng: Prng,
  committed: (replica: Replica, entry: Entry) => void,
): Promise<FuzzBrick> {
  const map = new MapService(platform, new Calls(platform), brick);
  map.onCommit.push(committed);
  const store = await Store.open(platform, {
    capacityBytes: 128 * MiB,
    segmentBytes: 4 * MiB,
    participants: [map.log],
    identity: { clusterId: "00".repeat(16), brick, uuid: uuid(brick) },
  });
  platform.network.setBoot(store.superblock.boot);
  check.deepEqual(store.damage, [], `brick ${brick} has found a hole in its log`);
  // Half of the torn writes stand for damage at the end of the log.
  if (store.tornTail && prng.chance(0.5)) store.superblock.damaged = true;
  const cut = store.damaged && prng.chance(0.5);
  await map.log.attach(store);
  for (const replica of map.replicas()) {
    check.ok(!replica.broken, `brick ${brick} cannot follow its log`);
  }
  const opened: FuzzBrick = {
    brick,
    platform,
    store,
    map,
    cut,
    state: emptyClusterState,
    upkeep: new FuzzUpkeep(() => opened.state, platform, prng.fork()),
  };
  return opened;
}
