import { isIntact } from "../../../brick/chunk/fragment.ts";
import { segmentPath } from "../../../brick/log/segment-files.ts";
import { type Extent, hasStoredChunk } from "../../../brick/map/table/grain.ts";
import { partsOf } from "../../../brick/map/table/stored-parts.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { BrickStopped } from "../platform/sim-clock.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { isRead, ledRecords } from "./copies.ts";

/** Good bytes are hashed again after this time. Their index entry and file are checked always. */
const hashedKeptMs = 10_000;

export interface BadCopy {
  /** Stays the same while the copy is bad. */
  readonly name: string;
  readonly isCutOff: boolean;
  readonly what: string;
}

/**
 * Compares the copies that the map lists on running bricks with the bytes on their disks, which no
 * brick can do at once. Injected rot counts only from when its brick has met it, and so has marked
 * the chunk in its index.
 */
export class ListedCopies {
  readonly #cluster: SimCluster;
  readonly #mayHaveRot: (brick: BrickNumber) => boolean;
  readonly #hashed = new Set<string>();
  #hashedSinceMs = 0;

  constructor(cluster: SimCluster, mayHaveRot = (_brick: BrickNumber) => false) {
    this.#cluster = cluster;
    this.#mayHaveRot = mayHaveRot;
  }

  /** The bad copies of data that anything reads, in all shards that have a primary. */
  all(): BadCopy[] {
    const { state } = this.#cluster;
    return [...ledRecords(this.#cluster)].flatMap(({ replica, entry }) => {
      const bad = entry.value.extents.flatMap((extent) => this.of(entry, extent));
      return bad.length > 0 && isRead(replica, state, entry) ? bad : [];
    });
  }

  first(): string | null {
    try {
      return this.all()[0]?.what ?? null;
    } catch (error) {
      // A brick's index failed during the look-up.
      if (error instanceof BrickStopped) return error.message;
      throw error;
    }
  }

  of({ branch, grain }: { branch: number; grain: number }, extent: Extent): BadCopy[] {
    const bad: BadCopy[] = [];
    for (const { key, holders } of hasStoredChunk(extent) ? partsOf(extent) : []) {
      for (const brick of holders) {
        const fault = this.#faultOf(brick, key);
        if (fault === null) continue;
        const chunk = key.toString("hex", 0, 6);
        const what = `branch ${branch} grain ${grain} lists ${chunk} on brick ${brick}, but ${fault}`;
        bad.push({ name: `${chunk} on ${brick}`, isCutOff: fault === "its file is short", what });
      }
    }
    return bad;
  }

  #faultOf(brick: BrickNumber, key: Buffer) {
    const { nodes, world } = this.#cluster;
    const machine = world.machine(brick);
    const entry = machine.isFrozen ? undefined : nodes.get(brick)?.store.chunks.locate(key);
    if (entry === undefined) return null;
    if (entry === null) return "its index lacks it";
    if (entry.damaged) return "it is marked as damaged";
    const { segment, offsetBytes, lengthBytes } = entry;
    const file =
      machine.disk.file(segmentPath(segment, true)) ?? machine.disk.file(segmentPath(segment));
    if (file === undefined) return "its file is gone";
    if (file.sizeBytes < offsetBytes + lengthBytes) return "its file is short";
    if (this.#mayHaveRot(brick)) return null;
    if (world.clock.nowMs - this.#hashedSinceMs >= hashedKeptMs) {
      this.#hashed.clear();
      this.#hashedSinceMs = world.clock.nowMs;
    }
    const name = `${key.toString("latin1")} ${brick} ${machine.bootCount} ${segment} ${offsetBytes}`;
    if (this.#hashed.has(name)) return null;
    if (!isIntact(key, file.read(offsetBytes, lengthBytes))) return "its file has other bytes";
    this.#hashed.add(name);
    return null;
  }
}

/** Describes each copy that the map lists on a running brick, and that is not on its disk. */
export function badCopies(cluster: SimCluster): string[] {
  return new ListedCopies(cluster).all().map(({ what }) => what);
}
