import { grainState, type SnapshotSource } from "../cluster/snapshot-source.ts";
import { grainBytes } from "../sizes.ts";
import { blockHash, digestOf, fanOut, pageCounts } from "./digest.ts";
import { inParallelRuns } from "./pack-reader.ts";
import { Entries, type Entry, pageHash, zeroEntry } from "./page.ts";

/** Blocks read at a time: 2 MiB. */
const readGrainsMax = 32;

/** Computes the digest that any backup of this snapshot has, by reading all its data. */
export async function digestOfSource(source: SnapshotSource): Promise<Buffer> {
  const { sizeBytes } = source;
  const leafCount = pageCounts(sizeBytes)[0]!;
  let level = new Entries(leafCount);
  await inParallelRuns(sizeBytes / grainBytes, async (first, count) => {
    const states = await source.look(first, count, true);
    for (let at = 0; at < states.length; at += fanOut) {
      const leaf = await leafOf(source, first + at, states.subarray(at, at + fanOut));
      level.set((first + at) / fanOut, leaf);
    }
  });
  while (level.count > 1) {
    const above = new Entries(Math.ceil(level.count / fanOut));
    for (let index = 0; index < above.count; index += 1) {
      above.set(index, named(pageHash(level.page(index * fanOut))));
    }
    level = above;
  }
  return digestOf(sizeBytes, level.at(0).hash);
}

async function leafOf(source: SnapshotSource, first: number, states: Uint8Array): Promise<Entry> {
  if (states.every((state) => state === grainState.empty)) return zeroEntry;
  const filled = [...states.keys()].filter((at) => states[at] !== grainState.empty);
  const page = new Entries(fanOut);
  for (let from = 0; from < filled.length; from += readGrainsMax) {
    const some = filled.slice(from, from + readGrainsMax);
    const blocks = await source.read(some.map((at) => first + at));
    for (const [position, at] of some.entries()) page.set(at, named(blockHash(blocks[position]!)));
  }
  return named(pageHash(page.page(0)));
}

/** Builds a hash tree entry with no storage location, which the digest does not depend on. */
function named(hash: Buffer): Entry {
  return { hash, place: zeroEntry.place };
}
