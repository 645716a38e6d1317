import {
  chunkGetMessage,
  decodeChunkGetReply,
  encodeChunkGet,
  type GetResult,
  getKeysMax,
  getStatus,
} from "../../chunk/chunk-messages.ts";
import { expandChunk } from "../../chunk/compression.ts";
import { isIntact } from "../../chunk/fragment.ts";
import { noOwner, type Owner } from "../../chunk/owner.ts";
import { type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import { mayHoldChunks, readPlacement } from "../../cluster/placement/placement.ts";
import { isMarkedLost } from "../../map/table/grain.ts";
import { partBytesOf, type SizedChunk } from "../../map/table/stored-parts.ts";
import { type Keyed, KeyTable } from "../../memory/key-table.ts";
import { LentMemory } from "../../memory/lent-memory.ts";
import { stage } from "../../metrics/stage-times.ts";
import type { TimerHandle } from "../../platform/platform.ts";
import type { CallReply } from "../../rpc/calls.ts";
import { type BrickNumber, sectorBytes } from "../../sizes.ts";
import { ByBrick } from "./by-brick.ts";
import type { ChunkContext } from "./chunk-context.ts";
import { CodedSearch, type FetchFragment } from "./coded-search.ts";
import { type FetchOutcome, searchName } from "./fetch-outcome.ts";
import { chooseHolder, holdersFrom, sourceOf } from "./holder-choice.ts";
import type { MissingCopy } from "./missing-copies.ts";

const sweepEveryMs = 10;
/** The name of a search for a fragment. Readers share the search for its chunk instead. */
const unshared = "";

type Done = (outcome: FetchOutcome) => void;

/** The search for one chunk, shared by all its concurrent readers. */
interface Search extends Keyed<Search> {
  readonly key: Buffer;
  holders: readonly BrickNumber[];
  /** About how many bytes a holder will send: a copy, or one fragment. */
  readonly storedBytes: number;
  owner: Owner;
  /** True while every answer can be explained by a release. */
  isBrief: boolean;
  /** If set, only `holders` are asked, and this is called in place of a hedge. */
  slow: (() => void) | null;
  /** The length to which a compressed chunk expands; 0 for any other. */
  plainBytes: number;
  readonly waiting: Done[];
  /** All bricks in the key's placement order. Computed only if the map's locations fail. */
  order: readonly BrickNumber[] | null;
  readonly asked: Set<BrickNumber>;
  /** Bricks that answered absent or damaged. */
  readonly without: Set<BrickNumber>;
  /** The holders that answered absent. A search for fragments shares it with their chunk. */
  missing: MissingCopy[];
  inFlight: number;
  /**
   * Set if the chunk arrived corrupt. It is then requested alone and verified by its holder,
   * which shows whether the disk or the network is at fault.
   */
  alone: boolean;
  ended: boolean;
}

/** One GET request in flight. */
interface Frame {
  readonly brick: BrickNumber;
  readonly searches: readonly Search[];
  readonly sinceMs: number;
  /** Whether the holder verifies the chunk too. */
  readonly check: boolean;
  readonly leaveQueue: (nowMs: number) => void;
  hedged: boolean;
}

/**
 * Fetches chunks. The locations in the map may be stale, so it tries those bricks first, then all
 * bricks in the key's placement order. It verifies the data against the key, and hedges slow reads.
 */
export class ChunkReader {
  readonly #context: ChunkContext;
  readonly #searches = new KeyTable<Search>();
  readonly #frames: Frame[] = [];
  /** Chunk requests queued per brick until `flush` sends them. */
  readonly #outgoing = new ByBrick<Search>();
  /** New searches among copies, whose first holder `flush` chooses. */
  readonly #unrouted: Search[] = [];
  #sweep: TimerHandle | null = null;

  constructor(context: ChunkContext) {
    this.#context = context;
  }

  get activeCount(): number {
    return this.#searches.size;
  }

  /**
   * Starts or joins a search for the chunk's plain bytes. Requests are batched until `flush`. With
   * `mayBeReleased`, the search ends once all holders lack the chunk: the map knows more than the
   * other bricks then. A new search among copies begins at the holder `first`, if that is given.
   */
  fetch(chunk: SizedChunk, done: Done, mayBeReleased = false, first?: BrickNumber): void {
    const isBrief = mayBeReleased && chunk.owner !== noOwner;
    const running = this.#searches.get(searchName(chunk));
    if (running === undefined || running.owner === chunk.owner)
      this.#search(chunk, done, isBrief, first);
    // Bricks may have answered that search before this owner stored the chunk again.
    else
      running.waiting.push((found) =>
        found.ok ? done(found) : this.#search(chunk, done, isBrief),
      );
  }

  #search(chunk: SizedChunk, done: Done, isBrief: boolean, first?: BrickNumber): void {
    const name = searchName(chunk);
    const running = this.#searches.get(name);
    if (running !== undefined) {
      running.isBrief &&= isBrief;
      running.waiting.push(done);
      return;
    }
    const { key, holders, dataFragments } = chunk;
    const storedBytes = partBytesOf(chunk);
    const search = newSearch({ key, name, storedBytes }, dataFragments ? [] : holders, done);
    if (chunk.compressedSectors) search.plainBytes = chunk.chunkSectors * sectorBytes;
    search.owner = chunk.owner;
    search.isBrief = isBrief;
    this.#searches.add(search);
    if (dataFragments !== undefined) {
      const end = (outcome: FetchOutcome) => this.#end(search, outcome);
      const coded = { key, owner: noOwner, holders, dataFragments };
      new CodedSearch(this.#context, coded, this.#fragmentFetcher(search), end).advance();
    } else if (first === undefined) this.#unrouted.push(search);
    else {
      search.holders = holdersFrom(this.#context, holders, first);
      this.#askNext(search);
    }
  }

  #fragmentFetcher({ missing, storedBytes }: Search): FetchFragment {
    return (name, from, done) => {
      const fragment = { key: name, name: unshared, storedBytes };
      const search = newSearch(fragment, from === null ? [] : [from.holder], done);
      search.slow = from?.slow ?? null;
      search.missing = missing;
      this.#askNext(search);
      return search;
    };
  }

  isSearching(chunk: SizedChunk): boolean {
    return this.#searches.get(searchName(chunk)) !== undefined;
  }

  /** The brick to read a part of the chunk from, or null if no brick with a copy is reachable. */
  preferredHolder(key: Buffer, holders: readonly BrickNumber[], bytes: number): BrickNumber | null {
    return chooseHolder(this.#context, holders, { turn: key[0]!, bytes });
  }

  flush(): void {
    while (this.#unrouted.length > 0) this.#route(this.#unrouted.splice(0));
    if (this.#outgoing.isEmpty) return;
    for (const { brick, items } of this.#outgoing.takeAll()) {
      const together = items.filter((search) => !search.alone);
      for (let at = 0; at < together.length; at += getKeysMax) {
        this.#sendFrame(brick, together.slice(at, at + getKeysMax));
      }
      for (const search of items) if (search.alone) this.#sendFrame(brick, [search]);
    }
  }

  close(): void {
    this.#sweep?.cancel();
    this.#sweep = null;
    for (const search of this.#searches.clear()) search.ended = true;
    for (const search of this.#frames.flatMap((frame) => frame.searches)) search.ended = true;
    this.#frames.length = 0;
    this.#unrouted.length = 0;
    this.#outgoing.takeAll();
  }

  /**
   * Chooses the holders for a batch as if it were one read: by its size and its first key. That
   * spreads the load but keeps neighbours together, so that one disk read gets them.
   */
  #route(searches: readonly Search[]): void {
    const batch = { turn: searches[0]!.key[0]!, bytes: bytesOf(searches) };
    for (const search of searches) {
      if (search.ended) continue;
      const first = chooseHolder(this.#context, search.holders, batch);
      search.holders = holdersFrom(this.#context, search.holders, first);
      this.#askNext(search);
    }
  }

  /** Asks the next brick. Ends the search when none is left and no answer is outstanding. */
  #askNext(search: Search): void {
    const brick = this.#nextBrick(search);
    if (brick !== null) {
      search.asked.add(brick);
      this.#queue(search, brick);
    } else if (search.inFlight === 0) {
      const lost = isMarkedLost(search) || allAnswered(this.#context.state(), search.without);
      this.#end(search, { ok: false, fault: lost ? "lost" : "away" });
    }
  }

  #queue(search: Search, brick: BrickNumber): void {
    search.inFlight += 1;
    this.#outgoing.add(brick, search);
  }

  #nextBrick(search: Search): BrickNumber | null {
    const state = this.#context.state();
    for (const brick of search.holders) {
      if (!search.asked.has(brick) && isReachable(state.bricks[String(brick)])) return brick;
    }
    if (search.slow !== null) return null;
    if (search.isBrief && search.without.size > 0 && search.inFlight === 0) return null;
    search.order ??= readPlacement(state).order(search.key);
    for (const brick of search.order) {
      if (!search.asked.has(brick) && isReachable(state.bricks[String(brick)])) return brick;
    }
    return null;
  }

  #sendFrame(brick: BrickNumber, searches: readonly Search[]): void {
    const { calls, health, platform, options } = this.#context;
    const sinceMs = platform.clock.nowMs();
    const check = searches[0]!.alone;
    const source = sourceOf(this.#context, brick);
    const leaveQueue = health.reads.begin(source, bytesOf(searches), sinceMs);
    const frame: Frame = { brick, searches, sinceMs, check, leaveQueue, hedged: false };
    this.#frames.push(frame);
    this.#startSweep();
    const body = encodeChunkGet(
      searches.map((search) => search.key),
      check,
    );
    calls.call(brick, chunkGetMessage, body, options.chunkTimeoutMs, (reply) => {
      this.#handleReply(frame, reply);
    });
  }

  #handleReply(frame: Frame, reply: CallReply): void {
    const { health, platform } = this.#context;
    const nowMs = platform.clock.nowMs();
    frame.leaveQueue(nowMs);
    const { stages } = this.#context.stats;
    stages.took(stage.readFetch, stages.sample(stage.readFetch, frame.sinceMs));
    const at = this.#frames.indexOf(frame);
    if (at >= 0) this.#frames.splice(at, 1);
    if (reply.ok) health.answered(frame.brick, nowMs - frame.sinceMs);
    else health.timedOut(frame.brick, nowMs);
    const decoded = reply.ok ? decodeChunkGetReply(reply.parts) : null;
    const results = decoded?.length === frame.searches.length ? decoded : null;
    const memory = reply.ok && reply.release !== null ? new LentMemory() : null;
    if (reply.ok && reply.release !== null) memory?.add(reply.release);
    for (const [index, search] of frame.searches.entries()) {
      if (search.ended) continue;
      search.inFlight -= 1;
      this.#handleResult(search, frame, results === null ? null : results[index]!, memory);
    }
    memory?.release();
    this.flush();
  }

  #handleResult(
    search: Search,
    { brick, check }: Frame,
    result: GetResult | null,
    memory: LentMemory | null,
  ): void {
    if (result !== null && result.status === getStatus.omitted) {
      this.#queue(search, brick);
      return;
    }
    if (result !== null && result.status === getStatus.found) {
      const { stages } = this.#context.stats;
      const sinceMs = stages.since(stage.readVerify);
      const isGood = isIntact(search.key, result.bytes);
      stages.took(stage.readVerify, sinceMs);
      if (isGood) {
        this.#end(search, { ok: true, bytes: result.bytes, memory });
        return;
      }
      if (!check) {
        search.alone = true;
        this.#queue(search, brick);
        return;
      }
    }
    // A brick that is too busy to read may still have a good copy.
    if (result !== null && result.status !== getStatus.io) {
      search.without.add(brick);
      if (result.status === getStatus.absent && search.holders.includes(brick))
        search.missing.push({ key: search.key, brick });
      search.isBrief &&= result.status === getStatus.absent;
      this.#countBadCopy(search, brick, result.status === getStatus.absent ? "missing" : "damaged");
    }
    this.#askNext(search);
  }

  #countBadCopy(search: Search, brick: BrickNumber, what: "missing" | "damaged"): void {
    // A missing chunk needs repair only if the map lists this brick as having a copy.
    if (what === "missing" && (search.isBrief || !search.holders.includes(brick))) return;
    const { stats } = this.#context;
    if (what === "missing") stats.missingCopyReads += 1;
    else stats.damagedCopyReads += 1;
  }

  #end(search: Search, found: FetchOutcome): void {
    // Another holder has the chunk, so it was hardly released.
    if (found.ok && search.isBrief)
      this.#context.stats.missingCopyReads += search.holders.filter((at) =>
        search.without.has(at),
      ).length;
    const { missing, plainBytes } = search;
    const stored = found.ok && missing.length > 0 ? { ...found, missing } : found;
    const outcome = plainBytes > 0 ? expanded(stored, plainBytes) : stored;
    search.ended = true;
    if (search.name !== unshared) this.#searches.remove(search);
    for (const done of search.waiting) done(outcome);
  }

  #startSweep(): void {
    this.#sweep ??= this.#context.platform.clock.after(sweepEveryMs, () => {
      this.#sweep = null;
      this.#hedgeSlowReads();
      if (this.#frames.length > 0) this.#startSweep();
    });
  }

  #hedgeSlowReads(): void {
    const { health, platform, stats } = this.#context;
    const nowMs = platform.clock.nowMs();
    const state = this.#context.state();
    for (const frame of this.#frames) {
      const gone = !isReachable(state.bricks[String(frame.brick)]);
      if (frame.hedged) continue;
      if (!gone && nowMs - frame.sinceMs < health.hedgeAfterMs(frame.brick)) continue;
      frame.hedged = true;
      for (const search of frame.searches) {
        if (search.ended) continue;
        stats.readHedges += 1;
        if (search.slow === null) this.#askNext(search);
        else search.slow();
      }
    }
    this.flush();
  }
}

/** A chunk is lost only when every brick that may hold chunks has answered. */
function allAnswered(state: ClusterState, without: ReadonlySet<BrickNumber>): boolean {
  return Object.values(state.bricks).every(
    (brick) => !mayHoldChunks(brick) || without.has(brick.number),
  );
}

function expanded(stored: FetchOutcome, plainBytes: number): FetchOutcome {
  if (!stored.ok) return stored;
  const bytes = expandChunk(stored.bytes, plainBytes);
  // The chunk matches its key, so a failure here is no loss: this brick may be short of memory.
  return bytes === null ? { ok: false, fault: "away" } : { ...stored, bytes, memory: null };
}

function bytesOf(searches: readonly Search[]): number {
  return searches.reduce((sum, { storedBytes }) => sum + storedBytes, 0);
}

function newSearch(
  { key, name, storedBytes }: Pick<Search, "key" | "name" | "storedBytes">,
  holders: readonly BrickNumber[],
  done: Done,
): Search {
  return {
    key,
    name,
    next: null,
    holders,
    storedBytes,
    owner: noOwner,
    isBrief: false,
    slow: null,
    plainBytes: 0,
    waiting: [done],
    order: null,
    asked: new Set(),
    without: new Set(),
    missing: [],
    inFlight: 0,
    alone: false,
    ended: false,
  };
}
