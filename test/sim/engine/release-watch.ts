import { isReleasable, noOwner, type OwnedKey } from "../../../brick/chunk/owner.ts";
import { isPastBranch, ownBranch } from "../../../brick/cluster/branch-numbers.ts";
import { Branches } from "../../../brick/cluster/branches.ts";
import { mayGetReleases } from "../../../brick/cluster/epochs.ts";
import { recordsOfGrain } from "../../../brick/map/replica/grain-records.ts";
import { readPartOf } from "../../../brick/map/replica/needed-records.ts";
import type { Replica } from "../../../brick/map/replica/replica-state.ts";
import { leadingRole } from "../../../brick/map/replica/requests.ts";
import { isLeadConfirmed } from "../../../brick/map/replica/upkeep-changes.ts";
import { decodeGrain, type Extent, hasStoredChunk } from "../../../brick/map/table/grain.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { keyName } from "../../../brick/store/index/chunk-index.ts";
import type { BrickNode } from "../../../control/node/brick-node.ts";
import type { SimBricks } from "./sim-bricks.ts";

interface Place {
  readonly shard: number;
  readonly branch: number;
  readonly grain: number;
}

/**
 * A wrong release costs one copy, which healing soon replaces, so reads would hardly ever show it.
 * This checks the rules of docs/internals/garbage.md themselves:
 *
 * - An owner is in one grain, and no longer in the map when its release arrives.
 * - A brick drops no chunk for which a record lists it.
 * - At a brick that would obey a release, a listed chunk has its extent's owner or none.
 */
export class ReleaseWatch {
  /** The releases that bricks have obeyed, and those of chunks that they kept. */
  readonly counts = { released: 0, kept: 0 };
  readonly #cluster: SimBricks;
  readonly #violated: (what: string) => void;
  /** A brick that has lost a copy may store the chunk anew, for another owner. */
  readonly #isHarmed: (brick: BrickNumber) => boolean;
  readonly #branches = new Branches();
  /** For each chunk, the grains that have ever named it. */
  readonly #places = new Map<string, Map<string, Place>>();
  readonly #placeOfOwner = new Map<number, string>();

  constructor(
    cluster: SimBricks,
    violated: (what: string) => void,
    isHarmed = (_brick: BrickNumber) => false,
  ) {
    this.#cluster = cluster;
    this.#violated = violated;
    this.#isHarmed = isHarmed;
    for (const node of cluster.nodes.values()) this.#watch(node);
    cluster.onStarted.push((node) => this.#watch(node));
  }

  /** Checks the owners of all chunks that several grains have named. */
  checkOwners(): void {
    const shared = [...this.#places.values()].filter(({ size }) => size > 1);
    for (const [name, place] of new Map(shared.flatMap((places) => [...places]))) {
      for (const { extent, primary } of this.#readExtents(place)) {
        for (const brick of extent.holders) {
          const store = this.#cluster.nodes.get(brick)?.store;
          if (!store?.protection.obeysReleases || this.#isHarmed(brick)) continue;
          const owner = store.chunks.ownerOf(extent.key);
          if (!isReleasable(owner) || owner === extent.owner) continue;
          if (!mayGetReleases(primary.control.state(), brick)) continue;
          this.#violated(`${name} lists brick ${brick}, which knows only of another owner`);
        }
      }
    }
  }

  #watch(node: BrickNode): void {
    node.map.onReplaced.push((replica, { key, made }) => {
      if (replica.role.is !== "primary") return;
      const branch = isPastBranch(key.branch) ? ownBranch(key.branch) : key.branch;
      const place = { shard: replica.shard, branch, grain: key.grain };
      for (const extent of decodeGrain(made)!.extents.filter(hasStoredChunk))
        this.#note(extent, place);
    });
    const { marks, chunks } = node.store;
    const release = marks.release.bind(marks);
    marks.release = (epoch, released, pinned) => {
      const stored = released.filter(({ key }) => chunks.has(key));
      const keptBytes = release(epoch, released, pinned);
      for (const chunk of stored) this.#checkRelease(node.number, chunk, !chunks.has(chunk.key));
      return keptBytes;
    };
  }

  #note({ key, owner }: OwnedKey, place: Place): void {
    const name = `branch ${place.branch} grain ${place.grain}`;
    const places = this.#places.get(keyName(key)) ?? new Map<string, Place>();
    this.#places.set(keyName(key), places.set(name, place));
    if (owner === noOwner) return;
    const first = this.#placeOfOwner.get(owner) ?? name;
    if (first !== name) this.#violated(`${name} has the owner of ${first}`);
    this.#placeOfOwner.set(owner, name);
  }

  #checkRelease(brick: BrickNumber, { key, owner }: OwnedKey, isDropped: boolean): void {
    this.counts[isDropped ? "released" : "kept"] += 1;
    for (const [name, place] of this.#places.get(keyName(key)) ?? []) {
      if (!isDropped && name !== this.#placeOfOwner.get(owner)) continue;
      for (const { extent } of this.#readExtents(place)) {
        if (!extent.key.equals(key)) continue;
        if (owner !== noOwner && extent.owner === owner)
          this.#violated(`${name} has an owner that was released`);
        if (isDropped && extent.holders.includes(brick) && !this.#isHarmed(brick)) {
          this.#violated(`brick ${brick} has dropped a chunk of ${name}`);
        }
      }
    }
  }

  /** The grain's extents in copies that somebody reads. None while its shard has no primary. */
  *#readExtents({ shard, branch, grain }: Place): Iterable<{ extent: Extent; primary: BrickNode }> {
    for (const primary of this.#cluster.nodes.values()) {
      const replica = primary.map.log.get(shard);
      if (replica === undefined || !leadsNow(replica)) continue;
      for (const record of recordsAt(replica, branch, grain)) {
        const read = readPartOf(replica, this.#branches, primary.control.state(), record);
        for (const extent of read?.extents ?? [])
          if (!extent.dataFragments) yield { extent, primary };
      }
    }
  }
}

/** The successor of a primary without a lease may have released its chunks. */
export function leadsNow(replica: Replica): boolean {
  return isLeadConfirmed(replica) && leadingRole(replica) !== null;
}

/** A grain in transit to another shard has no past. */
function recordsAt(replica: Replica, branch: number, grain: number) {
  if (branch === ownBranch(branch)) return recordsOfGrain(replica, branch, grain);
  const found = replica.table.lookup(replica.shard, replica.metadata.incarnation, branch, grain, 1);
  return found.map((record) => ({ ...record, branch, generation: 0 }));
}
