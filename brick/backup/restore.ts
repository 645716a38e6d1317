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
 * both cost nothing, and do not count as progress.
 */
export async function restoreTo(
  reader: BackupReader,
  target: RestoreTarget,
  progress: OnProgress,
): Promise<DamagedRange[]> {
  const leaves = leavesOf(reader).filter(
    ({ first, count }) =>
      reader.hasData(first) || target.mayHaveData(first * grainBytes, count * grainBytes),
  );
  const totalBytes = leaves.reduce((sum, { count }) => sum + count * grainBytes, 0);
  const damaged: number[] = [];
  let doneBytes = 0;
  await inParallel(leaves, async (leaf) => {
    damaged.push(...(await restoreLeaf(reader, target, leaf)));
    doneBytes += leaf.count * grainBytes;
    progress(doneBytes, totalBytes);
  });
  return runsOf(damaged.sort((a, b) => a - b)).map(([grain, length]) => {
    return { offsetBytes: grain * grainBytes, lengthBytes: length * grainBytes };
  });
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
  const leaves = leavesOf(reader);
  const zeros = Buffer.alloc(fanOut * grainBytes);
  for (const { first, count } of leaves) {
    if (!reader.hasData(first)) yield zeros.subarray(0, count * grainBytes);
    else yield* (await reader.read(first, count)).map((block) => block ?? zeroBlock);
    progress((first + count) * grainBytes, reader.sizeBytes);
  }
}

/** The bytes of the volume that are not zeros. Those under a damaged page do not count. */
export async function dataBytesOf(reader: BackupReader): Promise<number> {
  let grainCount = 0;
  const leaves = leavesOf(reader).filter(({ first }) => reader.hasData(first));
  await inParallel(leaves, async ({ first, count }) => {
    const entries = await unlessDamagedBackup(() => reader.entries(first, count));
    grainCount += entries?.filter((entry) => !isZero(entry)).length ?? 0;
  });
  return grainCount * grainBytes;
}

function leavesOf({ sizeBytes }: BackupReader): Leaf[] {
  const grainCount = sizeBytes / grainBytes;
  return Array.from({ length: Math.ceil(grainCount / fanOut) }, (_, at) => {
    return { first: at * fanOut, count: Math.min(fanOut, grainCount - at * fanOut) };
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
