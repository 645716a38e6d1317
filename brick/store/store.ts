import { isDeepStrictEqual } from "node:util";
import { type RecordChunk, type RecordHeader, recordType } from "../log/batch-format.ts";
import type { CommitPace } from "../log/commit-pace.ts";
import { Log, type RecordLocation } from "../log/log.ts";
import type { DamagedRange, ReplaySinks } from "../log/replay.ts";
import { SegmentFiles } from "../log/segment-files.ts";
import { Segments } from "../log/segments.ts";
import { memoryPartsDefault } from "../memory/memory-budget.ts";
import type { LatencyHistogram } from "../metrics/latency-histogram.ts";
import type { StageTimes } from "../metrics/stage-times.ts";
import { indexDiskOf, type Kv, type Platform } from "../platform/platform.ts";
import type { Shortage } from "../platform/shortages.ts";
import { Checkpoints, type LastCheckpoint } from "./checkpoints.ts";
import { ChunkStore } from "./chunk-store.ts";
import { FatalKv } from "./fatal-kv.ts";
import { ChunkIndex, keyName } from "./index/chunk-index.ts";
import { chunkEntry, sparedKvKey } from "./index/store-keys.ts";
import { findShortFiles, LostFiles } from "./lost-files.ts";
import { MapRecordWriter } from "./map-record-writer.ts";
import { ChunkReads } from "./reads/chunk-reads.ts";
import { OutboardFile } from "./reads/outboard-file.ts";
import { SliceReads } from "./reads/slice-reads.ts";
import { SlotReplay } from "./slot-replay.ts";
import { CarriedChunks } from "./slots/carried-chunks.ts";
import { SlotWriter } from "./slots/slot-writer.ts";
import { IndexSpace, indexFloors } from "./space/index-space.ts";
import { type StoreSpace, segmentBytesFor } from "./space/space.ts";
import { SpaceGauge } from "./space/space-gauge.ts";
import { spaceWaits } from "./space/space-waits.ts";
import { SpaceWatch } from "./space/space-watch.ts";
import { StartupReserve } from "./space/startup-reserve.ts";
import { Throttle } from "./space/throttle.ts";
import { StoreCounters } from "./store-counters.ts";
import {
  beginBoot,
  eraseTorn,
  findSegments,
  findSlots,
  logIdentity,
  readCheckpoint,
  refuseLostIndex,
  refuseOldLog,
  replayFrom,
} from "./store-open.ts";
import {
  diskFloorBytesDefault,
  type StoreOptions,
  type StoreParticipant,
} from "./store-options.ts";
import { StoreUpkeep } from "./store-upkeep.ts";
import type { Superblock, SuperblockCopies } from "./superblock.ts";
import { Marks } from "./upkeep/marks.ts";
import { Protection } from "./upkeep/protection.ts";
import { Scrub } from "./upkeep/scrub.ts";
import { SegmentCleaner } from "./upkeep/segment-cleaner.ts";
import { SlotEvacuator } from "./upkeep/slot-evacuator.ts";

/** The most damaged chunks that a replay reports. `Refill` finds any others. */
const damagedAtOpenMax = 4096;

/** What `Store.open` has read and opened. */
interface OpenedStore {
  readonly superblock: Superblock;
  readonly copies: SuperblockCopies;
  readonly files: SegmentFiles;
  readonly segments: Segments;
  readonly kv: Kv;
  readonly index: ChunkIndex;
  readonly log: Log;
  readonly startupReserve: StartupReserve;
  readonly damage: readonly DamagedRange[];
  readonly damagedKeys: readonly Buffer[];
  readonly lastCheckpoint: LastCheckpoint;
}

/**
 * Keeps a brick's chunks and map records durable in one data directory. Everything is appended to
 * the log first, or written to a slot that the log names. Checkpoints then move the chunk index and
 * the map's state into a key-value store, so that a start replays only the end of the log.
 */
export class Store {
  readonly superblock: Superblock;
  readonly kv: Kv;
  readonly chunks: ChunkStore;
  readonly mapRecords: MapRecordWriter;
  readonly upkeep: StoreUpkeep;
  readonly lostFiles: LostFiles;
  readonly gauge: SpaceGauge;
  readonly throttle: Throttle;
  /** When each chunk was last protected from garbage collection. */
  readonly protection: Protection;
  readonly marks: Marks;
  /** The damage in slots and in the middle of the log that the replay at startup found. */
  readonly damage: readonly DamagedRange[];
  /** Chunks whose bytes the replay found damaged, up to a limit. */
  readonly damagedAtOpen: readonly Buffer[];
  readonly counters = new StoreCounters();
  readonly startupReserve: StartupReserve;
  readonly #platform: Platform;
  readonly #copies: SuperblockCopies;
  readonly #segments: Segments;
  readonly #files: SegmentFiles;
  readonly #log: Log;
  readonly #writer: SlotWriter;
  readonly #carried: CarriedChunks;
  readonly #indexSpace: IndexSpace;
  readonly #checkpoints: Checkpoints;
  readonly #index: ChunkIndex;
  spaceWatch: SpaceWatch | null = null;
  #closed = false;

  /**
   * Opens the data directory, or creates it if `identity` is given. The steps are ordered so that a
   * power cut at any point is harmless.
   */
  static async open(platform: Platform, options: StoreOptions): Promise<Store> {
    const segmentBytes = options.segmentBytes ?? segmentBytesFor(options.capacityBytes);
    // 0. Wait until there is enough space for the whole start.
    const startupReserve = await StartupReserve.open(platform);
    await startupReserve.waitForSpace();
    // 1. Make a new boot number durable before anything else happens.
    const { superblock, copies } = await startupReserve.retryStep(() =>
      beginBoot(platform, options.identity, segmentBytes),
    );
    const identity = logIdentity(superblock);
    const files = new SegmentFiles(platform.disk);
    const segments = new Segments(platform, files, {
      segmentBytes: superblock.segmentBytes,
      capacityBytes: options.capacityBytes,
      diskFloorBytes: options.diskFloorBytes ?? diskFloorBytesDefault,
    });
    const { table } = segments;
    // 2. Read the last checkpoint.
    const indexDisk = indexDiskOf(platform.disk);
    const kv = new FatalKv(
      platform,
      await startupReserve.retryStep(() => indexDisk.openKv("index"), indexDisk),
    );
    const { checkpoint, checkpointNumber, rows } = readCheckpoint(kv);
    await platform.disk.syncFolder("");
    await findSegments(files, table, rows);
    await refuseLostIndex(platform, { superblock, files, segments: table, hasRows: rows.size > 0 });
    await findSlots(platform.disk, files, table);
    const all = [...table.byNumber.values()];
    const short = await findShortFiles({ platform, segments: table, files }, all);
    const totals = { count: checkpoint.chunkCount, bytes: checkpoint.chunkBytes };
    const index = new ChunkIndex(kv, table, totals, options.memory);
    for (const participant of options.participants) participant.begin?.(kv);
    // 3. Replay the log from there on.
    const damagedKeys: Buffer[] = [];
    const onDamaged = (key: Buffer) => {
      if (damagedKeys.length < damagedAtOpenMax) damagedKeys.push(key);
    };
    const slotReplay = new SlotReplay(platform, { segments: table, files, index });
    const isIndexOld = checkpoint.slotGeneration < superblock.slotGeneration;
    if (isIndexOld) await slotReplay.correctOldIndex();
    const sinks = replaySinks(index, slotReplay, options.participants, onDamaged);
    const replayed = await replayFrom(platform, identity, table, checkpoint, sinks);
    if (indexDisk !== platform.disk && replayed.end.position === checkpoint.position)
      await refuseOldLog(platform, identity, checkpoint, rows);
    const damage = replayed.damage.concat(await slotReplay.finish(onDamaged));
    const { isTailDamaged } = replayed;
    if (isTailDamaged) platform.log("log: its last write is damaged", "error");
    else if (!replayed.clean)
      platform.log("log: its last write is incomplete, as a power cut leaves it", "info");
    // 4. Record any loss, and which slots are free, durably before anything is written again.
    const tornTail = superblock.tornTail || !replayed.clean;
    const damaged = superblock.damaged || isTailDamaged || replayed.damage.length > 0;
    const hasUnhealedDamage =
      superblock.hasUnhealedDamage ||
      isTailDamaged ||
      damage.length + damagedKeys.length > 0 ||
      short.some(({ liveBytes }) => liveBytes > 0);
    // A lost index may be one generation ahead, and must count as old if somebody puts it back.
    const slotGeneration = isIndexOld ? superblock.slotGeneration + 2 : checkpoint.slotGeneration;
    const known: Superblock = {
      ...superblock,
      tornTail,
      damaged,
      hasUnhealedDamage,
      slotGeneration,
    };
    if (!isDeepStrictEqual(known, superblock)) await copies.write(known);
    // 5. Destroy a torn batch, and continue the log in another segment.
    if (replayed.torn !== null) await eraseTorn(files, replayed.torn);
    // A file that was truncated while the log wrote to it has a hole, and may have its length.
    const holed = superblock.damaged ? table.byNumber.get(checkpoint.segment) : undefined;
    if (holed?.state === "closed")
      holed.lostFromBytes = Math.min(holed.lostFromBytes, table.segmentBytes);
    const last = replayed.clean ? table.byNumber.get(replayed.end.segment) : undefined;
    segments.start(last ?? null);
    const log = new Log(platform, identity, segments, files, replayed.end);
    kv.start();
    const lastCheckpoint = { number: checkpointNumber, coveredPosition: checkpoint.position };
    const found = { damage, damagedKeys, lastCheckpoint };
    const opened = { copies, files, segments, kv, index, log, startupReserve, ...found };
    const store = new Store(platform, options, { ...opened, superblock: known });
    // A brick on a full disk must report it from the start.
    const freeBytes = await platform.disk.freeBytes();
    segments.noteFreeSpace(freeBytes);
    store.gauge.capacity.noteSpareSpace(freeBytes - segments.floorBytes);
    const indexFreeBytes = indexDisk === platform.disk ? freeBytes : await indexDisk.freeBytes();
    store.#indexSpace.noteFreeSpace(indexFreeBytes);
    return store;
  }

  private constructor(platform: Platform, options: StoreOptions, opened: OpenedStore) {
    const { superblock, copies, files, segments, kv, index, log } = opened;
    const { clock } = platform;
    const { counters } = this;
    const { capacityBytes, participants, memory = memoryPartsDefault } = options;
    const { segmentBytes } = superblock;
    const identity = logIdentity(superblock);
    this.#platform = platform;
    this.superblock = superblock;
    this.kv = kv;
    this.damage = opened.damage;
    this.damagedAtOpen = opened.damagedKeys;
    counters.corruptChunks = opened.damagedKeys.length;
    counters.damagedRanges = opened.damage.length;
    this.#copies = copies;
    this.#files = files;
    this.#segments = segments;
    this.#log = log;
    this.#index = index;
    this.startupReserve = opened.startupReserve;
    const changed = () => this.spaceWatch?.checkGauge();
    files.withSpace = spaceWaits({ ...opened, clock, changed });
    copies.withSpace = files.withSpace;
    const floors = indexFloors(options.diskFloorBytes ?? diskFloorBytesDefault);
    this.#indexSpace = new IndexSpace(platform, kv, floors, () => {
      if (!this.#closed) this.#checkpoints.beginPostponed();
    });
    const indexSpace = this.#indexSpace;
    const reads = new ChunkReads(index, files, counters);
    const logParts = { clock, segments: segments.table, files, index, kv, log };
    const scrub = new Scrub(clock, identity, logParts, reads);
    const saveSlotGeneration = (slotGeneration: number, done: () => void) => {
      this.changeSuperblock({ slotGeneration }).then(done, (error) => platform.crash(error));
    };
    this.#checkpoints = new Checkpoints(
      {
        ...logParts,
        indexSpace,
        participants,
        upkeep: () => [scrub, this.protection],
        memory,
        counters,
        superblock,
        saveSlotGeneration,
      },
      opened.lastCheckpoint,
    );
    const queuedBytes = () => log.queuedBytes;
    const gauge = new SpaceGauge({
      clock,
      capacityBytes,
      segments,
      index,
      indexSpace,
      counters,
      queuedBytes,
      queuedSlotBytes: () => this.#writer.queuedBytes,
    });
    this.gauge = gauge;
    const writer = new SlotWriter({ platform, log, segments, files, gauge, counters });
    this.#writer = writer;
    this.throttle = new Throttle({
      clock,
      waitingBytesMax: memory.logQueueBytes,
      bytesPerSecond: (isUpkeep) => gauge.bytesPerSecond(isUpkeep),
    });
    const noteChange = () => this.#checkpoints.checkDueSoon();
    const mayChange = () =>
      !this.postponesCheckpoints || index.dirtyCount < memory.changedChunksMax;
    const protection = new Protection({
      index,
      mayChange,
      noteChange,
      stored: kv.get(sparedKvKey),
    });
    this.protection = protection;
    const mayGrow = () => !this.isFileSystemFull;
    const markFile = { disk: platform.disk, memoryBytes: memory.markBytes, mayGrow };
    this.marks = new Marks({ ...markFile, kv, index, protection, counters, noteChange });
    const outboardFile = new OutboardFile(platform.disk, segmentBytes, mayGrow);
    const shared = { log, writer, segments, index, protection, marks: this.marks, counters };
    this.chunks = new ChunkStore({
      ...shared,
      clock,
      gauge,
      throttle: this.throttle,
      trace: platform.trace,
      reads,
      logQueueBytesMax: memory.logQueueBytes,
      slices: new SliceReads({ index, files, reads, outboardFile }, memory.outboardCacheBytes),
    });
    const { chunks } = this;
    this.#carried = new CarriedChunks({ clock, index, writer, slices: chunks.slices });
    this.mapRecords = new MapRecordWriter({ ...shared, chunks, carried: this.#carried });
    const cleaner = new SegmentCleaner(identity, { ...logParts, writer, reads, outboardFile });
    const checkpoint = () => {
      this.checkpoint();
      return this.checkpointed();
    };
    this.upkeep = new StoreUpkeep({
      ...shared,
      superblock,
      copies,
      files,
      indexSpace,
      checkpoints: this.#checkpoints,
      cleaner,
      evacuator: new SlotEvacuator({ ...logParts, cleaner, scrub, checkpoint }),
      scrub,
    });
    this.lostFiles = new LostFiles({
      ...logParts,
      platform,
      reads,
      checkpoints: this.#checkpoints,
      noteLogDamaged: () => this.changeSuperblock({ damaged: true, hasUnhealedDamage: true }),
    });
    log.onCommitted = () => this.#afterCommit();
  }

  /** Times of the log's writes and flushes. */
  get flushLatency(): LatencyHistogram {
    return this.#log.flushLatency;
  }

  /** How long a flush takes, and when the next commit begins. */
  get pace(): CommitPace {
    return this.#log.pace;
  }

  /** Per-stage latencies of this brick's commands, including the stages outside the log. */
  get stages(): StageTimes {
    return this.#log.stages;
  }

  /** True if an incomplete last write was dropped. Stays set until `settleLoss`. */
  get tornTail(): boolean {
    return this.superblock.tornTail;
  }

  /** True if the log may have lost acknowledged records. Stays set until `settleLoss`. */
  get damaged(): boolean {
    return this.superblock.damaged;
  }

  /** Clears `tornTail` and `damaged`. Call it once the address map has durably handled the loss. */
  settleLoss(): Promise<void> {
    return this.changeSuperblock({ tornTail: false, damaged: false });
  }

  /** Records in the background whether the next start must search for missing chunks. */
  setUnhealedDamage(hasUnhealedDamage: boolean): void {
    if (hasUnhealedDamage === this.superblock.hasUnhealedDamage) return;
    this.changeSuperblock({ hasUnhealedDamage }).catch((error) => this.#platform.crash(error));
  }

  /** Resolves when the change is durable in both copies. Rejects with DiskError. */
  changeSuperblock(change: Partial<Superblock>): Promise<void> {
    return this.#copies.write(Object.assign(this.superblock, change));
  }

  /** Bytes queued for the log, including repair writes. Lower-priority work backs off on it. */
  get queuedBytes(): number {
    return this.#log.queuedBytes + this.#writer.queuedBytes;
  }

  /** True if only background records are queued. Repair uses this to ignore its own writes. */
  get isQuiet(): boolean {
    return this.queuedBytes === this.#log.backgroundBytes + this.#writer.backgroundBytes;
  }

  space(): StoreSpace {
    return this.gauge.space();
  }

  /** The file system has no space for the log or the index, whatever the brick's capacity. */
  get isFileSystemFull(): boolean {
    return this.gauge.isFileSystemFull();
  }

  /** What has run out, while the file system is full. */
  get shortage(): Shortage | null {
    return this.#segments.shortage ?? this.#indexSpace.shortage;
  }

  /** Checkpoints are postponed for lack of space, so work that needs one must wait. */
  get postponesCheckpoints(): boolean {
    return this.#indexSpace.isOutOfSpace;
  }

  /** Watches the file system's free space. Calls `changed` when other bricks need an update. */
  watchSpace(changed: () => void): void {
    this.spaceWatch = new SpaceWatch({
      platform: this.#platform,
      kv: this.kv,
      segments: this.#segments,
      indexSpace: this.#indexSpace,
      startupReserve: this.startupReserve,
      gauge: this.gauge,
      changed,
    });
  }

  /** Requests a checkpoint that covers everything so far; see Checkpoints. */
  checkpoint(): void {
    this.#checkpoints.request();
  }

  /** Resolves when no checkpoint is in progress. */
  checkpointed(): Promise<void> {
    return this.#checkpoints.idle();
  }

  /** Closes the store. A final record in the log shows the next startup that nothing is missing. */
  async close(): Promise<void> {
    this.#carried.close();
    await this.#index.endLoads();
    this.throttle.close();
    this.#segments.endWaiting();
    this.#indexSpace.stop();
    await this.#writer.idle();
    await this.#log.idle();
    await this.#checkpoints.end();
    await this.#copies.idle();
    await new Promise<void>((resolve) => {
      this.#log.append({
        type: recordType.seal,
        parts: [],
        bodyBytes: 0,
        chunk: null,
        claim: "control",
        stream: 0,
        done: () => resolve(),
      });
    });
    await this.#log.idle();
    this.#closed = true;
    await this.spaceWatch?.close();
    await this.#segments.stop();
    await this.#files.closeAll();
    await this.chunks.slices.close();
    await this.marks.close();
    await this.kv.close();
  }

  #afterCommit(): void {
    if (this.#closed) return;
    this.counters.flushes = this.#log.counters.flushes;
    this.counters.logBytesWritten = this.#log.counters.writtenBytes;
    this.counters.noSpace = this.#log.counters.refused;
    this.#checkpoints.checkDueSoon();
    this.spaceWatch?.checkGauge();
  }
}

/**
 * Indexes replayed chunks like new ones. Among duplicates the last intact copy wins, because it may
 * have been written to heal the one before.
 */
function replaySinks(
  index: ChunkIndex,
  slotReplay: SlotReplay,
  participants: readonly StoreParticipant[],
  onDamaged: (key: Buffer) => void,
): ReplaySinks {
  const indexChunk = (chunk: RecordChunk, location: RecordLocation, damaged: boolean) => {
    const name = keyName(chunk.key);
    const known = index.find(chunk.key, name);
    if (known !== null && damaged) return;
    index.set(name, { ...chunkEntry(chunk, location), damaged }, known);
  };
  return {
    record: (header: RecordHeader, body: Buffer, location: RecordLocation) => {
      slotReplay.note(header, body);
      if (header.chunk !== null) indexChunk(header.chunk, location, false);
      if (header.type !== recordType.map) return;
      // Copied, because a component may keep the record, which would pin the large read buffer.
      const record = Buffer.from(body);
      for (const participant of participants) participant.replay(record, location);
    },
    damagedRecord: (header: RecordHeader, _body: Buffer, location: RecordLocation) => {
      if (header.chunk === null) return;
      indexChunk(header.chunk, location, true);
      onDamaged(header.chunk.key);
    },
  };
}
