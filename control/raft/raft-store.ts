import { type Disk, type DiskFile, isNoSpace } from "../../brick/platform/platform.ts";
import { replaceFile } from "../../brick/platform/replace-file.ts";
import {
  logName,
  readLogFiles,
  readSnapshots,
  readWhole,
  snapshotName,
  tailName,
} from "./raft-folder.ts";
import { raftLimits } from "./raft-limits.ts";
import {
  decodeTail,
  encodeRecords,
  encodeTail,
  type FoundTail,
  type LogRecord,
  recordBytes,
  recordsOf,
  restartRecords,
  type Tail,
  tailSlotBytes,
} from "./raft-log-format.ts";
import { type Replayed, replayLog } from "./raft-log-replay.ts";
import {
  decodeHardState,
  encodeHardState,
  encodeSnapshotFile,
  type HardStateCopy,
} from "./raft-state-format.ts";
import type { HardState, Loaded, PersistEffect, Snapshot } from "./raft-types.ts";

type StoreFault =
  /** Both copies of term and vote are damaged. The server could vote twice, so it stays out. */
  { readonly code: "hard_state_lost" };

export interface StoreReport {
  readonly torn: Replayed["torn"];
  readonly damage: Replayed["damage"];
  readonly holes: number;
  readonly lostThroughIndex: number | null;
  readonly damagedSnapshots: readonly number[];
}

type OpenedStore =
  | { ok: true; store: RaftStore; loaded: Loaded; report: StoreReport }
  | { ok: false; fault: StoreFault };

export interface StoreOptions {
  readonly disk: Disk;
  readonly folder: string;
  /** Called when every write up to this ticket (write sequence number) is durable. */
  readonly onPersisted: (ticket: number) => void;
  /** Called when a write or flush has failed, which leaves the state on disk unknown. */
  readonly onFailure: (reason: unknown) => void;
  /** Called when the file system is full. Resolves when the write may be retried. */
  readonly waitForSpace: (reason: unknown) => Promise<void>;
  /** How many bytes of zeros to preallocate after the log's end. */
  readonly aheadBytes?: number;
}

interface CurrentFile {
  readonly file: DiskFile;
  readonly number: number;
  /** The file offset at which the log records end. */
  sizeBytes: number;
  /** The file offset at which the preallocated zeros end. */
  preparedBytes: number;
}

/** The most bytes in one flush. The rest waits for the next. */
const groupBytesMax = raftLimits.logFileBytesMax;

/**
 * Keeps Raft's term, vote, log and snapshots durable, in one folder:
 *
 *     state-a state-b     term and vote
 *     log-NUMBER          the log, in order of the numbers; a start never appends to an old file
 *     tail                how far the log was flushed
 *     snapshot-INDEX      the last two, so that one damaged snapshot costs nothing
 *
 * The current log file is preallocated with zeros, and the state files never grow, so a server
 * keeps running for a while on a full file system. When the preallocation is used up it waits for
 * space, like a server with a slow disk. If a write or its flush finds no space, both are repeated
 * at the same offset. A file's flush alone is never repeated: it could succeed without the data.
 */
export class RaftStore {
  readonly #options: StoreOptions;
  readonly #queue: PersistEffect[] = [];
  #busy = false;
  #running: Promise<void> = Promise.resolve();
  #closed = false;
  #sequence = 0;
  #nextBatch = 1;
  #tail: Tail = { batch: 0, lastIndex: 0, lastTerm: 0 };
  /** Indexes of the intact snapshot files, ascending. */
  #snapshots: number[] = [];
  /** The log files, each with its highest index. The last one is the current file. */
  #files: { number: number; highestIndex: number }[] = [];
  #current: CurrentFile | null = null;
  #stateFiles: DiskFile[] = [];
  #tailFile: DiskFile | null = null;

  static async open(options: StoreOptions): Promise<OpenedStore> {
    return new RaftStore(options).#open();
  }

  private constructor(options: StoreOptions) {
    this.#options = options;
  }

  /** Queues a write. `onPersisted` reports completions in order. */
  persist(work: PersistEffect): void {
    this.#queue.push(work);
    if (this.#busy || this.#closed) return;
    this.#busy = true;
    this.#running = this.#writeQueue().catch((reason) => {
      if (reason !== closedFull) this.#options.onFailure(reason);
    });
  }

  /** Finishes the write in flight and drops the queued ones, as a crash would. */
  async close(): Promise<void> {
    this.#closed = true;
    await this.#running;
    const files = [...this.#stateFiles, this.#tailFile, this.#current?.file];
    for (const file of files) await file?.close();
  }

  async #open(): Promise<OpenedStore> {
    const { disk, folder } = this.#options;
    const names = await disk.list(folder);
    const hardState = await this.#readHardState(names);
    const { snapshot, sound, damaged } = await readSnapshots(disk, folder, names);
    this.#snapshots = sound;
    const logFiles = await readLogFiles(disk, folder, names);
    const known = snapshot !== null || damaged.length > 0 || logFiles.length > 0;
    if (hardState === null && known) return { ok: false, fault: { code: "hard_state_lost" } };
    const tail = await this.#openTail();
    const base = { index: snapshot?.index ?? 0, term: snapshot?.term ?? 0 };
    const replayed = replayLog(logFiles, tail, base);
    const lostThroughIndex = lostThrough(replayed, { snapshot, damaged });
    this.#nextBatch = replayed.nextBatch;
    this.#files = replayed.files;
    const { log } = replayed;
    const { index: lastIndex, term: lastTerm } = log.at(-1) ?? base;
    this.#tail = { batch: replayed.nextBatch - 1, lastIndex, lastTerm };
    if (replayed.torn !== null) await this.#cut(replayed.torn);
    // The data just read may never have been flushed, so flush it before treating it as durable.
    // The preallocated zeros are truncated, because each start begins a new file.
    const last = logFiles.at(-1);
    if (last !== undefined && last.number !== replayed.torn?.file) {
      await this.#cut({ file: last.number, atBytes: replayed.lastFileEndBytes });
    }
    await disk.syncFolder(folder);
    const state = healed(hardState, lostThroughIndex);
    if (lostThroughIndex !== null) await this.#writeHardState(state!);
    if (replayed.mustRestart || lostThroughIndex !== null) await this.#restartLog(log);
    else if (this.#tail.batch !== tail.latest.batch) await this.#writeTail();
    for (const index of damaged) await disk.remove(this.#path(snapshotName(index)));
    const { torn, damage } = replayed;
    const holes = log.filter((entry) => !("payload" in entry)).length;
    const report = { torn, damage, holes, lostThroughIndex, damagedSnapshots: damaged };
    return { ok: true, store: this, loaded: { hardState: state, snapshot, entries: log }, report };
  }

  #path(name: string): string {
    return `${this.#options.folder}/${name}`;
  }

  async #readHardState(names: readonly string[]): Promise<HardState | null> {
    const { disk, folder } = this.#options;
    let latest: HardStateCopy | null = null;
    for (const name of ["state-a", "state-b"]) {
      const file = await disk.open(this.#path(name), { create: true });
      this.#stateFiles.push(file);
      if (!names.includes(name)) continue;
      const copy = decodeHardState(await readWhole(file));
      if (copy !== null && copy.sequence > (latest?.sequence ?? 0)) latest = copy;
    }
    if (!names.includes("state-b")) {
      await disk.syncFolder(folder);
      await disk.syncFolder("");
    }
    this.#sequence = latest?.sequence ?? 0;
    if (latest === null) return null;
    // Rewrite both copies, in case a crash or damage left one of them stale.
    await this.#writeHardState(latest.state);
    return latest.state;
  }

  async #withLogFile<T>(number: number, action: (file: DiskFile) => Promise<T>): Promise<T> {
    const file = await this.#options.disk.open(this.#path(logName(number)));
    const result = await action(file);
    await file.close();
    return result;
  }

  async #openTail(): Promise<FoundTail> {
    this.#tailFile = await this.#options.disk.open(this.#path(tailName), { create: true });
    return decodeTail((await readWhole(this.#tailFile)).subarray(0, 2 * tailSlotBytes));
  }

  async #cut({ file: number, atBytes }: NonNullable<Replayed["torn"]>): Promise<void> {
    await this.#withLogFile(number, async (file) => {
      await file.truncate(atBytes);
      await file.sync();
    });
  }

  /**
   * Rewrites a damaged log into one new file, and removes the old files once that is durable. A
   * crash in between leaves either the old files or the new one.
   */
  async #restartLog(log: Loaded["entries"]): Promise<void> {
    const old = this.#files.slice();
    await this.#openLogFile();
    const batch = this.#nextBatch++;
    await this.#writeRecords(restartRecords(log, batch), batch);
    await this.#writeTail();
    for (const { number } of old) await this.#options.disk.remove(this.#path(logName(number)));
    this.#files = this.#files.slice(old.length);
    await this.#options.disk.syncFolder(this.#options.folder);
  }

  async #writeQueue(): Promise<void> {
    while (this.#queue.length > 0 && !this.#closed) {
      const group = this.#takeGroup();
      const hardState = group.findLast((work) => work.hardState !== null)?.hardState;
      const snapshot = group.findLast((work) => work.snapshot !== null)?.snapshot;
      // 1. Term and vote come first, so that no durable entry has a term above the durable one.
      if (hardState) await this.#withSpace(() => this.#writeHardState(hardState));
      // 2. A snapshot is durable before the log that it replaces is discarded.
      const replacesLog = group.some((work) => work.resetsLog);
      if (snapshot) await this.#keepSnapshot(snapshot, replacesLog);
      // 3. One write and one flush for all queued entries.
      const batch = this.#nextBatch;
      const records = recordsOf(group, batch);
      if (records.length > 0) {
        this.#nextBatch += 1;
        await this.#withSpace(() => this.#chooseLogFile(records));
        await this.#withSpace(() => this.#writeRecords(records, batch));
        await this.#withSpace(() => this.#writeTail());
      }
      // 4. Only now may the core treat the writes as durable.
      this.#options.onPersisted(group.at(-1)!.ticket);
      if (snapshot) await this.#compact(group.at(-1)!.compactThroughIndex);
      // 5. Preallocation comes last, so it delays only writes that were queued meanwhile.
      await this.#writeZerosAhead();
    }
    this.#busy = false;
  }

  /** Retries the action until the file system has space for it, or the store is closed. */
  async #withSpace(action: () => Promise<void>): Promise<void> {
    for (;;) {
      try {
        return await action();
      } catch (error) {
        if (!isNoSpace(error)) throw error;
        await this.#options.waitForSpace(error);
        if (this.#closed) throw closedFull;
      }
    }
  }

  /**
   * Skips the snapshot if the disk is full: the log is then kept until the next one. A leader's
   * snapshot that replaces the log cannot be skipped.
   */
  async #keepSnapshot(snapshot: Snapshot, replacesLog: boolean): Promise<void> {
    if (replacesLog) return this.#withSpace(() => this.#writeSnapshot(snapshot));
    try {
      await this.#writeSnapshot(snapshot);
    } catch (error) {
      if (!isNoSpace(error)) throw error;
    }
  }

  /** Preallocates zeros after the log's end, if there is space. */
  async #writeZerosAhead(): Promise<void> {
    const current = this.#current;
    const { aheadBytes = raftLimits.logAheadBytes } = this.#options;
    if (current === null || current.preparedBytes - current.sizeBytes >= aheadBytes / 2) return;
    const lengthBytes = current.sizeBytes + aheadBytes - current.preparedBytes;
    try {
      await current.file.write(current.preparedBytes, [Buffer.alloc(lengthBytes)]);
      await current.file.sync();
      current.preparedBytes += lengthBytes;
    } catch (error) {
      if (!isNoSpace(error)) throw error;
    }
  }

  #takeGroup(): PersistEffect[] {
    let bytes = 0;
    let count = 0;
    for (const { entries, repairs } of this.#queue) {
      for (const { payload } of [...entries, ...repairs]) bytes += recordBytes(payload.length);
      if (count > 0 && bytes > groupBytesMax) break;
      count += 1;
    }
    return this.#queue.splice(0, count);
  }

  async #writeHardState(state: HardState): Promise<void> {
    this.#sequence += 1;
    for (const file of this.#stateFiles) {
      await file.write(0, [encodeHardState({ sequence: this.#sequence, state })]);
      await file.sync();
    }
  }

  async #writeSnapshot(snapshot: Snapshot): Promise<void> {
    const path = this.#path(snapshotName(snapshot.index));
    const draftPath = this.#path("snapshot.tmp");
    await replaceFile(this.#options.disk, path, encodeSnapshotFile(snapshot), draftPath);
    this.#snapshots.push(snapshot.index);
  }

  async #chooseLogFile(records: readonly LogRecord[]): Promise<void> {
    const sizeBytes = records.reduce((sum, { payload }) => sum + recordBytes(payload.length), 0);
    const current = this.#current;
    if (current === null) await this.#openLogFile();
    else if (current.sizeBytes + sizeBytes > raftLimits.logFileBytesMax) {
      try {
        await this.#openLogFile();
      } catch (error) {
        // There is no space for a new log file, so keep using the current one's preallocated space.
        const isAhead = current.sizeBytes + sizeBytes <= current.preparedBytes;
        if (!isNoSpace(error) || !isAhead) throw error;
      }
    }
  }

  async #openLogFile(): Promise<void> {
    const { disk } = this.#options;
    const before = this.#current;
    const number = (this.#files.at(-1)?.number ?? 0) + 1;
    const file = await disk.open(this.#path(logName(number)), { create: true });
    await this.#syncFolder();
    this.#current = { file, number, sizeBytes: 0, preparedBytes: 0 };
    this.#files.push({ number, highestIndex: 0 });
    // The zeros may stay, as they do after a crash.
    await before?.file.truncate(before.sizeBytes).catch((error: unknown) => {
      if (!isNoSpace(error)) throw error;
    });
    await before?.file.close();
  }

  async #writeRecords(records: readonly LogRecord[], batch: number): Promise<void> {
    const current = this.#current!;
    const parts = encodeRecords(records, { file: current.number, offsetBytes: current.sizeBytes });
    await current.file.write(current.sizeBytes, parts);
    await current.file.sync();
    for (const part of parts) current.sizeBytes += part.length;
    current.preparedBytes = Math.max(current.preparedBytes, current.sizeBytes);
    const described = this.#files.at(-1)!;
    let { lastIndex, lastTerm } = this.#tail;
    for (const { kind, index, term } of records) {
      if (kind === "begin") continue;
      described.highestIndex = Math.max(described.highestIndex, index);
      if (kind === "entry" || kind === "hole") [lastIndex, lastTerm] = [index, term];
      else if (kind === "restart") [lastIndex, lastTerm] = [0, 0];
      else if (kind === "cut" && index < lastIndex) [lastIndex, lastTerm] = [index, 0];
    }
    this.#tail = { batch, lastIndex, lastTerm };
  }

  /**
   * Records the flushed batch in the file `tail` before it is acknowledged. If the log is damaged
   * later, `tail` shows how far it must have reached.
   */
  async #writeTail(): Promise<void> {
    const file = this.#tailFile!;
    await file.write((this.#tail.batch % 2) * tailSlotBytes, [encodeTail(this.#tail)]);
    await file.sync();
  }

  /** Keeps the last two snapshots, and removes older ones and the log files that both cover. */
  async #compact(throughIndex: number): Promise<void> {
    const { disk } = this.#options;
    const kept = this.#snapshots.slice(-2);
    const through = Math.min(throughIndex, kept.length < 2 ? 0 : kept[0]!);
    const dropped = this.#snapshots.slice(0, -2);
    this.#snapshots = kept;
    const remove = (name: string) => this.#withSpace(() => disk.remove(this.#path(name)));
    for (const index of dropped) await remove(snapshotName(index));
    if (dropped.length > 0) await this.#syncFolder();
    while (this.#files.length > 1 && this.#files[0]!.highestIndex <= through) {
      await remove(logName(this.#files.shift()!.number));
      // Flush after each removal: if a power cut brought back an older file but not the next one,
      // the log would appear to have a gap.
      await this.#syncFolder();
    }
  }

  #syncFolder(): Promise<void> {
    const { disk, folder } = this.#options;
    return this.#withSpace(() => disk.syncFolder(folder));
  }
}

/** Aborts a wait for space when the store is closed. No waiting write has been acknowledged. */
const closedFull = new Error("closed while the file system was full");

/** The highest index that may be lost, counting entries held only by a damaged snapshot. */
function lostThrough(
  { log, lostThroughIndex }: Replayed,
  { snapshot, damaged }: { snapshot: Snapshot | null; damaged: readonly number[] },
): number | null {
  const reached = log.at(-1)?.index ?? snapshot?.index ?? 0;
  const highest = Math.max(0, ...damaged);
  if (highest > reached) return Math.max(highest, lostThroughIndex ?? 0);
  return lostThroughIndex;
}

function healed(state: HardState | null, lostThroughIndex: number | null): HardState | null {
  if (state === null || lostThroughIndex === null) return state;
  const throughIndex = Math.max(lostThroughIndex, state.healing?.throughIndex ?? 0);
  return { ...state, healing: { throughIndex, term: state.term } };
}
