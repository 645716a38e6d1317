import { strict as check } from "node:assert";
import { emptyClusterState } from "../../../control/state/cluster-machine.ts";
import { uuid } from "../../../control/state/testing/test-cluster.ts";
import type { SimHost } from "../../../test/sim/host/sim-host.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import type { Prng } from "../../host/prng.ts";
import { Calls } from "../../rpc/calls.ts";
import { type BrickNumber, MiB } from "../../sizes.ts";
import { Store } from "../../store/store.ts";
import { MapService } from "../map-service.ts";
import type { Entry } from "../messages/entry.ts";
import type { Replica } from "../replica/replica-state.ts";
import { FuzzUpkeep } from "./map-fuzz-upkeep.ts";

/** A brick's process, from one start to the next crash. */
export interface FuzzBrick {
  readonly brick: BrickNumber;
  readonly host: SimHost;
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
  host: SimHost,
  prng: Prng,
  committed: (replica: Replica, entry: Entry) => void,
): Promise<FuzzBrick> {
  const map = new MapService(host, new Calls(host), brick);
  map.onCommit.push(committed);
  const store = await Store.open(host, {
    capacityBytes: 128 * MiB,
    segmentBytes: 4 * MiB,
    participants: [map.log],
    identity: { clusterId: "00".repeat(16), brick, uuid: uuid(brick) },
  });
  host.network.setBoot(store.superblock.boot);
  check.ok(!store.damaged, `brick ${brick} has found a hole in its log`);
  await map.log.attach(store);
  for (const replica of map.replicas()) {
    check.ok(!replica.broken, `brick ${brick} cannot follow its log`);
  }
  const opened: FuzzBrick = {
    brick,
    host,
    store,
    map,
    // A write torn by a power cut is indistinguishable from later damage, so report it at random.
    cut: store.tornTail && prng.chance(0.5),
    state: emptyClusterState,
    upkeep: new FuzzUpkeep(() => opened.state, host, prng.fork()),
  };
  return opened;
}
