import { assert } from "../../assert.ts";
import { KiB } from "../../sizes.ts";
import type { ChunkEntry } from "../index/store-keys.ts";

/** Reads are merged across gaps up to this size, which usually hold headers and small batches. */
const gapBytesMax = 32 * KiB;
/** The longest merged read: a command of 1 MiB, with the headers of its chunks. */
export const runBytesMax = 1200 * KiB;

/** Chunks that lie close together in a segment and are read at once. */
export interface ChunkRun {
  readonly segment: number;
  readonly offsetBytes: number;
  lengthBytes: number;
  /** The chunks in this read, as indexes into the caller's entries, in order of disk offset. */
  readonly members: number[];
}

/** Merges nearby entries into as few disk reads as possible. Skips null entries. */
export function runsOf(entries: readonly (ChunkEntry | null)[]): ChunkRun[] {
  const order: number[] = [];
  for (const [at, entry] of entries.entries()) if (entry !== null) order.push(at);
  order.sort((a, b) => {
    const [left, right] = [entries[a]!, entries[b]!];
    return left.segment - right.segment || left.offsetBytes - right.offsetBytes;
  });
  const runs: ChunkRun[] = [];
  for (const at of order) {
    const { segment, offsetBytes, lengthBytes } = entries[at]!;
    const run = runs.at(-1);
    if (run !== undefined && run.segment === segment) {
      assert(offsetBytes >= run.offsetBytes, "entries are sorted by offset");
      const gapBytes = offsetBytes - run.offsetBytes - run.lengthBytes;
      const runBytes = offsetBytes + lengthBytes - run.offsetBytes;
      if (gapBytes <= gapBytesMax && runBytes <= runBytesMax) {
        run.lengthBytes = Math.max(run.lengthBytes, runBytes);
        run.members.push(at);
        continue;
      }
    }
    runs.push({ segment, offsetBytes, lengthBytes, members: [at] });
  }
  return runs;
}
