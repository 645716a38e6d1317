import { assert } from "../../assert.ts";
import { type ChunkMarks, chunkMarkMessage, markKeysMax } from "../../chunk/mark-messages.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { isDoubted, isSkipped, isSteady, markPassOf, markSourceOf } from "../../cluster/epochs.ts";
import { chunksOf } from "../../map/messages/entry.ts";
import { isReleased } from "../../map/replica/grain-records.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { isLeadConfirmed, proposeHints } from "../../map/replica/upkeep-changes.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { hasChunk } from "../../map/table/grain.ts";
import { partsOf, type StoredPart } from "../../map/table/stored-parts.ts";
import { pauseFor } from "../../platform/pause.ts";
import type { Platform } from "../../platform/platform.ts";
import type { TimeShare } from "../../platform/time-share.ts";
import type { Calls } from "../../rpc/calls.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { Store } from "../../store/store.ts";
import { tellToHeal } from "../../volume/chunks/missing-copies.ts";
import { fittingHints } from "../walk/fitting-hints.ts";
import type { MapWalk, Page, WalkOf } from "../walk/map-walk.ts";
import { ShardWalk } from "../walk/shard-walk.ts";
import type { GcOptions } from "./gc-options.ts";
import { MarkPage } from "./mark-page.ts";
import { byHolder, markOf, type NamedChunk, noteAnswers, unsettledOf } from "./named-chunks.ts";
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
  readonly platform: Platform;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly store: Store;
  readonly options: GcOptions;
  readonly walk: MapWalk;
  readonly share: TimeShare;
  /** Keeps the store open until the promise resolves. */
  untilDone<T>(running: Promise<T>): Promise<T>;
  /** Called when a shard has been marked. */
  nudge(): void;
  state(): ClusterState;
  isClosed(): boolean;
  suspect(key: Buffer): void;
  /** The urgency of garbage collection, from 0 to 1. */
  urgency(): number;
}

/** One shard's marks. The goal is the number of the pass (`markPassOf`). */
class ShardMarks extends ShardWalk {
  epoch = 0;
  isMarked = false;
  /** The last epoch in which this primary has made a whole pass. */
  markedEpoch = 0;
  /** The chunks of entries that had not committed when the pass began, until they are marked. */
  pending = new MarkPage();
  readonly #hooks: { begin(): MarkPage; finish(): void };

  constructor(hooks: { begin(): MarkPage; finish(): void }) {
    super();
    this.#hooks = hooks;
  }

  override restart(): void {
    super.restart();
    this.epoch = Math.floor(Number(this.goal) / 2);
    this.isMarked = false;
  }

  override begin(nowMs: number): void {
    super.begin(nowMs);
    this.pending = this.#hooks.begin();
  }

  override finish(nowMs: number): void {
    super.finish(nowMs);
    this.isMarked = true;
    this.markedEpoch = this.epoch;
    this.#hooks.finish();
  }
}

/** A page of the map, and the epoch in which it is marked. */
interface Marking extends Page<ShardMarks> {
  readonly epoch: number;
  readonly source: ChunkMarks["source"];
}

/**
 * The GC mark phase: marks every chunk referenced by the shards that this brick leads, first in
 * uncommitted entries and then in map records. Entries proposed after the walk began need no mark
 * in this epoch (docs/internals/garbage.md). A new primary walks the shard again.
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
  readonly #walkOf: WalkOf<ShardMarks>;

  constructor(deps: MarkDeps) {
    this.#deps = deps;
    this.#unread = new UnreadRecords(deps.platform.clock, deps.state);
    const finish = () => {
      this.counters.walks += 1;
      deps.nudge();
    };
    this.#walkOf = deps.walk.add("marks", {
      pageRecords: deps.options.markPageRecords,
      newWalk: (replica) => new ShardMarks({ begin: () => this.#pendingIn(replica), finish }),
      goalOf: () => {
        const state = deps.state();
        return state.gc.marked < state.gcEpoch && !deps.isClosed() ? `${markPassOf(state)}` : null;
      },
      mayRun: (replica) =>
        isLeadConfirmed(replica) &&
        this.#unread.isSettled(replica) &&
        !deps.state().gc.isChecking &&
        !isSkipped(deps.state(), replica.shard),
      visit: (page) => deps.untilDone(this.#visit(this.#markingOf(page))),
      urgency: deps.urgency,
    });
  }

  /** The current pass, if this primary has marked the shard and the cluster is still at it. */
  markedIn(replica: Replica): number | undefined {
    const walk = this.#walkOf(replica);
    return walk?.isMarked && isLeadConfirmed(replica) ? Number(walk.goal) : undefined;
  }

  isMarking(replica: Replica): boolean {
    return this.#walkOf(replica)?.isRunning === true;
  }

  /** Chooses the page's source of marks. A recheck skips records that name no doubted brick. */
  #markingOf(page: Page<ShardMarks>): Marking {
    const state = this.#deps.state();
    const { epoch, markedEpoch } = page.walk;
    assert(epoch === state.gcEpoch, "a page is marked for the present epoch");
    const source = markSourceOf(state, markedEpoch === epoch);
    if (source !== "recheck") return { ...page, epoch, source };
    const entries = page.entries.filter(({ value }) =>
      value.extents.some(({ holders }) => isDoubted(state, holders)),
    );
    return { ...page, entries, epoch, source };
  }

  #pendingIn(replica: Replica): MarkPage {
    const pending = new MarkPage();
    for (const entry of replica.pending.values()) {
      const copies = this.#unread.copiesOf(entry.branch);
      if (copies === null) continue;
      for (const part of chunksOf(entry)) pending.add(part, part.isFragment ? 1 : copies);
    }
    return pending;
  }

  /** Marks a page of records, in batches. False if it has to be marked again. */
  async #visit(marking: Marking): Promise<boolean> {
    const { replica, walk, entries } = marking;
    const { platform, share, urgency } = this.#deps;
    const { pending } = walk;
    const isListedAsked = await this.#askFor(marking, pending, "byHolder");
    if (!isListedAsked || !(await this.#askFor(marking, pending, "byOtherBrick"))) {
      // Some bricks have answered for these chunks already, and must not count twice.
      walk.restart();
      return false;
    }
    walk.pending = new MarkPage();
    for (let at = 0; at < entries.length;) {
      const begunMs = platform.clock.nowMs();
      const first = at;
      const chunks: NamedChunk[] = [];
      const unread: TableEntry[] = [];
      for (; at < entries.length && chunks.length < markKeysMax; at += 1) {
        const entry = entries[at]!;
        const isRead = this.#unread.isRead(replica, entry);
        // Await only when needed: most answers are immediate, and a walk may scan millions.
        if (isRead === true || (isRead !== false && (await isRead))) this.#add(chunks, entry);
        else unread.push(entry);
      }
      if (!marking.mayGoOn()) return false;
      const { runs, records } = this.#unread.drop(replica, unread);
      this.counters.droppedRuns += runs;
      this.counters.droppedRecords += records;
      const marked = this.#mark(marking, chunks);
      // Time spent waiting for other bricks does not count towards this brick's share.
      const restMs = share.book(platform.clock.nowMs() - begunMs, urgency());
      const page = await marked;
      if (page === null) return false;
      this.#correct(replica, marking, page, entries.slice(first, at));
      for (const key of page.unfound(this.#deps.state())) this.#deps.suspect(key);
      if (restMs > 0) await pauseFor(platform.clock, restMs);
    }
    return true;
  }

  #add(chunks: NamedChunk[], entry: TableEntry): void {
    const wanted = this.#unread.redundancyOf(entry);
    // The record's last reader was just deleted. The next walk drops the record.
    if (wanted === null) return;
    const { copies, deviceClass, pins } = wanted;
    for (const extent of entry.value.extents) {
      const { key, owner, holders } = extent;
      if (extent.dataFragments !== undefined) {
        for (const part of partsOf(extent)) {
          chunks.push({ ...part, copies: 1, pins: [], record: entry, having: 0, lacking: 0 });
        }
      } else if (hasChunk(extent)) {
        chunks.push({
          key,
          owner,
          holders,
          copies,
          deviceClass,
          pins,
          record: entry,
          having: 0,
          lacking: 0,
        });
      }
    }
  }

  /** Updates the map to list the bricks that were actually found to have each chunk. */
  #correct(
    replica: Replica,
    { epoch }: { epoch: number },
    page: MarkPage,
    entries: readonly TableEntry[],
  ): void {
    const state = this.#deps.state();
    for (const { key, owner, holders, surplus, lacking } of page.corrections(state)) {
      const isWrong = (part: StoredPart) =>
        part.owner === owner &&
        part.key.equals(key) &&
        (lacking?.includes(part.holders[0]!) ?? true);
      for (const { branch, generation, grain, value } of entries) {
        if (!value.extents.flatMap(partsOf).some(isWrong)) continue;
        const hint = { generation, grain, key: Buffer.from(key), owner, holders };
        const isFit =
          lacking === undefined || fittingHints(replica, state, branch, [hint]).length > 0;
        const hints = [isFit ? hint : { ...hint, holders: [] }];
        if (!proposeHints(replica, { branch, hints }, epoch)) continue;
        this.counters.corrections += 1;
        if (surplus > 0) this.counters.trims += 1;
      }
    }
  }

  /**
   * Tells every brick that might sweep to keep these chunks. Returns those that are not as the map
   * says, or null if the walk is obsolete.
   */
  async #mark(walk: Marking, chunks: readonly NamedChunk[]): Promise<MarkPage | null> {
    const state = this.#deps.state();
    const { source } = walk;
    const isAsked = await inParts(byHolder(state, chunks), async (brick, part) => {
      this.counters.marks += part.length;
      const marks = { source, chunks: part.map(markOf) };
      return this.#ask(walk, brick, marks, (has) => noteAnswers(brick, part, has));
    });
    const page = unsettledOf(chunks);
    return isAsked && (await this.#settle(walk, page, chunks)) ? page : null;
  }

  /** Looks for the copies that the listed bricks lack. False if the walk is obsolete. */
  async #settle(walk: Marking, page: MarkPage, chunks: readonly NamedChunk[]): Promise<boolean> {
    if (page.size === 0) return walk.mayGoOn();
    if (!walk.mayGoOn()) return false;
    const isGone = ({ record, owner }: NamedChunk) => isReleased(walk.replica, record, owner);
    page.forgetReleased(chunks, isGone);
    if (!(await this.#askFor(walk, page, "byOtherBrick"))) return false;
    this.#tellShortfalls(page);
    return walk.mayGoOn();
  }

  /** Has bricks look the page's chunks up, and protect them. */
  #askFor(walk: Marking, page: MarkPage, which: "byHolder" | "byOtherBrick"): Promise<boolean> {
    return inParts(page[which](this.#deps.state()), (brick, keys) => {
      this.counters[which === "byHolder" ? "marks" : "broadcasts"] += keys.length;
      const note = (has: boolean[]) => page.noteAnswer(brick, keys, has);
      return this.#ask(walk, brick, { source: "other", chunks: keys }, note);
    });
  }

  /** Tells bricks which chunks they lack. A brick with a damaged log may not know what it lost. */
  #tellShortfalls(page: MarkPage): void {
    for (const [brick, keys] of page.shortfalls(this.#deps.state())) {
      tellToHeal(this.#deps.calls, brick, keys);
      this.counters.shortfalls += keys.length;
    }
  }

  /** Retries the marks until the brick answers, or is known not to sweep in this epoch. */
  async #ask(
    walk: Marking,
    brick: BrickNumber,
    marks: Omit<ChunkMarks, "gcEpoch">,
    note: (has: boolean[]) => void,
  ): Promise<boolean> {
    for (;;) {
      if (!walk.mayGoOn()) return false;
      if (!isSteady(this.#deps.state(), brick)) return true;
      const has = await this.#sendMarks(brick, { gcEpoch: walk.epoch, ...marks });
      if (has !== null) {
        note(has);
        return true;
      }
      walk.noteError(`brick ${brick} does not answer`);
      await pauseFor(this.#deps.platform.clock, retryMs);
    }
  }

  /** Resolves to which of the keys the brick has and will keep, or null if it did not answer. */
  #sendMarks(brick: BrickNumber, marks: ChunkMarks): Promise<boolean[] | null> {
    const { calls, self, store } = this.#deps;
    if (brick === self) return store.chunks.protectMany(marks);
    return calls
      .request(brick, chunkMarkMessage, marks, markTimeoutMs)
      .then((has) => (has?.length === marks.chunks.length ? has : null));
  }
}

/** Asks all bricks at once, in parts that fit a message. False if any part fails. */
async function inParts<T>(
  byBrick: ReadonlyMap<BrickNumber, T[]>,
  ask: (brick: BrickNumber, part: T[]) => Promise<boolean>,
): Promise<boolean> {
  const asked: Promise<boolean>[] = [];
  for (const [brick, all] of byBrick) {
    for (let from = 0; from < all.length; from += markKeysMax) {
      asked.push(ask(brick, all.slice(from, from + markKeysMax)));
    }
  }
  return !(await Promise.all(asked)).includes(false);
}
