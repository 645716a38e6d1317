import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { writePlacement } from "../../../brick/cluster/placement/placement.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { clusterOf } from "./cluster.ts";
import type { Trace } from "./trace.ts";

/** The paper's first table: how many files of the trace cannot be stored with one copy. */
export interface StoreResult {
  readonly failedFiles: number;
  readonly failedShare: number;
  readonly failedBytesShare: number;
  readonly chunks: number;
}

/** A part of a file, and the node that holds it. */
interface Piece {
  readonly node: number;
  readonly mb: number;
}

/** Stores one file. Returns null if it does not fit, in which case none of it is kept. */
export type StoreFile = (mb: number) => Piece[] | null;

/** The paper's fixed chunk size, and the largest chunk that a node accepts when it is asked. */
const fixedChunkMb = 4;
export const probedChunkMb = 12;

export function storeAll(trace: Trace, storeFile: StoreFile): StoreResult {
  let [failedFiles, failedMb, totalMb, chunks] = [0, 0, 0, 0];
  for (const mb of trace.files) {
    const pieces = storeFile(mb);
    totalMb += mb;
    chunks += pieces?.length ?? 0;
    if (pieces !== null) continue;
    failedFiles += 1;
    failedMb += mb;
  }
  const failedShare = failedFiles / trace.files.length;
  return { failedFiles, failedShare, failedBytesShare: failedMb / totalMb, chunks };
}

/** Tracks the free space of nodes in a Pastry hash ring. Objects go to the nearest node. */
class RingStore {
  readonly #prng: Prng;
  readonly #ring: readonly { place: number; node: number }[];
  readonly #free: number[];

  constructor({ nodes }: Trace, seed: number) {
    this.#prng = new Prng(seed);
    this.#free = [...nodes];
    this.#ring = nodes
      .map((_, node) => ({ place: this.#prng.unit(), node }))
      .sort((a, b) => a.place - b.place);
  }

  /** Picks a random ring position, and returns the nearest node with its free space. */
  lookUp(): Piece {
    const place = this.#prng.unit();
    let [from, to] = [0, this.#ring.length];
    while (from < to) {
      const middle = (from + to) >> 1;
      if (this.#ring[middle]!.place < place) from = middle + 1;
      else to = middle;
    }
    const after = this.#ring[from % this.#ring.length]!;
    const before = this.#ring.at(from - 1)!;
    const distanceTo = (other: number) => {
      const distance = Math.abs(place - other);
      return Math.min(distance, 1 - distance);
    };
    const { node } = distanceTo(before.place) < distanceTo(after.place) ? before : after;
    return { node, mb: this.#free[node]! };
  }

  take(piece: Piece): void {
    this.#free[piece.node]! -= piece.mb;
  }

  giveBack(pieces: readonly Piece[]): null {
    for (const { node, mb } of pieces) this.#free[node]! += mb;
    return null;
  }
}

/** PAST stores whole files. We assume that a node refuses files over half its free space. */
export function past(trace: Trace, seed: number): StoreFile {
  const store = new RingStore(trace, seed);
  return (mb) => {
    const { node, mb: freeMb } = store.lookUp();
    if (mb > freeMb / 2) return null;
    store.take({ node, mb });
    return [{ node, mb }];
  };
}

/** PeerStripe.0 uses 4 MB chunks. We assume that a second node is tried if the first is full. */
export function fixedChunks(trace: Trace, seed: number): StoreFile {
  const store = new RingStore(trace, seed);
  return (fileMb) => {
    const pieces: Piece[] = [];
    for (let left = fileMb; left > 0; left -= fixedChunkMb) {
      const mb = Math.min(fixedChunkMb, left);
      const found = [store.lookUp(), store.lookUp()].find((node) => node.mb >= mb);
      if (found === undefined) return store.giveBack(pieces);
      pieces.push({ node: found.node, mb });
      store.take(pieces.at(-1)!);
    }
    return pieces;
  };
}

/**
 * PeerStripe asks each node how much it accepts, and makes the next chunk that large. We assume
 * that a node offers at most 12 MB, and that the file fails after three full nodes in a row.
 */
export function probedChunks(trace: Trace, seed: number): StoreFile {
  const store = new RingStore(trace, seed);
  return (fileMb) => {
    const pieces: Piece[] = [];
    let without = 0;
    for (let left = fileMb; left > 0;) {
      const { node, mb: freeMb } = store.lookUp();
      const mb = Math.min(left, freeMb, probedChunkMb);
      without = mb > 0 ? 0 : without + 1;
      if (without === 3) return store.giveBack(pieces);
      if (mb <= 0) continue;
      pieces.push({ node, mb });
      store.take(pieces.at(-1)!);
      left -= mb;
    }
    return pieces;
  };
}

/** Placement gets fresh usage figures each time this share of the total space is written. */
const reportedShare = 1 / 500;

/**
 * END's write placement, with chunks as large as PeerStripe's. END's own are at most 64 KiB. Larger
 * chunks are the harder case, since they fit less well into the remaining space.
 */
export function endChunks(trace: Trace, seed: number): StoreFile {
  const prng = new Prng(seed);
  const key = Buffer.alloc(8);
  const free = [...trace.nodes];
  const reportEveryMb = reportedShare * trace.nodes.reduce((sum, mb) => sum + mb, 0);
  let state: ClusterState = clusterOf(trace.nodes);
  let unreportedMb = 0;
  return (fileMb) => {
    const pieces: Piece[] = [];
    for (let left = fileMb; left > 0; left -= probedChunkMb) {
      const mb = Math.min(left, probedChunkMb);
      const placement = writePlacement(state, { copies: 1 });
      const fits = (brick: number) => free[brick - 1]! >= mb;
      prng.fill(key);
      const taker = placement.firstOfOrder(key, 1).find(fits) ?? placement.order(key).find(fits);
      if (taker === undefined) {
        for (const piece of pieces) free[piece.node]! += piece.mb;
        return null;
      }
      free[taker - 1]! -= mb;
      pieces.push({ node: taker - 1, mb });
      unreportedMb += mb;
    }
    if (unreportedMb >= reportEveryMb) {
      state = clusterOf(trace.nodes, free);
      unreportedMb = 0;
    }
    return pieces;
  };
}
