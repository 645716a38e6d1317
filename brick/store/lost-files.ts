import type { Segment } from "../log/segment.ts";
import { logFolder, type SegmentFiles, segmentOfName } from "../log/segment-files.ts";
import type { SegmentTable } from "../log/segment-table.ts";
import { slotBytes } from "../log/slot-table.ts";
import { DiskError, type Platform } from "../platform/platform.ts";
import { GiB } from "../sizes.ts";
import type { Checkpoints } from "./checkpoints.ts";
import type { ChunkIndex } from "./index/chunk-index.ts";
import type { ChunkReads } from "./reads/chunk-reads.ts";

/**
 * Somebody may delete or truncate a file of `log/`, as scripts that clean up logs do. The index
 * still lists its chunks, and an open handle even writes to a deleted file. So a start measures all
 * files in use, and a running brick keeps looking. A file that is too short takes four steps:
 *
 * 1. The chunks beyond its end count as damaged at once, and its slots are not taken any more.
 * 2. A search of the index marks those chunks, reports them for healing, and verifies the others.
 * 3. A checkpoint makes the marks durable. Until then, the short file is the only evidence.
 * 4. A file of slots gets its length back, and is used again.
 */

/** A step measures this many files in turn, besides the one that the log is writing. */
const filesPerStep = 8;
/** The folder is listed once in so many steps that each pays for at most this many names. */
const namesPerStep = 1024;
const measuredAtOnceMax = 64;
/** One search covers files of this size together, because its results must fit into memory. */
const searchedBytesMax = 16 * GiB;

interface LostFilesDeps {
  readonly platform: Pick<Platform, "disk" | "log">;
  readonly segments: SegmentTable;
  readonly files: SegmentFiles;
  readonly index: ChunkIndex;
  readonly reads: ChunkReads;
  readonly checkpoints: Checkpoints;
  /** Records durably that the log has lost acknowledged records. */
  noteLogDamaged(): Promise<void>;
}

/** Carries out step 1 for those of these segments whose files are too short, and returns them. */
export async function findShortFiles(
  { platform, segments, files }: Pick<LostFilesDeps, "platform" | "segments" | "files">,
  some: readonly Segment[],
): Promise<Segment[]> {
  const short: Segment[] = [];
  const measure = async (segment: Segment) => {
    const { number, state, epoch } = segment;
    const neededBytes = Math.min(segment.flushedBytes, segment.lostFromBytes);
    if (neededBytes === 0) return;
    const sizeBytes = await files.sizeOnDisk(number);
    // A segment that was recycled meanwhile may rightly be empty, or have another name.
    if (sizeBytes >= neededBytes || segment.state !== state || segment.epoch !== epoch) return;
    segment.lostFromBytes = sizeBytes;
    if (state === "slots") segments.slots.updateListing(segment);
    short.push(segment);
  };
  for (let at = 0; at < some.length; at += measuredAtOnceMax)
    await Promise.all(some.slice(at, at + measuredAtOnceMax).map(measure));
  if (short.length > 0) {
    const which = `${short.length}, the first in segment ${short[0]!.number}`;
    platform.log(`store: files of ${logFolder}/ were deleted or cut short: ${which}`, "error");
  }
  return short;
}

export class LostFiles {
  /** Called when chunks are lost, before the search has found their keys. */
  onLoss: () => void = () => {};
  readonly #deps: LostFilesDeps;
  /** The segments that await step 2. */
  readonly #found: Set<Segment>;
  /** The segments that await step 3. */
  readonly #marked = new Set<Segment>();
  /** The segments that await step 4, which needs space. */
  readonly #saved = new Set<Segment>();
  #stepCount = 0;

  constructor(deps: LostFilesDeps) {
    this.#deps = deps;
    const all = [...deps.segments.byNumber.values()];
    this.#found = new Set(all.filter(({ lostFromBytes }) => Number.isFinite(lostFromBytes)));
  }

  /** Looks at some files, and mends what it can. Only one at a time. Rejects with DiskError. */
  async step(): Promise<void> {
    await this.#look();
    if (this.#found.size > 0) await this.#markChunks();
    if (this.#marked.size > 0 && (await this.#checkpoint())) {
      for (const segment of this.#marked) this.#saved.add(segment);
      this.#marked.clear();
    }
    for (const segment of this.#saved) {
      await this.#restoreSlots(segment);
      this.#saved.delete(segment);
    }
  }

  /**
   * Whether the file that the log is writing is lost. The log cannot go on there, so the brick must
   * stop. Its next start knows of the damage.
   */
  async mustStop(): Promise<boolean> {
    const { segments, files, noteLogDamaged } = this.#deps;
    const { current } = segments;
    const { number, preparedBytes, epoch } = current;
    if (preparedBytes === 0 || (await files.sizeOnDisk(number)) >= preparedBytes) return false;
    if (current.epoch !== epoch) return false;
    await noteLogDamaged();
    return true;
  }

  async #look(): Promise<void> {
    const { platform, segments } = this.#deps;
    const inUse = () =>
      [...segments.byNumber.values()].filter(
        ({ state, flushedBytes }) => state !== "current" && flushedBytes > 0,
      );
    const all = inUse();
    if (all.length === 0) return;
    this.#stepCount += 1;
    const first = (this.#stepCount % Math.ceil(all.length / filesPerStep)) * filesPerStep;
    const due = new Set(all.slice(first, first + filesPerStep));
    if (this.#stepCount % Math.ceil(all.length / namesPerStep) === 0) {
      const listed = new Set((await platform.disk.list(logFolder)).map(segmentOfName));
      for (const segment of all) if (!listed.has(segment.number)) due.add(segment);
    }
    // What has hit one file has probably hit others too.
    if (await this.#measure([...due])) await this.#measure(inUse());
  }

  async #measure(some: readonly Segment[]): Promise<boolean> {
    const settled = some.filter(({ state }) => state === "closed" || state === "slots");
    const short = await findShortFiles(this.#deps, settled);
    for (const segment of short) {
      this.#marked.delete(segment);
      this.#saved.delete(segment);
      this.#found.add(segment);
    }
    if (short.some(({ liveBytes }) => liveBytes > 0)) this.onLoss();
    return short.length > 0;
  }

  async #markChunks(): Promise<void> {
    const { segments, files, index, reads } = this.#deps;
    // The search would miss a chunk whose slot is still being written.
    const due = [...this.#found]
      .filter((segment) => !segments.slots.isBeingWritten(segment))
      .slice(0, Math.ceil(searchedBytesMax / segments.segmentBytes));
    for (const { number, state } of due) if (state === "slots") await files.createIfLost(number);
    const numbers = new Set(due.flatMap(({ number, liveBytes }) => (liveBytes > 0 ? number : [])));
    if (numbers.size > 0) {
      for await (const { key, entry } of index.search(({ segment }) => numbers.has(segment))) {
        if (entry.damaged) reads.markCorrupt(key, entry);
        // A write after the truncation may have left a hole before the file's end.
        else await reads.read(key, entry);
      }
    }
    for (const segment of due) {
      this.#found.delete(segment);
      this.#marked.add(segment);
    }
  }

  /** False if the checkpoint is postponed. */
  async #checkpoint(): Promise<boolean> {
    const { checkpoints, index } = this.#deps;
    await checkpoints.idle();
    const { storedVersion } = index;
    checkpoints.request();
    await checkpoints.idle();
    return index.storedVersion > storedVersion;
  }

  async #restoreSlots(segment: Segment): Promise<void> {
    const { segments, files } = this.#deps;
    const { lostFromBytes } = segment;
    if (segment.state !== "slots" || !Number.isFinite(lostFromBytes)) return;
    const fromBytes = lostFromBytes - (lostFromBytes % slotBytes);
    await files.createIfLost(segment.number);
    await files.change(segment.number, async (file) => {
      // The file may have lost more since its chunks were marked. The next look notices that.
      if ((await file.sizeBytes()) < lostFromBytes)
        throw new DiskError("EIO", `the file of segment ${segment.number} was cut short again`);
      if (!(await file.allocate?.(fromBytes, segments.segmentBytes - fromBytes))) {
        const zeros = Buffer.alloc(slotBytes);
        for (let at = fromBytes; at < segments.slots.segmentBytes; at += slotBytes)
          await file.write(at, [zeros]);
      }
      await file.sync();
    });
    segment.lostFromBytes = Number.POSITIVE_INFINITY;
    segments.slots.updateListing(segment);
  }
}
