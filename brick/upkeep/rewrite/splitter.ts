import {
  chunkSharedMessage,
  decodeChunkHasReply,
  encodeChunkHas,
  hasKeysMax,
} from "../../chunk/chunk-messages.ts";
import { isPastBranch, ownBranch, pastBranch } from "../../cluster/branch-numbers.ts";
import { brickOf, isReachable } from "../../cluster/cluster-state.ts";
import { isSteady, sweepBefore } from "../../cluster/epochs.ts";
import { writingCount } from "../../cluster/placement/redundancy.ts";
import { slackOf, splitSlackMax } from "../../cluster/placement/slack.ts";
import { recordsOfGrain } from "../../map/replica/grain-records.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { isLeadConfirmed } from "../../map/replica/upkeep-changes.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { partsOf } from "../../map/table/stored-parts.ts";
import { type BrickNumber, grainBytes, sectorBytes } from "../../sizes.ts";
import type { Store } from "../../store/store.ts";
import {
  type MapWalk,
  type Page,
  pageRecordsDefault,
  runTasks,
  type WalkOf,
} from "../walk/map-walk.ts";
import { GrainRewriter, type RewriterDeps, type RewriteTask } from "./grain-rewriter.ts";
import { sourcesOf } from "./rewrite-plan.ts";
import { coveredBytesOf, type GrainInShard, readRecords } from "./rewrite-records.ts";
import { isSplitDue, paysIfShared, possibleSplits, type Split } from "./split-rule.ts";
import { type SplitInputs, SplitWalk } from "./split-walk.ts";

/**
 * While space is short, the shards take turns with short pages, which may hold a split for each
 * record. Otherwise the scan only counts, and goes through them as other jobs do, to share pages.
 */
const pageRecordsShort = 128;
/** While space is short, the scan gets about half of a brick's time (see `TimeShare`). */
const urgencyShort = 3 / 4;
/** Splits in flight are capped at this count, and at the bytes the throttle admits in this time. */
const splitsInFlightMax = 16;
const inFlightSeconds = 0.5;
/** How long the `hiddenBytes` total is cached, because the store reads it for every chunk. */
const countLastsMs = 100;
/** Until its first scan, a new primary assumes that splits can free at most this share of data. */
const hiddenShareGuessed = 1 / 8;

interface SplitterDeps extends RewriterDeps {
  readonly store: Store;
  readonly walk: MapWalk;
}

/** For each planned split, whether other grains share its chunk. No entry means unknown. */
type Sharing = Map<Split, boolean>;

/** A grain whose chunks are partly overwritten, and the splits that would free that space. */
interface Found extends Omit<RewriteTask, "chunks"> {
  readonly splits: readonly Split[];
  /** What the grain's rewrite frees without any copying; see `coveredBytesOf`. */
  readonly coveredBytes: number;
}

/**
 * Counts hidden bytes (overwritten parts of chunks still in use) in the shards led here, and splits
 * chunks to free them while space is short (rewrite-plan.ts, split-rule.ts). The map is its only
 * persistent state, so a new primary finds the remaining work.
 */
export class Splitter {
  readonly #deps: SplitterDeps;
  readonly #rewriter: GrainRewriter;
  readonly #walkOf: WalkOf<SplitWalk>;
  #counted = { hiddenBytes: 0, atMs: 0 };

  constructor(deps: SplitterDeps) {
    this.#deps = deps;
    this.#rewriter = new GrainRewriter(deps, "upkeep");
    const isShort = () => slackOf(deps.state()) < splitSlackMax;
    this.#walkOf = deps.walk.add("split", {
      get pageRecords() {
        return isShort() ? pageRecordsShort : pageRecordsDefault;
      },
      newWalk: (replica) => this.#newWalk(replica),
      goalOf: () => "",
      mayRun: isLeadConfirmed,
      visit: (page) => this.#visit(page),
      urgency: () => (isShort() ? urgencyShort : 0),
    });
    deps.map.onCommit.push((replica) => this.#walkOf(replica)?.noteChange());
  }

  get counters() {
    return this.#rewriter.counters;
  }

  /**
   * The bytes that splits would free in this primary's shards, over all copies, as counted so far.
   */
  get hiddenBytes(): number {
    const atMs = this.#deps.platform.clock.nowMs();
    if (atMs - this.#counted.atMs >= countLastsMs) {
      const bytesIn = (replica: Replica) =>
        this.#walkOf(replica)!.hiddenBytes(hiddenByHosts(replica));
      const hiddenBytes = this.#deps.map.led().reduce((sum, replica) => sum + bytesIn(replica), 0);
      this.#counted = { hiddenBytes, atMs };
    }
    return this.#counted.hiddenBytes;
  }

  /** Whether every shard assigned to this primary has been scanned at least once. */
  get isCounted(): boolean {
    const { self, state, map } = this.#deps;
    const counted = map.led().filter((replica) => this.#walkOf(replica)!.isCounted);
    const shards = new Set(counted.map(({ shard }) => shard));
    return state().shards.every(({ primary }, shard) => primary !== self || shards.has(shard));
  }

  close(): void {
    this.#rewriter.close();
  }

  #newWalk(replica: Replica): SplitWalk {
    const sectors = [...replica.mapped.values()].reduce((sum, more) => sum + more, 0);
    const guessBytesMax = hiddenShareGuessed * sectors * sectorBytes * copiesIn(replica);
    return new SplitWalk(() => this.#inputsOf(replica), hiddenByHosts(replica), guessBytesMax);
  }

  #inputsOf(replica: Replica): SplitInputs {
    const { store, map } = this.#deps;
    const state = this.#deps.state();
    const slack = slackOf(state);
    const isShort = slack < splitSlackMax;
    return {
      slack,
      isShort,
      marked: state.gc.marked,
      hiddenByHostsBytes: hiddenByHosts(replica),
      headroomBytes: isShort ? store.gauge.headroomBytes() / Math.max(1, map.led().length) : 0,
    };
  }

  async #visit(page: Page<SplitWalk>): Promise<boolean> {
    const { replica, entries, walk } = page;
    // The shard goes to the back of the queue.
    if (slackOf(this.#deps.state()) < splitSlackMax) walk.rank = this.#deps.platform.clock.nowMs();
    const tasks = await this.#tasksFor(this.#findIn(replica, entries, walk), walk);
    const isDone = await runTasks(page, tasks, this.#inFlightMax(), async (split) => {
      if (!(await this.#rewriter.rewrite(split.task))) return walk.noteFailure();
      walk.noteFreed(split.freedBytes);
    });
    // The page's hidden bytes have been counted, and must not count twice.
    if (!isDone) walk.restart();
    return isDone;
  }

  /** Limits concurrency: throttled stores time out, and a half-stored split frees nothing. */
  #inFlightMax(): number {
    const bytes = this.#deps.store.gauge.bytesPerSecond(true) * inFlightSeconds;
    return Math.max(2, Math.min(splitsInFlightMax, Math.floor(bytes / grainBytes)));
  }

  /** Finds grains to split. A grain with older versions is handled when the scan reaches those. */
  #findIn(replica: Replica, entries: readonly TableEntry[], walk: SplitWalk): Found[] {
    const found: Found[] = [];
    let last = walk.after;
    for (const entry of entries) {
      const isMet = entry.branch === last?.branch && entry.grain === last.grain;
      last = entry;
      const branch = ownBranch(entry.branch);
      const isPast = isPastBranch(entry.branch);
      // Skip records of cross-shard writes that are about to move to their own shard.
      if (isMet || (!isPast && entry.branch !== branch)) continue;
      const at = this.#rewriter.grainAt(replica, branch, entry.grain);
      const grain = this.#find(at, isPast ? undefined : [entry]);
      if (grain === null) continue;
      const mayHavePast = !isPast && replica.mapped.has(pastBranch(branch));
      if (!mayHavePast || recordsOfGrain(replica, branch, entry.grain).length === 1) {
        found.push(grain);
      }
    }
    return found;
  }

  #find(at: GrainInShard, entries: readonly TableEntry[] | undefined): Found | null {
    const records = readRecords(at, entries);
    const all = records.map(({ value }) => value.extents);
    const isWhole = all.every((extents) =>
      extents.every(({ sectorCount, chunkSectors }) => sectorCount === chunkSectors),
    );
    const splits = isWhole ? [] : possibleSplits([...sourcesOf(all).values()]);
    const coveredBytes = coveredBytesOf(records);
    if (splits.length === 0 && coveredBytes === 0) return null;
    return { at, splits, coveredBytes, ...this.#rewriter.redundancyOf(records) };
  }

  /** Counts the reclaimable bytes found, and returns the splits that should run now. */
  async #tasksFor(found: readonly Found[], walk: SplitWalk) {
    const sharing = await this.#sharingOf(found.flatMap(({ splits }) => splits));
    const state = this.#deps.state();
    const isShort = slackOf(state) < splitSlackMax;
    return found.flatMap(({ splits, coveredBytes, ...grain }) => {
      const useful = splits.filter((split) => sharing.get(split) === false || paysIfShared(split));
      // Assume that a chunk is reclaimable unless it is known to be shared. An overestimate only
      // delays writes, but an underestimate refuses them.
      const counted = (some: readonly Split[]) =>
        some
          .filter((split) => sharing.get(split) !== true)
          .reduce((sum, { source, freedBytes }) => sum + source.holders.length * freedBytes, 0);
      walk.noteFound(coveredBytes + counted(splits));
      const isAway = (brick: BrickNumber) => !isReachable(brickOf(state, brick));
      if (grain.copies > writingCount(state) || grain.pins.some(isAway)) return [];
      const due = useful.filter((split) => isSplitDue(state, split, grain.copies));
      if (due.length === 0 && !(isShort && coveredBytes > 0)) return [];
      const task: RewriteTask = { ...grain, chunks: due.flatMap(({ pieces }) => pieces) };
      return [{ task, freedBytes: coveredBytes + counted(due), coveredBytes }];
    });
  }

  /** Asks each chunk's bricks whether other grains share it. They learn this from GC marking. */
  async #sharingOf(splits: readonly Split[]): Promise<Sharing> {
    const state = this.#deps.state();
    const knows = (brick: BrickNumber) =>
      isSteady(state, brick) && sweepBefore(state, brick, brickOf(state, brick)!.boot) !== null;
    const sharing: Sharing = new Map();
    for (const split of splits) if (split.source.sectorCount <= 8) sharing.set(split, false);
    const others = splits.filter((split) => !sharing.has(split));
    const asked: Promise<void>[] = [];
    for (const [brick, all] of Map.groupBy(others, ({ source }) => source.holders.find(knows))) {
      for (let from = 0; from < all.length && brick !== undefined; from += hasKeysMax) {
        asked.push(this.#askHolder(brick, all.slice(from, from + hasKeysMax), sharing));
      }
    }
    await Promise.all(asked);
    return sharing;
  }

  #askHolder(brick: BrickNumber, splits: readonly Split[], sharing: Sharing): Promise<void> {
    const partThere = ({ source }: Split) =>
      partsOf(source).find(({ holders }) => holders.includes(brick))!;
    const body = encodeChunkHas(splits.map((split) => partThere(split).key));
    return new Promise((resolve) => {
      this.#deps.calls.call(
        brick,
        chunkSharedMessage,
        body,
        chunkSharedMessage.timeoutMs,
        (reply) => {
          const areShared = reply.ok ? decodeChunkHasReply(reply.body) : null;
          for (const [at, split] of splits.entries()) {
            if (areShared?.length === splits.length) sharing.set(split, areShared[at]!);
          }
          resolve();
        },
      );
    });
  }
}

/** The bytes of the shard's live chunks that hosts have overwritten, over all copies. */
function hiddenByHosts(replica: Replica): number {
  return replica.hiddenBytes * copiesIn(replica);
}

/** Estimates the copies per chunk, which usually equals the number of the shard's replicas. */
function copiesIn({ view }: Replica): number {
  return Math.max(2, view?.members.length ?? 0);
}
