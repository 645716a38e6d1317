import { decodeChunkHasReply } from "../../chunk/chunk-messages.ts";
import { encodeChunkHeal, healKeysMax } from "../../chunk/heal-messages.ts";
import { type ChunkMarks, encodeChunkMark, markKeysMax } from "../../chunk/mark-messages.ts";
import { ownBranch } from "../../cluster/branch-numbers.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { isSteady } from "../../cluster/epochs.ts";
import { backgroundShareOf } from "../../cluster/settings.ts";
import type { Host } from "../../host/host.ts";
import { pauseFor } from "../../host/pause.ts";
import { chunksOf } from "../../map/messages/entry.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { isLeadConfirmed, proposeHolders } from "../../map/replica/upkeep-changes.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { hasChunk } from "../../map/table/grain.ts";
import type { GrainKey } from "../../map/table/map-table-keys.ts";
import type { Calls } from "../../rpc/calls.ts";
import { messageType } from "../../rpc/message-types.ts";
import { type BrickNumber, sectorBytes } from "../../sizes.ts";
import type { Store } from "../../store/store.ts";
import { mayBeShared } from "../../store/upkeep/chunk-stamps.ts";
import type { GcOptions } from "./gc-options.ts";
import { MarkPage } from "./mark-page.ts";
import { restMs, timeShareAt } from "./pace.ts";
import { UnreadRecords } from "./unread-records.ts";

const markTimeoutMs = 2000;
/** The delay before retrying a brick that did not answer. */
const retryMs = 100;

export interface MarkCounters {
  /** Chunk keys sent as GC marks to the bricks that the map lists for them. */
  marks: number;
  /** Chunk keys sent to all other bricks, because too few of the listed bricks had them. */
  broadcasts: number;
  /** Ranges of grains removed from the map because no volume or snapshot reads them. */
  droppedRuns: number;
  /** Map records that nothing reads any more and that were removed one by one. */
  droppedRecords: number;
  /** Map records in which the list of bricks holding a chunk was corrected. */
  corrections: number;
  /** The map corrections that dropped surplus copies of a chunk. */
  trims: number;
  /** Under-replicated chunks reported to the bricks that should hold them but do not. */
  shortfalls: number;
  walks: number;
}

interface MarkDeps {
  readonly host: Host;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly store: Store;
  readonly options: GcOptions;
  replicas(): Iterable<Replica>;
  state(): ClusterState;
  isClosed(): boolean;
  suspect(key: Buffer): void;
  /** The urgency of garbage collection, from 0 to 1. */
  urgency(): number;
}

/**
 * The GC mark phase: marks every chunk referenced by the shards that this brick leads, first in
 * uncommitted entries and then in map records. Entries proposed after the walk began need no mark
 * in this epoch (docs/internals/garbage.md). After a view change, the new primary walks it again.
 */
export class MarkWalk {
  readonly counters: MarkCounters = {
    marks: 0,
    broadcasts: 0,
    droppedRuns: 0,
    droppedRecords: 0,
    corrections: 0,
    trims: 0,
    shortfalls: 0,
    walks: 0,
  };
  readonly #deps: MarkDeps;
  readonly #unread: UnreadRecords;
  /** The view and the GC epoch of each shard's last completed mark pass. */
  readonly #done = new Map<number, { view: number; epoch: number }>();

  constructor(deps: MarkDeps) {
    this.#deps = deps;
    this.#unread = new UnreadRecords(deps.host.clock, deps.state);
  }

  /** The current GC epoch, if this view has marked the shard but the cluster is still marking. */
  markedIn(shard: number, view: number): number | undefined {
    const done = this.#done.get(shard);
    const state = this.#deps.state();
    if (done?.view !== view || done.epoch !== state.gcEpoch) return undefined;
    return state.gc.marked < done.epoch ? done.epoch : undefined;
  }

  /** Marks one shard; false when none is left to mark. */
  async step(): Promise<boolean> {
    const state = this.#deps.state();
    if (state.gc.marked >= state.gcEpoch) return false;
    for (const replica of this.#deps.replicas()) {
      const view = replica.view?.view;
      if (view === undefined || !isLeadConfirmed(replica)) continue;
      if (this.markedIn(replica.shard, view) !== undefined) continue;
      if (await this.#walk(replica, { view, epoch: state.gcEpoch })) {
        this.#done.set(replica.shard, { view, epoch: state.gcEpoch });
        this.counters.walks += 1;
      }
      return true;
    }
    return false;
  }

  async #walk(replica: Replica, walk: { view: number; epoch: number }): Promise<boolean> {
    const { table, shard, facts } = replica;
    const { host, options } = this.#deps;
    const pending = new MarkPage();
    for (const entry of replica.pending.values()) {
      const copies = this.#unread.copiesOf(entry.branch);
      if (copies === null) continue;
      for (const { key, holders } of chunksOf(entry)) pending.add(key, holders, copies);
    }
    if (!(await this.#mark(replica, walk, pending))) return false;
    let after: GrainKey | null = null;
    for (;;) {
      const begunMs = host.clock.nowMs();
      const { incarnation } = facts;
      const limit = options.markPageRecords;
      const { entries, next } = table.scan("base", shard, incarnation, after, limit);
      after = next;
      const isPresent = entries.length > 0 && isPresentRecord(entries[0]!);
      const page = new MarkPage(isPresent ? "present" : "other");
      const unread: TableEntry[] = [];
      for (const [at, entry] of entries.entries()) {
        const isRead = this.#unread.isRead(replica, entry);
        // Await only when needed: most answers are immediate, and a walk may scan millions.
        if (isRead === true || (isRead !== false && (await isRead))) this.#add(page, entry);
        else unread.push(entry);
        const following = entries[at + 1];
        if (following === undefined) break;
        if (page.size < markKeysMax && isPresentRecord(following) === isPresent) continue;
        // End the batch: it is at its key limit, or the records kept for snapshots begin here.
        after = entry;
        break;
      }
      if (!this.#isCurrent(replica, walk)) return false;
      const { runs, records } = this.#unread.drop(replica, unread);
      this.counters.droppedRuns += runs;
      this.counters.droppedRecords += records;
      const marked = this.#mark(replica, walk, page);
      // Time spent waiting for other bricks does not count towards this brick's duty cycle.
      const workMs = host.clock.nowMs() - begunMs;
      if (!(await marked)) return false;
      this.#correct(replica, walk, page, entries);
      for (const key of page.unfound(this.#deps.state())) this.#deps.suspect(key);
      if (after === null) return true;
      const pauseMs = restMs(
        workMs,
        timeShareAt(this.#deps.urgency(), backgroundShareOf(this.#deps.state())),
        options.pauseMs,
      );
      await pauseFor(host.clock, pauseMs);
    }
  }

  #add(page: MarkPage, entry: TableEntry): void {
    const copies = this.#unread.copiesOf(entry.branch);
    // The record's last reader was just deleted. The next walk drops the record.
    if (copies === null) return;
    const pins = this.#unread.pinsOf(entry);
    for (const extent of entry.value.extents) {
      if (!hasChunk(extent)) continue;
      const namedBy = page.source === "present" && mayBeShared(extent.chunkSectors) ? entry : null;
      page.add(extent.key, extent.holders, copies, pins, namedBy);
    }
  }

  /** Updates the map to list the bricks that were actually found to have each chunk. */
  #correct(
    replica: Replica,
    { epoch }: { epoch: number },
    page: MarkPage,
    entries: readonly TableEntry[],
  ): void {
    for (const { key, holders, surplus } of page.corrections(this.#deps.state())) {
      for (const { branch, generation, grain, value } of entries) {
        const extent = value.extents.find((candidate) => candidate.key.equals(key));
        if (extent === undefined) continue;
        const chunk = { branch, generation, grain, key: Buffer.from(key), holders };
        if (!proposeHolders(replica, chunk, epoch)) continue;
        this.counters.corrections += 1;
        if (surplus === 0) continue;
        this.counters.trims += 1;
        // The surplus copies are garbage now, like data that was overwritten.
        replica.effects.counters.releasedBytes += surplus * extent.chunkSectors * sectorBytes;
      }
    }
  }

  /** Tells every brick that might sweep to keep these chunks. False if the walk is obsolete. */
  async #mark(
    replica: Replica,
    walk: { view: number; epoch: number },
    page: MarkPage,
  ): Promise<boolean> {
    if (page.size === 0) return this.#isCurrent(replica, walk);
    const rounds = [
      () => page.byHolder(this.#deps.state()),
      () => page.byOtherBrick(this.#deps.state()),
    ];
    for (const [at, questions] of rounds.entries()) {
      const asked: Promise<boolean>[] = [];
      for (const [brick, keys] of questions()) {
        if (at === 0) this.counters.marks += keys.length;
        else this.counters.broadcasts += keys.length;
        for (let from = 0; from < keys.length; from += markKeysMax) {
          const part = keys.slice(from, from + markKeysMax);
          asked.push(this.#ask(replica, walk, page, brick, part));
        }
      }
      if ((await Promise.all(asked)).includes(false)) return false;
    }
    this.#tellShortfalls(page);
    this.#tellShared(page, walk.epoch);
    return this.#isCurrent(replica, walk);
  }

  /** Tells bricks which chunks they lack. A brick with a damaged log may not know what it lost. */
  #tellShortfalls(page: MarkPage): void {
    for (const [brick, keys] of page.shortfalls(this.#deps.state())) {
      for (let from = 0; from < keys.length; from += healKeysMax) {
        const part = keys.slice(from, from + healKeysMax).map((key) => Buffer.from(key));
        this.#deps.calls.tell(brick, messageType.chunkHeal, encodeChunkHeal(part));
        this.counters.shortfalls += part.length;
      }
    }
  }

  /** Tells bricks which chunks are shared. They cannot tell, as a batch marks each only once. */
  #tellShared(page: MarkPage, gcEpoch: number): void {
    for (const [brick, all] of page.sharedByHolder(this.#deps.state())) {
      for (let from = 0; from < all.length; from += markKeysMax) {
        const keys = all.slice(from, from + markKeysMax);
        const body = encodeChunkMark({ gcEpoch, source: "copy", keys });
        this.#deps.calls.tell(brick, messageType.chunkMark, body);
      }
    }
  }

  /** Retries the marks until the brick answers, or is known not to sweep in this epoch. */
  async #ask(
    replica: Replica,
    walk: { view: number; epoch: number },
    page: MarkPage,
    brick: BrickNumber,
    keys: readonly Buffer[],
  ): Promise<boolean> {
    for (;;) {
      if (!this.#isCurrent(replica, walk)) return false;
      if (!isSteady(this.#deps.state(), brick)) return true;
      const has = await this.#sendMarks(brick, { gcEpoch: walk.epoch, source: page.source, keys });
      if (has !== null) {
        page.noteAnswer(brick, keys, has);
        return true;
      }
      await pauseFor(this.#deps.host.clock, retryMs);
    }
  }

  /** Resolves to which of the keys the brick has and will keep, or null if it did not answer. */
  #sendMarks(brick: BrickNumber, marks: ChunkMarks): Promise<boolean[] | null> {
    const { calls, self, store } = this.#deps;
    if (brick === self) return store.chunks.protectMany(marks);
    const body = encodeChunkMark(marks);
    return new Promise((resolve) => {
      calls.call(brick, messageType.chunkMark, body, markTimeoutMs, (reply) => {
        const has = reply.ok ? decodeChunkHasReply(reply.body) : null;
        resolve(has !== null && has.length === marks.keys.length ? has : null);
      });
    });
  }

  /** Whether this brick still leads the shard in that view, and that GC epoch is still marking. */
  #isCurrent(replica: Replica, { view, epoch }: { view: number; epoch: number }): boolean {
    const state = this.#deps.state();
    if (this.#deps.isClosed() || state.gcEpoch !== epoch || state.gc.marked >= epoch) {
      return false;
    }
    return replica.view?.view === view && isLeadConfirmed(replica);
  }
}

function isPresentRecord({ branch }: TableEntry): boolean {
  return ownBranch(branch) === branch;
}
