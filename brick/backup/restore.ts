import { grainBytes } from "../sizes.ts";
import type { BackupReader } from "./backup-reader.ts";
import { blockHash, fanOut } from "./digest.ts";
import { inParallel } from "./pack-reader.ts";
import { unlessDamagedBackup } from "./repository.ts";

/** A file or a disk that a backup is written to. */
export interface RestoreTarget {
  /** Reads one block of 64 KiB. */
  read(offsetBytes: number): Promise<Buffer>;
  write(offsetBytes: number, block: Buffer): Promise<void>;
}

/** A range of the volume that could not be restored. */
export interface DamagedRange {
  readonly offsetBytes: number;
  readonly lengthBytes: number;
}

/**
 * Writes a backup to a target as large as the volume. Returns the damaged or missing ranges, which
 * are left untouched. Blocks that the target already holds are not fetched, so an interrupted
 * restore resumes, and a disk that changed little is restored quickly.
 */
export async function restoreTo(
  reader: BackupReader,
  target: RestoreTarget,
  progress: (doneBytes: number, totalBytes: number) => void,
): Promise<DamagedRange[]> {
  const damaged: number[] = [];
  const grainCount = reader.sizeBytes / grainBytes;
  const groups = Array.from({ length: Math.ceil(grainCount / fanOut) }, (_, at) => at * fanOut);
  let doneBytes = 0;
  await inParallel(groups, async (first) => {
    const count = Math.min(fanOut, grainCount - first);
    const entries = await unlessDamagedBackup(() => reader.entries(first, count));
    const wanted: number[] = [];
    for (let at = 0; at < count; at += 1) {
      if (entries === null) damaged.push(first + at);
      else {
        const there = await target.read((first + at) * grainBytes);
        if (!blockHash(there).equals(entries[at]!.hash)) wanted.push(first + at);
      }
    }
    for (const [from, length] of runsOf(wanted)) {
      const blocks = await reader.readSound(from, length);
      for (const [at, block] of blocks.entries()) {
        if (block === "damaged") damaged.push(from + at);
        else await target.write((from + at) * grainBytes, block ?? zeroBlock);
      }
    }
    doneBytes += count * grainBytes;
    progress(doneBytes, reader.sizeBytes);
  });
  return runsOf(damaged.sort((a, b) => a - b)).map(([grain, length]) => {
    return { offsetBytes: grain * grainBytes, lengthBytes: length * grainBytes };
  });
}

const zeroBlock = Buffer.alloc(grainBytes);

/** Groups ascending numbers into consecutive runs of [start, length]. */
function runsOf(numbers: readonly number[]): [number, number][] {
  const runs: [number, number][] = [];
  for (const number of numbers) {
    const last = runs.at(-1);
    if (last !== undefined && last[0] + last[1] === number) last[1] += 1;
    else runs.push([number, 1]);
  }
  return runs;
}
