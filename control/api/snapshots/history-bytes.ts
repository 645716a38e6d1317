import {
  type ClusterState,
  type JournalRecord,
  keptVolume,
  type SnapshotRecord,
} from "../../../brick/cluster/cluster-state.ts";
import type { BrickStats } from "../../node/brick-stats.ts";

type BranchPast = BrickStats["past"]["branches"][number];

/**
 * The bytes, before replication, that deleting a snapshot or journal would free. They are undefined
 * until the current primary of each of the volume's shards has counted them.
 */
export class HistoryBytes {
  readonly #state: ClusterState;
  readonly #shards: ReadonlySet<number>;
  readonly #branches: Map<number, BranchPast[]>;

  constructor(state: ClusterState, stats: Iterable<Pick<BrickStats, "past">>) {
    const counts = [...stats].map(({ past }) => past).filter((past) => !past.isShortened);
    this.#state = state;
    this.#shards = new Set(counts.flatMap(({ shards }) => shards));
    const branches = counts.flatMap((count) => count.branches);
    this.#branches = Map.groupBy(branches, ({ branch }) => branch);
  }

  /** The bytes that only this snapshot references. */
  ofSnapshot({ volumes }: Pick<SnapshotRecord, "volumes">): number | undefined {
    if (!this.#areCounted(Object.keys(volumes))) return undefined;
    let sum = 0;
    for (const { branch, generation } of Object.values(volumes)) {
      for (const { snapshotBytes } of this.#branches.get(branch) ?? [])
        sum += snapshotBytes.find(([at]) => at === generation)?.[1] ?? 0;
    }
    return sum;
  }

  /** The bytes that only the recovery points of this volume's journal reference. */
  ofJournal(uuid: string, { lines }: Pick<JournalRecord, "lines">): number | undefined {
    if (!this.#areCounted([uuid])) return undefined;
    let sum = 0;
    for (const branch of new Set(lines.map((line) => line.branch))) {
      for (const { recoveryPointBytes } of this.#branches.get(branch) ?? [])
        sum += recoveryPointBytes;
    }
    return sum;
  }

  #areCounted(uuids: readonly string[]): boolean {
    const volumes = uuids.flatMap((uuid) => keptVolume(this.#state, uuid) ?? []);
    return volumes.every(({ shards }) => shards.every((shard) => this.#shards.has(shard)));
  }
}
