import { assert } from "../assert.ts";
import {
  type Disk,
  DiskError,
  type DiskFile,
  isNoSpace,
  type WithSpace,
} from "../platform/platform.ts";
import { KiB } from "../sizes.ts";

export const logFolder = "log";
/** The number of segment files kept open, unless the disk allows more. */
const openFilesMin = 256;
/** The open files compared to choose one to close. Comparing 65,536 took 0.6 ms each time. */
const comparedFilesMax = 512;
/** Reads from this length on bypass the page cache, since caching costs more than reading. */
const passingBytesMin = 32 * KiB;

/** A file's name says whether it holds slots, so that this is known without the index. */
export function segmentPath(segment: number, hasSlots = false): string {
  return `${logFolder}/${hasSlots ? "slots" : "segment"}-${String(segment).padStart(8, "0")}`;
}

/** The segment number in a file name of either kind, or null. */
export function segmentOfName(name: string): number | null {
  const match = /^(segment|slots)-(\d{8,10})$/.exec(name);
  if (match === null) return null;
  const segment = Number(match[2]);
  return segmentPath(segment, match[1] === "slots") === `${logFolder}/${name}` ? segment : null;
}

interface OpenFile {
  readonly segment: number;
  readonly uncached: boolean;
  file: Promise<DiskFile>;
  /** The opened file, or null while it is being opened. */
  opened: DiskFile | null;
  users: number;
  /** The handle takes no new users, and the last one closes it. */
  isClosing: boolean;
  /** A logical timestamp of the file's last use, for LRU eviction. */
  usedAt: number;
}

interface UseOptions {
  readonly create?: boolean;
  /** Hints that the data will probably not be read again soon, so it need not be cached. */
  readonly passing?: boolean;
}

/**
 * Keeps a limited number of the log's files open. A segment is written either through the page
 * cache or with direct I/O. While it is being written, it is open in only one mode, because mixing
 * them could conflict. Afterwards, long reads use direct I/O. That leaves the page cache to the
 * index and to short reads.
 *
 * Slots are always written with direct I/O. They share no page, so short reads of other slots may
 * use the cache meanwhile.
 */
export class SegmentFiles {
  /** Once the store runs, `change` waits for space by this. */
  withSpace: WithSpace = (change) => change();
  /** Called with the length of each read of chunks as it begins, and negated as it ends. */
  countReading: (bytes: number) => void = () => {};
  readonly #disk: Disk;
  readonly #open = new Map<number, OpenFile>();
  /** Goes round `#open`, so that each choice of a file to close compares other files. */
  #candidates = this.#open.values();
  /** For each segment that is being written, whether that uses direct I/O. */
  readonly #writing = new Map<number, boolean>();
  readonly #withSlots = new Set<number>();
  /** How often each segment's file has found no space. */
  readonly #refusals = new Map<number, number>();
  #useCount = 0;
  #userCount = 0;
  #isClosing = false;
  #onUnused = () => {};
  #readCount = 0;

  constructor(disk: Disk) {
    this.#disk = disk;
  }

  /** The number of chunk reads so far. */
  get readCount(): number {
    return this.#readCount;
  }

  /** The numbers of the segments that have a file. Call it first: it also learns their kinds. */
  async list(): Promise<number[]> {
    const numbers = new Set<number>();
    for (const name of await this.#disk.list(logFolder)) {
      const segment = segmentOfName(name);
      if (segment === null) continue;
      numbers.add(segment);
      if (segmentPath(segment, true) === `${logFolder}/${name}`) this.#withSlots.add(segment);
    }
    return [...numbers];
  }

  hasSlots(segment: number): boolean {
    return this.#withSlots.has(segment);
  }

  /** Durably gives the segment's file the name of this kind. It must hold nothing of value. */
  async setKind(segment: number, hasSlots: boolean): Promise<void> {
    if (hasSlots === this.hasSlots(segment)) return;
    await this.#disk.rename(segmentPath(segment, !hasSlots), segmentPath(segment, hasSlots));
    if (hasSlots) this.#withSlots.add(segment);
    else this.#withSlots.delete(segment);
    await this.syncFolder(logFolder);
    this.endWriting(segment);
    for (const uncached of [false, true]) {
      const open = this.#open.get(handleOf(segment, uncached));
      if (open?.users === 0) this.#close(open);
      // A late reader may be opening the old name. No writer must share its failure.
      else await open?.file.catch(() => {});
    }
  }

  /** The length of the file that has the segment's name now, or 0 if there is none. */
  async sizeOnDisk(segment: number): Promise<number> {
    const file = await this.#openAnew(segment);
    if (file === null) return 0;
    try {
      return await file.sizeBytes();
    } finally {
      await file.close();
    }
  }

  /** Durably gives the segment an empty file, and returns true, if there is none to open. */
  async createIfLost(segment: number): Promise<boolean> {
    const found = await this.#openAnew(segment);
    await found?.close();
    if (found !== null) return false;
    for (const uncached of [false, true]) {
      const open = this.#open.get(handleOf(segment, uncached));
      if (open !== undefined) this.#close(open);
    }
    await this.change(segment, (file) => file.sync(), { create: true });
    await this.syncFolder(logFolder);
    return true;
  }

  /** Waits for space, since a caller that gave up would later take the names for durable. */
  syncFolder(folder: string): Promise<void> {
    return this.withSpace(() => this.#disk.syncFolder(folder));
  }

  /** Null if the file is gone. A handle that is open already would also reach a deleted file. */
  async #openAnew(segment: number): Promise<DiskFile | null> {
    try {
      return await this.#disk.open(segmentPath(segment, this.hasSlots(segment)));
    } catch (error) {
      if (!(error instanceof DiskError && error.code === "ENOENT")) throw error;
      return null;
    }
  }

  /** Sets whether the segment is written with direct I/O from now on. */
  setUncached(segment: number, uncached: boolean): void {
    this.#writing.set(segment, uncached);
  }

  /** Call when the segment is complete. */
  endWriting(segment: number): void {
    this.#writing.delete(segment);
  }

  /** Runs `action` on the segment's file and keeps it open meanwhile. */
  async with<T>(
    segment: number,
    action: (file: DiskFile) => Promise<T>,
    { create = false, passing = false }: UseOptions = {},
  ): Promise<T> {
    if (this.#isClosing) return new Promise(() => {});
    const open = this.#acquire(segment, create, passing);
    open.users += 1;
    this.#userCount += 1;
    try {
      return await action(open.opened ?? (await open.file));
    } catch (error) {
      if (isNoSpace(error)) this.#refusals.set(segment, (this.#refusals.get(segment) ?? 0) + 1);
      throw error;
    } finally {
      open.users -= 1;
      this.#userCount -= 1;
      if (this.#userCount === 0) this.#onUnused();
      if (open.isClosing) closeIfUnused(open);
    }
  }

  /**
   * Like `with`, for writes and their flush, which are repeated until they find space. Linux tells
   * only one flush of the pages that it has dropped, so another user's failure counts too.
   */
  change(
    segment: number,
    action: (file: DiskFile) => Promise<void>,
    options?: UseOptions,
  ): Promise<void> {
    return this.withSpace(async () => {
      let before: number | undefined;
      do {
        before = this.#refusals.get(segment);
        await this.with(segment, action, options);
      } while (before !== this.#refusals.get(segment));
    });
  }

  /** Whether a read of this length from this segment uses direct I/O, and so waits for the disk. */
  #bypassesCache(segment: number, lengthBytes: number): boolean {
    return lengthBytes >= passingBytesMin && !this.#writing.has(segment);
  }

  async readChunk(segment: number, offsetBytes: number, lengthBytes: number): Promise<Buffer> {
    this.#readCount += 1;
    const passing = this.#bypassesCache(segment, lengthBytes);
    this.countReading(lengthBytes);
    try {
      return await this.with(segment, (file) => file.read(offsetBytes, lengthBytes), { passing });
    } finally {
      this.countReading(-lengthBytes);
    }
  }

  /** See `DiskFile.readNow`; also null if the file is not open, or the read bypasses the cache. */
  readNow(segment: number, offsetBytes: number, lengthBytes: number): Buffer | null {
    if (this.#bypassesCache(segment, lengthBytes)) return null;
    this.#readCount += 1;
    const known = this.#findOpen(segment, false);
    if (known === undefined || known.opened === null) return null;
    this.#useCount += 1;
    known.usedAt = this.#useCount;
    return known.opened.readNow?.(offsetBytes, lengthBytes) ?? null;
  }

  #acquire(segment: number, create: boolean, passing: boolean): OpenFile {
    this.#useCount += 1;
    const known = this.#findOpen(segment, passing);
    if (known !== undefined) {
      known.usedAt = this.#useCount;
      return known;
    }
    const uncached = this.#usesDirectIo(segment, passing);
    const hasSlots = this.hasSlots(segment);
    // Slots share a commit's flush, so a write of them must not flush by itself.
    const options = { create, uncached, synced: !hasSlots };
    const file = this.#disk.open(segmentPath(segment, hasSlots), options);
    const opened: OpenFile = {
      segment,
      uncached,
      file,
      opened: null,
      users: 0,
      isClosing: false,
      usedAt: this.#useCount,
    };
    const handle = handleOf(segment, uncached);
    file.then(
      (known) => {
        opened.opened = known;
      },
      () => {
        if (this.#open.get(handle) === opened) this.#open.delete(handle);
      },
    );
    this.#open.set(handle, opened);
    const openFilesMax = Math.max(openFilesMin, this.#disk.keptFilesMax ?? 0);
    if (this.#open.size > openFilesMax) this.#closeLeastRecent();
    return opened;
  }

  #usesDirectIo(segment: number, passing: boolean): boolean {
    return this.#writing.get(segment) ?? passing;
  }

  /** Picks an open handle for the segment. While it is being written, a handle in use is reused. */
  #findOpen(segment: number, passing: boolean): OpenFile | undefined {
    const through = this.#open.get(handleOf(segment, false));
    const past = this.#open.get(handleOf(segment, true));
    if (this.#writing.has(segment)) {
      // The cached and the direct handle must never be in use at the same time.
      if (through !== undefined && through.users > 0) return through;
      if (past !== undefined && past.users > 0) return past;
    }
    return this.#usesDirectIo(segment, passing) ? past : through;
  }

  /** Closes the least recently used of the next candidates that is not in use. */
  #closeLeastRecent(): void {
    let oldest: OpenFile | null = null;
    for (let compared = 0; compared < comparedFilesMax; compared += 1) {
      const open = this.#candidates.next().value;
      if (open === undefined) {
        this.#candidates = this.#open.values();
        continue;
      }
      if (open.users > 0 || open.usedAt === this.#useCount) continue;
      if (oldest === null || open.usedAt < oldest.usedAt) oldest = open;
    }
    if (oldest !== null) this.#close(oldest);
  }

  #close(open: OpenFile): void {
    this.#open.delete(handleOf(open.segment, open.uncached));
    open.isClosing = true;
    closeIfUnused(open);
  }

  /** Waits for the uses in progress. Later ones never begin. */
  async closeAll(): Promise<void> {
    this.#isClosing = true;
    const unused = Promise.withResolvers<void>();
    this.#onUnused = unused.resolve;
    if (this.#userCount > 0) await unused.promise;
    for (const [handle, open] of this.#open) {
      assert(open.users === 0, "a segment file is in use at close");
      this.#open.delete(handle);
      await (await open.file).close();
    }
  }
}

function closeIfUnused({ file, users }: OpenFile): void {
  // Ignore errors on close, because all data that matters has already been synced.
  if (users === 0) file.then((opened) => opened.close()).catch(() => {});
}

/** A key for a segment's file in one mode: cached or direct. */
function handleOf(segment: number, uncached: boolean): number {
  return 2 * segment + (uncached ? 1 : 0);
}
