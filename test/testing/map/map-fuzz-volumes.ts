import { liveGeneration } from "../../../brick/cluster/branches.ts";
import type {
  ClusterState,
  PendingSnapshot,
  Point,
  SnapshotRecord,
  SnapshotVolume,
  VolumeRecord,
} from "../../../brick/cluster/cluster-state.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import type { ShardHistory } from "./map-history.ts";

const volumesMax = 3;
const snapshotsMax = 5;

/** The layers that a read goes through: the volume's own data, then its clone origins. */
export function pointsOf({ branch, origins }: VolumeRecord): readonly Point[] {
  return [{ branch, generation: liveGeneration }, ...origins];
}

/** The snapshot's entry for its volume. Snapshots in the fuzzer cover exactly one volume. */
function pointOf({ volumes }: Pick<SnapshotRecord, "volumes">): SnapshotVolume {
  return Object.values(volumes)[0]!;
}

/**
 * Randomly creates and deletes snapshots, clones and volumes, and rolls volumes back. A snapshot is
 * ready once every shard has advanced the volume's generation counter for it.
 */
export class FuzzVolumes {
  readonly counts = { snapshots: 0, clones: 0, rollbacks: 0, deleted: 0 };
  readonly #prng: Prng;
  readonly #histories: readonly ShardHistory[];
  readonly #state: () => ClusterState;
  readonly #change: (change: Partial<ClusterState>) => void;
  #idNext = 1;

  constructor(
    prng: Prng,
    histories: readonly ShardHistory[],
    state: () => ClusterState,
    change: (change: Partial<ClusterState>) => void,
  ) {
    this.#prng = prng;
    this.#histories = histories;
    this.#state = state;
    this.#change = change;
  }

  get volumes(): VolumeRecord[] {
    return Object.values(this.#state().volumes);
  }

  /** The generation that the volume's pending snapshot starts, or 0 if none is pending. */
  cutting(branch: number): number {
    const points = Object.values(this.#state().pendingSnapshots).map(pointOf);
    return points.find((point) => point.branch === branch)?.generation ?? 0;
  }

  /** For every volume and ready snapshot, the layers (branch and generation) that it reads. */
  readers(): (readonly Point[])[] {
    return [...this.snapshotReaders(), ...this.volumes.map(pointsOf)];
  }

  snapshotReaders(): (readonly Point[])[] {
    const points = this.#snapshots.map(pointOf);
    return points.map(({ branch, generation, origins }) => [{ branch, generation }, ...origins]);
  }

  get #snapshots(): readonly SnapshotRecord[] {
    return this.#state().snapshots;
  }

  step(chainChance: number): void {
    this.#endCuts();
    if (this.#prng.chance(chainChance)) {
      this.#extendChain();
      return;
    }
    const volume = this.#prng.pick(this.volumes);
    const snapshot = this.#snapshots.length > 0 ? this.#prng.pick(this.#snapshots) : undefined;
    const actions = [
      ...Array.from({ length: 8 }, () => () => this.#snapshot(volume)),
      ...Array.from({ length: 4 }, () => () => snapshot && this.#deleteSnapshot(snapshot)),
      ...Array.from({ length: 2 }, () => () => snapshot && this.#clone(snapshot)),
      () => snapshot && this.#rollBack(volume, snapshot),
      () => this.#deleteVolume(volume),
    ];
    this.#prng.pick(actions)();
  }

  /**
   * Lengthens a chain of clone origins: snapshots the last volume, or rolls it back to that
   * snapshot. Most of these snapshots are then deleted, so that only a clone reads their data. The
   * others keep the data of distant origins alive, which would show through if an unmap failed to
   * hide it.
   */
  #extendChain(): void {
    const volume = this.volumes.at(-1)!;
    const snapshot = this.#snapshots.findLast((taken) => pointOf(taken).branch === volume.branch);
    if (snapshot === undefined) {
      this.#snapshot(volume);
      return;
    }
    this.#rollBack(volume, snapshot);
    if (this.#snapshots.length < 3) return;
    this.#deleteSnapshot(this.#prng.chance(0.2) ? this.#snapshots[0]! : snapshot);
  }

  #endCuts(): void {
    for (const cut of Object.values(this.#state().pendingSnapshots)) {
      const point = pointOf(cut);
      const isCut = this.#histories.every((history) => history.cutOf(point) !== undefined);
      const isWanted = this.volumes.some(({ branch }) => branch === point.branch);
      const isGivenUp = !isWanted || this.#prng.chance(0.05);
      if (!isGivenUp && !isCut) continue;
      const { [cut.id]: _, ...pendingSnapshots } = this.#state().pendingSnapshots;
      const taken = { ...cut, scheduled: false, takenMs: 0, lockedUntilMs: 0 };
      const snapshots = isGivenUp ? [] : [taken];
      this.#change({ pendingSnapshots, snapshots: [...this.#snapshots, ...snapshots] });
      if (!isGivenUp) this.counts.snapshots += 1;
    }
  }

  #snapshot(volume: VolumeRecord): void {
    const { pendingSnapshots, volumes } = this.#state();
    if (this.#snapshots.length >= snapshotsMax || this.cutting(volume.branch) > 0) return;
    const id = `snapshot-${this.#idNext}`;
    this.#idNext += 1;
    const next = { ...volume, generation: volume.generation + this.#prng.between(1, 2) };
    const cut = { id, name: id, volumes: { [volume.uuid]: next } } as unknown as PendingSnapshot;
    this.#change({
      volumes: { ...volumes, [volume.name]: next },
      pendingSnapshots: { ...pendingSnapshots, [id]: cut },
    });
  }

  #deleteSnapshot(deleted: SnapshotRecord): void {
    this.#change({ snapshots: this.#snapshots.filter((snapshot) => snapshot !== deleted) });
    this.counts.deleted += 1;
  }

  /** Starts a new line of history for the volume from the snapshot, as a clone or rollback does. */
  #begin(volume: VolumeRecord, snapshot: SnapshotRecord): void {
    const from = pointOf(snapshot);
    const { branchNext: branch, volumes } = this.#state();
    const { generation, origins } = from;
    const begun = {
      branch,
      generation: 1,
      origins: [{ branch: from.branch, generation }, ...origins],
    };
    const changed = { ...volumes, [volume.name]: { ...volume, ...begun } };
    this.#change({ volumes: changed, branchNext: branch + 1 });
  }

  #clone(snapshot: SnapshotRecord): void {
    const name = `clone-${this.#idNext}`;
    if (this.volumes.length >= volumesMax) return;
    const uuid = String(this.#idNext).padStart(32, "0");
    this.#begin({ ...this.volumes[0]!, name, uuid }, snapshot);
    this.#idNext += 1;
    this.counts.clones += 1;
  }

  #rollBack(volume: VolumeRecord, snapshot: SnapshotRecord): void {
    this.#begin(volume, snapshot);
    this.counts.rollbacks += 1;
  }

  /** Deletes a volume and its snapshots. Its clones remain. */
  #deleteVolume({ name, uuid }: VolumeRecord): void {
    if (this.volumes.length === 1) return;
    const { [name]: _, ...volumes } = this.#state().volumes;
    const snapshots = this.#snapshots.filter((snapshot) => snapshot.volumes[uuid] === undefined);
    this.#change({ volumes, snapshots });
  }

  /** Records a new gateway's epoch, from which a shard that falls back makes its fence again. */
  attach({ uuid }: VolumeRecord, epoch: number): void {
    const attachment = { brick: 0, boot: 0, epoch };
    this.#change({ attachments: { ...this.#state().attachments, [uuid]: attachment } });
  }

  /** Abandons all pending snapshots. */
  endAllCuts(): void {
    this.#change({ pendingSnapshots: {} });
  }
}
