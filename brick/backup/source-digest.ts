import { grainState, type SnapshotSource } from "../cluster/snapshot-source.ts";
import { walkSnapshot } from "../cluster/snapshot-walk.ts";
import { blockHash, digestOf, fanOut, pageCounts } from "./digest.ts";
import { inParallel } from "./pack-reader.ts";
import { Entries, type Entry, pageHash, pageOf, zeroEntry } from "./page.ts";

/** Blocks read at a time: 2 MiB. */
const readGrainsMax = 32;

/** Computes the digest that any backup of this snapshot has, by reading all its data. */
export async function digestOfSource(source: SnapshotSource): Promise<Buffer> {
  const { sizeBytes } = source;
  const leaves = new Entries(pageCounts(sizeBytes)[0]!);
  for await (const step of walkSnapshot(source, true)) {
    if ("state" in step) continue;
    const { firstGrain, states } = step;
    const starts = [...states.keys()].filter((at) => at % fanOut === 0);
    await inParallel(starts, async (at) => {
      const leaf = await leafOf(source, firstGrain + at, states.subarray(at, at + fanOut));
      leaves.set((firstGrain + at) / fanOut, leaf);
    });
  }
  return digestOf(sizeBytes, (await leaves.top((page) => named(pageHash(page)))).hash);
}

async function leafOf(source: SnapshotSource, first: number, states: Uint8Array): Promise<Entry> {
  if (states.every((state) => state === grainState.empty)) return zeroEntry;
  const filled = [...states.keys()].filter((at) => states[at] !== grainState.empty);
  const entries = new Array<Entry>(fanOut).fill(zeroEntry);
  for (let from = 0; from < filled.length; from += readGrainsMax) {
    const some = filled.slice(from, from + readGrainsMax);
    const blocks = await source.read(some.map((at) => first + at));
    for (const [position, at] of some.entries()) entries[at] = named(blockHash(blocks[position]!));
  }
  return named(pageHash(pageOf(entries)));
}

/** Builds a hash tree entry with no storage location, which the digest does not depend on. */
function named(hash: Buffer): Entry {
  return { hash, place: zeroEntry.place };
}
