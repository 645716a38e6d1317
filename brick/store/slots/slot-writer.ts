import { assert } from "../../assert.ts";
import { recordType } from "../../log/batch-format.ts";
import { isUrgent } from "../../log/commit-pace.ts";
import type { Log, LogRecord, RecordLocation } from "../../log/log.ts";
import type { SegmentFiles } from "../../log/segment-files.ts";
import type { Segments } from "../../log/segments.ts";
import { type SideWrite, writeBeside } from "../../log/side-writes.ts";
import { runSlots, type Slot, type SlotCursor, slotBytes } from "../../log/slot-table.ts";
import { totalBytes } from "../../memory/parts.ts";
import type { Platform } from "../../platform/platform.ts";
import type { SpaceGauge } from "../space/space-gauge.ts";
import { encodeSlotRecord } from "./slot-record.ts";

/** The longest that chunks wait for a new segment. Without fallocate, making one takes seconds. */
const growthWaitMs = 100;
/** The most slots that are being written: 4 MiB. The log's commits queue behind them. */
const writingSlotsMax = 64;
/** A flush this slow costs a seek. Runs of 8 MiB then keep two thirds of the disk's speed. */
const seekingFlushMs = 6;
const seekingSlotsMax = 128;

interface SlotWriterDeps {
  readonly platform: Platform;
  readonly log: Log;
  readonly segments: Segments;
  readonly files: SegmentFiles;
  readonly gauge: SpaceGauge;
  readonly counters: { slotBytesWritten: number };
}

interface ChunkRecord extends LogRecord {
  /** True if the log has the chunk already. Without a slot, the record is then refused. */
  readonly needsSlot?: boolean;
}

/** Chunks for neighbouring slots. */
interface SlotWrite {
  readonly first: RecordLocation;
  readonly records: LogRecord[];
}

/**
 * Stands in front of the log, and turns the record of a chunk of 64 KiB into a write to a slot and
 * a short record that names it. If there is no slot, the record goes to the log as it is.
 */
export class SlotWriter {
  /** The bytes that wait for a slot or are being written there, and their background part. */
  queuedBytes = 0;
  backgroundBytes = 0;
  readonly #deps: SlotWriterDeps;
  #queue: ChunkRecord[] = [];
  #writingCount = 0;
  /** Chunks that do not fill a run share one. */
  readonly #sharedRun: SlotCursor = { segment: 0, run: 0 };
  readonly #scattered: SlotCursor = { segment: 0, run: 0 };
  /** Whether a new segment is being made, and whether chunks still wait for it. */
  #growth: "none" | "awaited" | "slow" = "none";
  readonly #running = new Set<Promise<unknown>>();

  constructor(deps: SlotWriterDeps) {
    this.#deps = deps;
  }

  /** Like `Log.append`. Unless `done` puts its location into the index, the slot is dropped. */
  append(record: ChunkRecord): void {
    const { log, platform } = this.#deps;
    if (record.type !== recordType.chunk || record.bodyBytes !== slotBytes) {
      log.append(record);
      return;
    }
    this.#countQueued(record, 1);
    if (this.#queue.push(record) === 1) platform.clock.soon(() => this.#flush());
    else if (isUrgent(record)) log.hurry();
  }

  /** Resolves when all records have reached the log's queue, and no file is in use. */
  async idle(): Promise<void> {
    this.#flush();
    while (this.#running.size > 0) await Promise.all(this.#running);
  }

  #flush(): void {
    const { segments, gauge, log } = this.#deps;
    const queue = this.#queue;
    const writes: SlotWrite[] = [];
    let own = { cursor: this.#sharedRun, end: 0 };
    const slotsMax = log.pace.slowFlushMs >= seekingFlushMs ? seekingSlotsMax : writingSlotsMax;
    let at = 0;
    for (; at < queue.length; at += 1) {
      const record = queue[at]!;
      const isRun = fillsRun(queue, at);
      if (this.#writingCount + (isRun ? runSlots : 1) > slotsMax) break;
      if (isRun) own = { cursor: { segment: 0, run: 0 }, end: at + runSlots };
      const slot = this.#take(record, at < own.end ? own.cursor : this.#sharedRun);
      if (slot === "later") break;
      if (slot !== null) this.#addTo(writes, slot, record);
      else {
        this.#countQueued(record, -1);
        if (record.needsSlot === true) record.done(null);
        else log.append(record);
      }
    }
    this.#queue = queue.slice(at);
    // The slots that keep a host's chunk out may be waiting for a host's commit.
    if (this.#queue.some(isUrgent)) log.hurry();
    if (writes.length === 0) return;
    this.#track(this.#commit(writes));
    // A stream of large writes should find its next segment ready.
    if (own.end > 0 && segments.table.slots.isLowOnRuns && gauge.isRoomy()) this.#grow();
  }

  /** Keeps data in runs while segments are plentiful, and fills single slots when they are not. */
  #take({ claim }: LogRecord, cursor: SlotCursor): Slot | "later" | null {
    const { segments, gauge } = this.#deps;
    const { slots } = segments.table;
    const inRun = slots.takeInRun(cursor);
    if (inRun !== null) return inRun;
    const mayGrow = claim !== "cleaning";
    // A MiB that is scattered over the last few holes would break up further runs when it dies.
    const needsRun = cursor !== this.#sharedRun && slots.freeBytes < slots.segmentBytes;
    if (mayGrow && (needsRun || gauge.isRoomy()) && this.#grow()) return "later";
    return slots.takeAny(this.#scattered) ?? (mayGrow && this.#grow() ? "later" : null);
  }

  /** Begins to make a new segment, if the log can spare one. Returns whether to wait for it. */
  #grow(): boolean {
    const { platform, segments, gauge } = this.#deps;
    if (this.#growth === "none" && gauge.maySpareSegment()) {
      this.#growth = "awaited";
      const timer = platform.clock.after(growthWaitMs, () => {
        this.#growth = "slow";
        this.#flush();
      });
      const growing = segments.addSlots().then(() => {
        if (this.#growth === "awaited") timer.cancel();
        this.#growth = "none";
        this.#flush();
      });
      this.#track(growing);
    }
    return this.#growth === "awaited";
  }

  #addTo(writes: SlotWrite[], slot: Slot, record: LogRecord): void {
    this.#writingCount += 1;
    const last = writes.at(-1);
    const isNext =
      last?.first.segment === slot.segment &&
      last.first.offsetBytes + last.records.length * slotBytes === slot.offsetBytes;
    if (isNext) last.records.push(record);
    else {
      const { epoch } = this.#deps.segments.table.byNumber.get(slot.segment)!;
      writes.push({ first: { ...slot, epoch, lengthBytes: slotBytes }, records: [record] });
    }
  }

  /** Where flushes are slow, the log writes the slots in the commit of their records. */
  async #commit(writes: readonly SlotWrite[]): Promise<void> {
    const { log, files, counters } = this.#deps;
    const records = writes.flatMap((write) => write.records);
    counters.slotBytesWritten += records.length * slotBytes;
    log.counters.writtenBytes += records.length * slotBytes;
    if (log.pace.isFlushSlow) {
      const durable = log.shareFlush(writes.map(bytesOf));
      await Promise.all([durable, ...writes.map((write) => this.#name(write, durable))]);
    } else {
      const written = writeBeside(files, writes.map(bytesOf));
      // The log cannot go on until the slots are durable, so other work writes its slots first.
      if (!records.some(isUrgent)) await written;
      for (const write of writes) this.#track(this.#name(write, written));
      await written;
    }
    for (const record of records) this.#countQueued(record, -1);
    this.#writingCount -= records.length;
    this.#flush();
  }

  /** Appends the record that names the slots. Resolves once their chunks have been answered. */
  #name(write: SlotWrite, alongside: Promise<void>): Promise<void> {
    const { log } = this.#deps;
    const { first, records } = write;
    const keys = records.map(({ chunk }) => chunk!.key);
    const body = encodeSlotRecord(first, keys);
    const answered = Promise.withResolvers<void>();
    const answer = (isLogged: boolean) => {
      this.#answer(write, isLogged);
      answered.resolve();
    };
    log.append({
      type: recordType.slots,
      parts: [body],
      bodyBytes: body.length,
      chunk: null,
      claim: "cleaning",
      stream: 0,
      isBackground: records.every((record) => record.isBackground),
      isUpkeep: !records.some(isUrgent),
      alongside,
      done: (location) => {
        if (location !== null) answer(true);
        // The disk may still be reading the callers' buffers.
        else this.#track(alongside.then(() => answer(false)));
      },
    });
    return answered.promise;
  }

  #answer({ first, records }: SlotWrite, isLogged: boolean): void {
    const { slots } = this.#deps.segments.table;
    for (const [at, { done }] of records.entries()) {
      const location = { ...first, offsetBytes: first.offsetBytes + at * slotBytes };
      done(isLogged ? location : null);
      if (!slots.isNamed(location)) slots.drop(location);
    }
  }

  #countQueued({ isBackground }: LogRecord, sign: 1 | -1): void {
    this.queuedBytes += sign * slotBytes;
    if (isBackground === true) this.backgroundBytes += sign * slotBytes;
  }

  /** A write or flush that fails, and not for lack of space, stops the brick. */
  #track(work: Promise<unknown>): void {
    const running: Promise<unknown> = work.then(
      () => this.#running.delete(running),
      (error: unknown) => this.#deps.platform.crash(error),
    );
    this.#running.add(running);
  }
}

function bytesOf({ first, records }: SlotWrite): SideWrite {
  const parts = records.flatMap((record) => record.parts);
  assert(totalBytes(parts) === records.length * slotBytes, "the memory has been given back");
  return { segment: first.segment, offsetBytes: first.offsetBytes, parts };
}

/** Whether the records from `at` on hold an aligned MiB of a volume, which tends to die at once. */
function fillsRun(records: readonly LogRecord[], at: number): boolean {
  const { branch, grain } = records[at]!.chunk!.origin;
  const last = records[at + runSlots - 1]?.chunk?.origin;
  return grain % runSlots === 0 && last?.branch === branch && last.grain === grain + runSlots - 1;
}
