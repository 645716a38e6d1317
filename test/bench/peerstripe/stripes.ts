import {
  lastingPlacement,
  type Placement,
  repairPlacement,
} from "../../../brick/cluster/placement/placement.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { clusterOf } from "./cluster.ts";
import { probedChunkMb } from "./stores.ts";
import type { Trace } from "./trace.ts";

/**
 * The paper's second and third tables: availability and rebuild cost with erasure codes or copies.
 * END's placement chooses the nodes. As in the paper, a chunk is coded into `data + parity`
 * fragments, of which any `data` restore it. Plain copies are the case data = 1.
 */
export interface Code {
  readonly name: string;
  readonly data: number;
  readonly parity: number;
}

export const codes = {
  none: { name: "no code", data: 1, parity: 0 },
  copies: { name: "2 copies", data: 1, parity: 1 },
  xor: { name: "2+1", data: 2, parity: 1 },
  double: { name: "2+2", data: 2, parity: 2 },
} as const satisfies Record<string, Code>;

export interface Stripes {
  readonly code: Code;
  /** For each stripe, the index of the file that it belongs to. */
  readonly files: readonly number[];
  readonly chunksMb: readonly number[];
  /** The nodes of all stripes, concatenated. */
  readonly members: Uint16Array;
}

/** The codes need up to twice the space of the data, so every variant gets nodes twice as large. */
const spaceFactor = 2;

function wideNodes({ nodes }: Trace): number[] {
  return nodes.map((mb) => mb * spaceFactor);
}

/** Places the stripes of the widest code. `narrowedTo` derives those of the others from them. */
export function placeStripes(trace: Trace, seed: number): Stripes {
  const code = codes.double;
  const files: number[] = [];
  const chunksMb: number[] = [];
  for (const [file, fileMb] of trace.files.entries()) {
    for (let left = fileMb; left > 0; left -= probedChunkMb) {
      files.push(file);
      chunksMb.push(Math.min(left, probedChunkMb));
    }
  }
  const width = code.data + code.parity;
  const members = new Uint16Array(files.length * width);
  const placement = lastingPlacement(clusterOf(wideNodes(trace)), width);
  for (const stripe of files.keys()) {
    const order = placement.firstOfOrder(keyOf(seed, stripe), width);
    members.set(
      order.map((brick) => brick - 1),
      stripe * width,
    );
  }
  return { code, files, chunksMb, members };
}

/**
 * The same chunks on the first nodes of each stripe, which saves ranking all nodes again. Placement
 * weighs nodes a little differently for each width, but among 500 nodes by less than 1 %.
 */
export function narrowedTo(code: Code, wide: Stripes): Stripes {
  const width = code.data + code.parity;
  const wideWidth = wide.code.data + wide.code.parity;
  return { ...wide, code, members: wide.members.filter((_, at) => at % wideWidth < width) };
}

function keyOf(seed: number, stripe: number): Buffer {
  return new Prng(seed * 2 ** 24 + stripe).fill(Buffer.alloc(8));
}

export interface Unavailable {
  readonly filesShare: number;
  readonly chunksShare: number;
}

/** The shares of files and chunks that cannot be read while the given nodes are down. */
export function unavailable(
  { code, files, members }: Stripes,
  away: ReadonlySet<number>,
): Unavailable {
  const width = code.data + code.parity;
  const missing = new Set<number>();
  let chunks = 0;
  for (const [stripe, file] of files.entries()) {
    let gone = 0;
    for (let at = stripe * width; at < (stripe + 1) * width; at += 1) {
      if (away.has(members[at]!)) gone += 1;
    }
    if (gone <= code.parity) continue;
    missing.add(file);
    chunks += 1;
  }
  return {
    filesShare: missing.size / (files.at(-1)! + 1),
    chunksShare: chunks / files.length,
  };
}

/** The share of files that would be partly unavailable if their chunks were as small as END's. */
export function missingInSmallChunks({ files }: Trace, chunksShare: number): number {
  const missing = files.map((mb) => 1 - (1 - chunksShare) ** Math.ceil((mb * 1e6) / grainBytes));
  return missing.reduce((sum, share) => sum + share, 0) / files.length;
}

/** Picks that share of all nodes at random. */
export function drawNodes({ nodes }: Trace, share: number, prng: Prng): number[] {
  const drawn = [...nodes.keys()].map((node) => ({ node, at: prng.unit() }));
  drawn.sort((a, b) => a.at - b.at);
  return drawn.slice(0, Math.round(share * nodes.length)).map(({ node }) => node);
}

/**
 * Loses the nodes one at a time, and rebuilds each one's fragments with END's repair placement
 * before the next is lost. Returns the mean MB rebuilt per loss.
 */
export function remadeMb(
  trace: Trace,
  { code, chunksMb, members: before }: Stripes,
  lost: readonly number[],
): number {
  const width = code.data + code.parity;
  const members = before.slice();
  const gone = new Set<number>();
  let madeMb = 0;
  for (const node of lost) {
    gone.add(node);
    const nodes = wideNodes(trace);
    const state = clusterOf(nodes, nodes, (candidate) => gone.has(candidate));
    const placement = repairPlacement(state, { copies: width });
    for (let at = members.indexOf(node); at >= 0; at = members.indexOf(node, at + 1)) {
      const stripe = Math.floor(at / width);
      const others = members.subarray(stripe * width, (stripe + 1) * width);
      members[at] = substitute(placement, keyOf(node, stripe), others);
      madeMb += chunksMb[stripe]! / code.data;
    }
  }
  return madeMb / lost.length;
}

function substitute(placement: Placement, key: Buffer, holders: Uint16Array): number {
  // One of the holders is lost and in no order, so one of these bricks is not a holder.
  const bricks = placement.firstOfOrder(key, holders.length);
  return bricks.find((brick) => !holders.includes(brick - 1))! - 1;
}
