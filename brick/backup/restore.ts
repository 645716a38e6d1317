import { grainBytes } from "../sizes.ts";
import type { BackupReader } from "./backup-reader.ts";
import { blockHash, fanOut } from "./digest.ts";
import { inParallel } from "./pack-reader.ts";
import { isZero } from "./page.ts";
import { unlessDamagedBackup } from "./repository.ts";

/** A file or a disk that a backup is written to. */
export interface RestoreTarget {
  /** False only if the range is known to read as zeros, as the holes of a sparse file do. */
  mayHaveData(offsetBytes: number, lengthBytes: number): boolean;
  /** Reads one block of 64 KiB. */
  read(offsetBytes: number): Promise<Buffer>;
  write(offsetBytes: number, blocks: Buffer): Promise<void>;
}

/** A range of the volume that could not be restored. */
export interface DamagedRange {
  readonly offsetBytes: number;
  readonly lengthBytes: number;
}

const leafBytes = fanOut * grainBytes;

type OnProgress = (doneBytes: number, totalBytes: number) => void;

/** The grains of one leaf page of the hash tree: 16 MiB, or less at the end of the volume. */
interface Leaf {
  readonly first: number;
  readonly count: number;
}

/**
 * Writes a backup to a target as large as the volume. Returns the damaged or missing ranges, which
 * are left untouched. Blocks that the target already holds are not fetched, so an interrupted
 * restore resumes, and a disk that changed little is restored quickly. Ranges that are empty in
 * both cost nothing. Progress counts the backup's data.
 */
export async function restoreTo(
  reader: BackupReader,
  target: RestoreTarget,
  progress: OnProgress,
): Promise<DamagedRange[]> {
  const filled = new Set(reader.filledLeaves);
  const countLeaf = await leafCounter(reader, progress);
  const damaged: number[] = [];
  await inParallel([...filled.union(new Set(usedLeaves(reader, target)))], async (index) => {
    damaged.push(...(await restoreLeaf(reader, target, leafAt(reader, index))));
    if (filled.has(index)) countLeaf();
  });
  return runsOf(damaged.sort((a, b) => a - b)).map(([grain, length]) => {
    return { offsetBytes: grain * grainBytes, lengthBytes: length * grainBytes };
  });
}

/** Returns a function that reports one more leaf with data as done. */
async function leafCounter(reader: BackupReader, progress: OnProgress): Promise<() => void> {
  const { totalBytes } = await reader.progressAt(0);
  let doneCount = 0;
  progress(0, totalBytes);
  return () => {
    doneCount += 1;
    progress(Math.floor(totalBytes * (doneCount / reader.filledLeaves.length)), totalBytes);
  };
}

/** The leaves in which the target may have data. Halving passes a hole of any size at once. */
function* usedLeaves(
  reader: BackupReader,
  target: RestoreTarget,
  first = 0,
  end = Math.ceil(reader.sizeBytes / leafBytes),
): Iterable<number> {
  const endBytes = Math.min(end * leafBytes, reader.sizeBytes);
  if (!target.mayHaveData(first * leafBytes, endBytes - first * leafBytes)) return;
  if (end - first <= 1) return yield first;
  const middle = Math.floor((first + end) / 2);
  yield* usedLeaves(reader, target, first, middle);
  yield* usedLeaves(reader, target, middle, end);
}

/** Returns the grains that are damaged. */
async function restoreLeaf(reader: BackupReader, target: RestoreTarget, { first, count }: Leaf) {
  const entries = await unlessDamagedBackup(() => reader.entries(first, count));
  if (entries === null) return Array.from({ length: count }, (_, at) => first + at);
  const wanted: number[] = [];
  for (const [at, entry] of entries.entries()) {
    const offsetBytes = (first + at) * grainBytes;
    const isThere = target.mayHaveData(offsetBytes, grainBytes)
      ? blockHash(await target.read(offsetBytes)).equals(entry.hash)
      : isZero(entry);
    if (!isThere) wanted.push(first + at);
  }
  const damaged: number[] = [];
  for (const [from, length] of runsOf(wanted)) {
    for (const [at, block] of (await reader.readSound(from, length)).entries()) {
      if (block === "damaged") damaged.push(from + at);
      else await target.write((from + at) * grainBytes, block ?? zeroBlock);
    }
  }
  return damaged;
}

/**
 * Yields the whole volume in order, for a pipe. Only verified data are yielded: it rejects with a
 * DamagedBackupError at the first damaged block, because a stream cannot have a gap.
 */
export async function* streamOf(reader: BackupReader, progress: OnProgress): AsyncIterable<Buffer> {
  const filled = new Set(reader.filledLeaves);
  const zeros = Buffer.alloc(leafBytes);
  const countLeaf = await leafCounter(reader, progress);
  for (let index = 0; index * leafBytes < reader.sizeBytes; index += 1) {
    const { first, count } = leafAt(reader, index);
    if (!filled.has(index)) yield zeros.subarray(0, count * grainBytes);
    else {
      yield* (await reader.read(first, count)).map((block) => block ?? zeroBlock);
      countLeaf();
    }
  }
}

/** The bytes of the volume that are not zeros. Those under a damaged page do not count. */
export function dataBytesOf(reader: BackupReader): Promise<number> {
  return reader.dataBytesIn(reader.filledLeaves);
}

function leafAt({ sizeBytes }: BackupReader, index: number): Leaf {
  const first = index * fanOut;
  return { first, count: Math.min(fanOut, sizeBytes / grainBytes - first) };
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
