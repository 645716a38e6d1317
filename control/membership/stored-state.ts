import { haveSameReaders } from "../../brick/cluster/branches.ts";
import { type ClusterState, replicasOf } from "../../brick/cluster/cluster-state.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { emptyClusterState } from "../state/cluster-machine.ts";

/**
 * A backup replica logs map entries even while it lags in Raft. If a quorum is forced from such a
 * brick, the cluster state goes back but the map does not. A deleted snapshot or a destroyed volume
 * would return without the records that its primary has dropped since, and would read as zeros.
 *
 * So a primary gives a record up only when all replicas of its shards have the reason in their Raft
 * logs. A forced quorum continues from the newest log among the survivors, which then has it too.
 * Each lease says how far those logs reach, and this class finds a state that they all contain.
 */
export class StoredState {
  #stored = emptyClusterState;
  #newest = { state: emptyClusterState, index: 0 };
  /** The state that is awaited. It stays while newer ones come, or a busy log would outrun it. */
  #awaited = this.#newest;
  #granted = { stateVersion: 0, storedIndex: 0 };

  /** The state whose readers must keep their records too. Null if that is the newest one. */
  get older(): ClusterState | null {
    return this.#stored === this.#newest.state ? null : this.#stored;
  }

  /** A Raft log that reaches `index` contains `state`. */
  noteState(state: ClusterState, index: number): void {
    this.#newest = { state, index };
    this.#advance();
  }

  /** A leader that does not tell `storedIndex` holds nothing back. */
  noteLease(stateVersion: number, storedIndex = Number.POSITIVE_INFINITY): void {
    this.#granted = { stateVersion, storedIndex };
    this.#advance();
  }

  #advance(): void {
    const [newest, { stateVersion, storedIndex }] = [this.#newest, this.#granted];
    // The index says nothing of the replicas that had left by `stateVersion`.
    const isUsable = newest.state.version >= stateVersion;
    const reached = [newest, this.#awaited].find(({ index }) => isUsable && index <= storedIndex);
    if (reached && reached.state.version > this.#stored.version) this.#stored = reached.state;
    if (haveSameReaders(this.#stored, newest.state)) this.#stored = newest.state;
    if (this.#awaited.state.version <= this.#stored.version) this.#awaited = newest;
  }
}

const replicasByPrimary = new WeakMap<ClusterState["shards"], Map<BrickNumber, Set<BrickNumber>>>();

/** The bricks that get map entries from this primary. */
export function replicasLedBy({ shards }: ClusterState, primary: BrickNumber): Set<BrickNumber> {
  if (!replicasByPrimary.has(shards)) {
    const led = [...Map.groupBy(shards, (shard) => shard.primary)];
    const sets = led.map(([brick, some]) => [brick, new Set(some.flatMap(replicasOf))] as const);
    replicasByPrimary.set(shards, new Map(sets));
  }
  return replicasByPrimary.get(shards)!.get(primary) ?? new Set();
}
