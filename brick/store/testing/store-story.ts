import assert from "node:assert/strict";
import { chunkKey } from "../../chunk/key.ts";
import { slotBytes } from "../../log/slot-table.ts";
import type { Kv, Platform } from "../../platform/platform.ts";
import { Prng } from "../../platform/prng.ts";
import { KiB } from "../../sizes.ts";
import { keyName } from "../index/chunk-index.ts";
import { checkpointKvKey, chunkKvKey, kvPrefix } from "../index/store-keys.ts";
import { Store } from "../store.ts";
import type { StoreParticipant } from "../store-options.ts";
import type { Recovered, Story } from "./crash-states.ts";
import type { TraceEvent } from "./trace-disk.ts";

/** Drives a store on a traced disk, and records its requests and answers over several boots. */

const identity = { clusterId: "00112233445566778899aabbccddeeff", brick: 7, uuid: "ab".repeat(16) };
const origin = { branch: 3, grain: 11, firstSector: 0, sequence: 5 };

export interface KnownChunk {
  readonly seed: number;
  readonly bytes: Buffer;
  readonly key: Buffer;
}

export function chunkOf(seed: number, lengthBytes: number): KnownChunk {
  const bytes = new Prng(seed).fill(Buffer.alloc(lengthBytes));
  return { seed, bytes, key: chunkKey(bytes) };
}

export type Mark =
  | { type: "submitChunk"; chunk: KnownChunk }
  | { type: "ackChunk"; seed: number }
  | { type: "refuseChunk"; seed: number }
  | { type: "drop"; seed: number }
  | { type: "submitRecord"; id: number }
  | { type: "ackRecord"; id: number }
  /** A new process has started after a kill; what it found is the new expected state. */
  | { type: "restart"; found: ReadonlySet<number>; applied: number };

interface ChunkFate {
  readonly chunk: KnownChunk;
  /** Unanswered writes of this chunk. */
  submitted: number;
  acked: boolean;
  /** The chunk was dropped. It may survive a crash until the next checkpoint, but never after. */
  dropped: boolean;
}

/** A stand-in for the address map that logs numbered records, so that it notices any lost one. */
export class Counting implements StoreParticipant {
  applied = 0;
  gap = false;
  readonly #key = Buffer.from([kvPrefix.map, 1]);

  begin(kv: Kv): void {
    this.applied = kv.get(this.#key)?.readUInt32BE(0) ?? 0;
  }

  replay(record: Buffer): void {
    const id = record.readUInt32BE(0);
    if (id > this.applied + 1) this.gap = true;
    this.applied = Math.max(this.applied, id);
  }

  collect() {
    const value = Buffer.alloc(4);
    value.writeUInt32BE(this.applied);
    return [{ key: this.#key, value }];
  }

  collected(): void {}
  readonly dirtyBytes = 0;
}

/** A host that also records the test's markers in its trace, in order with the disk operations. */
export interface StoryPlatform extends Platform {
  mark(mark: unknown): void;
}

export interface OpenStore {
  readonly platform: StoryPlatform;
  readonly store: Store;
  readonly counting: Counting;
}

/** Segments of this size are too small for slots. */
const smallSegmentBytes = 16 * KiB;

export async function openStore(
  platform: StoryPlatform,
  segmentBytes = smallSegmentBytes,
): Promise<OpenStore> {
  const counting = new Counting();
  const store = await Store.open(platform, {
    capacityBytes: 12 * segmentBytes,
    segmentBytes,
    diskFloorBytes: 0,
    participants: [counting],
    identity,
  });
  return { platform, store, counting };
}

export class StoreStory implements Story {
  chunks = new Map<number, ChunkFate>();
  submittedRecord = 0;
  ackedRecord = 0;
  /** How many recoveries reported a torn tail. */
  readonly seen: { tornTails: number };
  readonly segmentBytes: number;

  constructor(segmentBytes = smallSegmentBytes, seen = { tornTails: 0 }) {
    this.segmentBytes = segmentBytes;
    this.seen = seen;
  }

  copy(): StoreStory {
    const story = new StoreStory(this.segmentBytes, this.seen);
    for (const [seed, fate] of this.chunks) story.chunks.set(seed, { ...fate });
    story.submittedRecord = this.submittedRecord;
    story.ackedRecord = this.ackedRecord;
    return story;
  }

  note(event: TraceEvent): void {
    if (event.type === "mark") this.apply(event.mark as Mark);
    else if (event.type === "kv" && event.sync) {
      if (!event.batch.some(({ key }) => key.equals(checkpointKvKey))) return;
      // Chunks dropped while this index batch is written are removed only by the next batch.
      const removed = new Set<string>();
      for (const { key, value } of event.batch)
        if (value === null) removed.add(key.toString("latin1"));
      for (const [seed, { chunk, dropped, submitted }] of this.chunks) {
        const isGone = removed.has(chunkKvKey(chunk.key).toString("latin1"));
        if (isGone && dropped && submitted === 0) this.chunks.delete(seed);
      }
    }
  }

  apply(mark: Mark): void {
    if (mark.type === "submitRecord") this.submittedRecord = mark.id;
    else if (mark.type === "ackRecord") this.ackedRecord = mark.id;
    else if (mark.type === "restart") this.#restarted(mark.found, mark.applied);
    else if (mark.type === "submitChunk") {
      const { chunk } = mark;
      const fate = this.chunks.get(chunk.seed);
      if (fate !== undefined) fate.submitted += 1;
      else this.chunks.set(chunk.seed, { chunk, submitted: 1, acked: false, dropped: false });
    } else {
      const fate = this.chunks.get(mark.seed)!;
      if (mark.type === "drop") fate.dropped = true;
      else if (mark.type === "refuseChunk") fate.submitted -= 1;
      else Object.assign(fate, { submitted: fate.submitted - 1, acked: true, dropped: false });
    }
  }

  /** Acknowledged chunks that were not dropped, oldest first. */
  live(): KnownChunk[] {
    const fates = [...this.chunks.values()].filter(({ acked, dropped }) => acked && !dropped);
    return fates.map(({ chunk }) => chunk);
  }

  async recover(platform: StoryPlatform, what: string, isWhole = false): Promise<Recovered> {
    const opened = await openStore(platform, this.segmentBytes);
    await this.verify(opened, what);
    assert.ok(!isWhole || !opened.store.tornTail, `${what}: nothing was torn`);
    const story = this.afterCrash(opened);
    const work = async (prng: Prng) => {
      await new StoreWork(opened, prng, story.copy()).bursts(prng.between(0, 3));
    };
    return { story, work };
  }

  /** Checks that nothing acknowledged is missing, and nothing exists that was never written. */
  async verify({ store, counting }: OpenStore, what: string): Promise<void> {
    assert.equal(counting.gap, false, `${what}: a gap between records`);
    assert.ok(counting.applied >= this.ackedRecord, `${what}: record ${this.ackedRecord} is lost`);
    assert.ok(counting.applied <= this.submittedRecord, `${what}: a record nobody wrote`);
    assert.equal(store.damage.length, 0, `${what}: damage that never happened`);
    if (store.tornTail) this.seen.tornTails += 1;
    let chunkCount = 0;
    let chunkBytes = 0;
    for (const { chunk, acked, dropped } of this.chunks.values()) {
      const read = await store.chunks.read(chunk.key);
      if (read.ok) assert.ok(read.bytes.equals(chunk.bytes), `${what}: wrong bytes`);
      else assert.equal(read.fault.code, "absent", `${what}: chunk ${chunk.seed}`);
      assert.ok(read.ok || !acked || dropped, `${what}: chunk ${chunk.seed} is lost`);
      if (!read.ok) continue;
      chunkCount += 1;
      chunkBytes += chunk.bytes.length;
    }
    // The totals match what was found, so there is nothing else.
    const space = store.space();
    assert.deepEqual([space.chunkCount, space.chunkBytes], [chunkCount, chunkBytes], what);
    assert.ok(store.gauge.storedBytes() <= store.gauge.logBytes(), `${what}: more than the log`);
    if (this.segmentBytes < slotBytes) return;
    const { damagedRanges } = await store.upkeep.scrubStep(Number.POSITIVE_INFINITY);
    assert.deepEqual(damagedRanges, [], `${what}: a slot is taken, but holds no chunk`);
  }

  /** After a restart, unanswered writes count as done if they are found. */
  afterCrash(opened: OpenStore): StoreStory {
    const next = this.copy();
    next.apply(this.restartMark(opened));
    return next;
  }

  restartMark({ store, counting }: OpenStore): Mark & { type: "restart" } {
    const found = [...this.chunks.values()].filter(({ chunk }) => store.chunks.has(chunk.key));
    const seeds = new Set(found.map(({ chunk }) => chunk.seed));
    return { type: "restart", found: seeds, applied: counting.applied };
  }

  #restarted(found: ReadonlySet<number>, applied: number): void {
    for (const [seed, fate] of this.chunks) {
      if (!found.has(seed)) this.chunks.delete(seed);
      else Object.assign(fate, { submitted: 0, acked: true, dropped: false });
    }
    this.ackedRecord = applied;
    this.submittedRecord = applied;
  }
}

/** Log space kept free: enough for one burst of writes and a sequence of operations after it. */
const spareBytes = 64 * KiB;

/** Runs a workload on a store, and records each action in the disk trace. */
export class StoreWork {
  readonly #opened: OpenStore;
  readonly #prng: Prng;
  readonly #story: StoreStory;
  #waiting: Promise<void>[] = [];

  constructor(opened: OpenStore, prng: Prng, story: StoreStory) {
    this.#opened = opened;
    this.#prng = prng;
    this.#story = story;
  }

  /** Bursts of puts and records, checkpoints, drops, sweeps, cleaning and recycling. */
  async bursts(count: number): Promise<void> {
    const prng = this.#prng;
    for (let burst = 0; burst < count; burst += 1) {
      await this.makeSpace();
      if (this.#story.segmentBytes > slotBytes) this.put(chunkOf(prng.uint32(), slotBytes));
      for (let left = prng.between(1, 4); left > 0; left -= 1) {
        if (prng.chance(0.2)) this.putAgain();
        else if (prng.chance(0.5)) this.put();
        else this.append(prng.chance(0.5));
      }
      if (prng.chance(0.15)) this.checkpoint();
      await this.flush();
      if (prng.chance(0.25)) await this.#collectGarbage();
    }
    await settle();
  }

  /** Frees space, because a refused record would leave a gap in the numbering. */
  async makeSpace(): Promise<void> {
    while (this.#opened.store.gauge.unwrittenBytes() < spareBytes) await this.#collectGarbage();
  }

  put(chunk = chunkOf(this.#prng.uint32(), 512 * this.#prng.between(1, 6))): void {
    const { store } = this.#opened;
    this.#mark({ type: "submitChunk", chunk });
    const answered = new Promise<void>((resolve) => {
      store.chunks.put(chunk.key, chunk.bytes, origin, (result) => {
        if (!result.ok) assert.equal(result.fault.code, "no_space");
        this.#mark({ type: result.ok ? "ackChunk" : "refuseChunk", seed: chunk.seed });
        resolve();
      });
    });
    this.#waiting.push(answered);
  }

  /** Puts a chunk that exists or is being written. */
  putAgain(): void {
    const known = [...this.#story.chunks.values()].filter(({ dropped }) => !dropped);
    if (known.length > 0) this.put(this.#prng.pick(known).chunk);
  }

  /** Appends a map record. It carries the given chunk, or a small one if `inline` is true. */
  append(inline: boolean | KnownChunk): void {
    const prng = this.#prng;
    const { store, counting } = this.#opened;
    const id = this.#story.submittedRecord + 1;
    this.#mark({ type: "submitRecord", id });
    const head = Buffer.alloc(4 + prng.between(0, 300));
    head.writeUInt32BE(id);
    const known =
      inline === true ? chunkOf(prng.uint32(), 512 * prng.between(1, 3)) : inline || null;
    if (known !== null) this.#mark({ type: "submitChunk", chunk: known });
    const parts = known === null ? [head] : [head, known.bytes];
    const location = { offsetBytes: head.length, lengthBytes: known?.bytes.length ?? 0, origin };
    const chunk = known === null ? null : { key: known.key, ...location };
    const claim = store.gauge.unwrittenBytes() < spareBytes ? "reserve" : "ordinary";
    const done = new Promise<void>((resolve) => {
      const answer = (ok: boolean) => {
        assert.equal(ok, true);
        counting.applied = id;
        // Within a commit's callbacks: the checkpoint must cover this record but not the next one.
        if (prng.chance(0.1)) store.checkpoint();
        this.#mark({ type: "ackRecord", id });
        if (known !== null) this.#mark({ type: "ackChunk", seed: known.seed });
        resolve();
      };
      store.mapRecords.append(parts, chunk, answer, { claim });
    });
    this.#waiting.push(done);
  }

  async flush(): Promise<void> {
    await Promise.all(this.#waiting);
    this.#waiting = [];
  }

  checkpoint(): void {
    this.#opened.store.checkpoint();
  }

  drop(chunk: KnownChunk): void {
    if (this.#isWritten(chunk)) return;
    this.#mark({ type: "drop", seed: chunk.seed });
    this.#opened.store.chunks.drop(chunk.key);
  }

  /**
   * Drops a chunk while it moves. The move's record may follow the checkpoint that has the drop, so
   * a start may find the chunk again, like one whose put was never answered.
   */
  dropMoving(chunk: KnownChunk): void {
    this.drop(chunk);
    this.#mark({ type: "submitChunk", chunk });
  }

  /** Makes a checkpoint, then runs a GC sweep that drops the given chunks. */
  async sweep(given: readonly KnownChunk[]): Promise<void> {
    const { store } = this.#opened;
    store.checkpoint();
    await store.checkpointed();
    const unwanted = given.filter((chunk) => !this.#isWritten(chunk));
    const keys = new Set(unwanted.map(({ key }) => keyName(key)));
    for (const { seed } of unwanted) this.#mark({ type: "drop", seed });
    const epoch = store.protection.entryEpoch + 1;
    const pace = { stepChunks: 1000, rest: async () => {}, mayGoOn: () => true };
    const { sweptChunks } = store.counters;
    await store.marks.take(epoch, []);
    await store.marks.check(epoch, pace);
    await store.marks.sweep({ epoch, before: epoch + 1 }, pace, (name) => !keys.has(name));
    assert.equal(store.counters.sweptChunks - sweptChunks, unwanted.length, "a sweep finds all");
  }

  /** Whether a write of the chunk is in flight, which would protect it from GC again. */
  #isWritten({ seed }: KnownChunk): boolean {
    return this.#story.chunks.get(seed)!.submitted > 0;
  }

  async cleanSegments(): Promise<void> {
    const { store } = this.#opened;
    const next = (budgetBytes: number) => store.upkeep.cleanStep(budgetBytes, 0.9);
    let step = await next(this.#prng.between(4, 64) * KiB);
    while (!step.isIdle && this.#prng.chance(0.9)) step = await next(64 * KiB);
  }

  async recycle(): Promise<void> {
    await this.#opened.store.upkeep.recycle();
  }

  async close(): Promise<void> {
    await this.flush();
    await this.#opened.store.close();
  }

  /** Drops, sweeps, cleans and recycles at random, sometimes without the checkpoint in between. */
  async #collectGarbage(): Promise<void> {
    const prng = this.#prng;
    const unwanted: KnownChunk[] = [];
    for (const chunk of this.#story.live().slice(0, -3)) {
      // Many drops happen while a checkpoint is being written.
      if (prng.chance(0.1)) this.checkpoint();
      // Leaves a few chunks alive, for the segment cleaner to copy.
      if (prng.chance(0.1)) continue;
      if (prng.chance(0.5)) this.drop(chunk);
      else unwanted.push(chunk);
    }
    if (unwanted.length > 0) await this.sweep(unwanted);
    if (prng.chance(0.7)) await this.cleanSegments();
    if (prng.chance(0.9)) this.checkpoint();
    await this.recycle();
  }

  #mark(mark: Mark): void {
    this.#story.apply(mark);
    this.#opened.platform.mark(mark);
  }
}

function settle(): Promise<void> {
  return new Promise((resolve) => setImmediate(() => setImmediate(resolve)));
}
