import { SegmentReader } from "../../brick/log/segment-reader.ts";
import type { Disk, DiskFile } from "../../brick/platform/platform.ts";
import { decodeTail } from "./raft-log-format.ts";
import { type LogFile, replayLog } from "./raft-log-replay.ts";
import { decodeSnapshotFile } from "./raft-state-format.ts";
import type { Entry, Hole, Snapshot } from "./raft-types.ts";

/** Names and reads the files in Raft's folder (see raft-store.ts). */

export const raftFolderDefault = "raft";
export const tailName = "tail";
const logPrefix = "log-";
const snapshotPrefix = "snapshot-";

export function logName(number: number): string {
  return `${logPrefix}${String(number).padStart(16, "0")}`;
}

export function snapshotName(index: number): string {
  return `${snapshotPrefix}${String(index).padStart(16, "0")}`;
}

export interface FoundSnapshots {
  /** The newest intact snapshot. */
  readonly snapshot: Snapshot | null;
  /** Indexes of all intact snapshots, ascending. */
  readonly sound: number[];
  readonly damaged: readonly number[];
}

/** Reads and verifies the snapshot files among `names`, the folder's listing. */
export async function readSnapshots(
  disk: Disk,
  folder: string,
  names: readonly string[],
): Promise<FoundSnapshots> {
  let snapshot: Snapshot | null = null;
  const sound: number[] = [];
  const damaged: number[] = [];
  for (const index of numbersOf(names, snapshotPrefix).reverse()) {
    const read = decodeSnapshotFile(await readFile(disk, `${folder}/${snapshotName(index)}`));
    if (read === null || read.index !== index) damaged.push(index);
    else {
      snapshot ??= read;
      sound.unshift(index);
    }
  }
  return { snapshot, sound, damaged };
}

/** Reads the log files in the order of their numbers. */
export async function readLogFiles(
  disk: Disk,
  folder: string,
  names: readonly string[],
): Promise<LogFile[]> {
  const files: LogFile[] = [];
  for (const number of numbersOf(names, logPrefix)) {
    files.push({ number, bytes: await readFile(disk, `${folder}/${logName(number)}`) });
  }
  return files;
}

/** The contents of a stopped server's folder. */
export interface StoppedRaft {
  readonly snapshot: Snapshot | null;
  /** The consecutive entries after the snapshot. Unreadable ones have only an index and a term. */
  readonly log: readonly (Entry | Hole)[];
  /** Whether the log reaches the last entry that the server acknowledged. */
  readonly hasEnd: boolean;
}

/** Reads the folder without changing it. Null if nothing in it is readable. */
export async function readStoppedRaft(
  disk: Disk,
  folder = raftFolderDefault,
): Promise<StoppedRaft | null> {
  const names = await disk.list(folder);
  const { snapshot } = await readSnapshots(disk, folder, names);
  const files = await readLogFiles(disk, folder, names);
  const tail = names.includes(tailName) ? await readFile(disk, `${folder}/${tailName}`) : noTail;
  const base = { index: snapshot?.index ?? 0, term: snapshot?.term ?? 0 };
  const { log, lostThroughIndex } = replayLog(files, decodeTail(tail), base);
  const isEmpty = snapshot === null && log.length === 0;
  return isEmpty ? null : { snapshot, log, hasEnd: lostThroughIndex === null };
}

const noTail = Buffer.alloc(0);

async function readFile(disk: Disk, path: string): Promise<Buffer> {
  const file = await disk.open(path);
  try {
    return await readWhole(file);
  } finally {
    await file.close();
  }
}

/** Reads a whole file. Unreadable sectors become junk, which the checksums later detect. */
export async function readWhole(file: DiskFile): Promise<Buffer> {
  const sizeBytes = await file.sizeBytes();
  return Buffer.from(await new SegmentReader(file, sizeBytes).read(0, sizeBytes));
}

/** The numbers in the file names that have this prefix, ascending. */
function numbersOf(names: readonly string[], prefix: string): number[] {
  return names
    .filter((name) => name.startsWith(prefix))
    .map((name) => Number(name.slice(prefix.length)))
    .filter((number) => Number.isSafeInteger(number))
    .sort((a, b) => a - b);
}
