import { newChunkKey, type OutboardKeeper, type PutPurpose } from "../../chunk/key.ts";
import { chunkReleaseMessage, encodeChunkRelease } from "../../chunk/mark-messages.ts";
import { newOwner, noOwner, type Owner } from "../../chunk/owner.ts";
import { isPastBranch } from "../../cluster/branch-numbers.ts";
import { Branches, type ColdForm } from "../../cluster/branches.ts";
import { brickOf, type ClusterState } from "../../cluster/cluster-state.ts";
import { spreadOverDomains } from "../../cluster/placement/failure-domain.ts";
import {
  replacingOrder,
  stays,
  takesNew,
  writePlacement,
} from "../../cluster/placement/placement.ts";
import {
  copiesPossible,
  type MapRecord,
  type Redundancy,
  redundancyOf,
  strictestOf,
} from "../../cluster/placement/redundancy.ts";
import { mayTake } from "../../cluster/space/brick-space.ts";
import { costOf } from "../../cluster/volume-codes.ts";
import type { MapService } from "../../map/map-service.ts";
import { droppedKeysMax } from "../../map/messages/entry-tail.ts";
import { encodeMapForget, mapForgetMessage } from "../../map/messages/forget-messages.ts";
import { recordsOfGrain } from "../../map/replica/grain-records.ts";
import { readPartOf } from "../../map/replica/needed-records.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { isLeadConfirmed, proposeRewrite } from "../../map/replica/upkeep-changes.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { partsOf } from "../../map/table/stored-parts.ts";
import { giveBack, LentMemory } from "../../memory/lent-memory.ts";
import { StageTimes } from "../../metrics/stage-times.ts";
import { pauseFor } from "../../platform/pause.ts";
import type { Platform } from "../../platform/platform.ts";
import type { Calls } from "../../rpc/calls.ts";
import { type BrickNumber, sectorBytes } from "../../sizes.ts";
import { BrickLatency } from "../../volume/chunks/brick-latency.ts";
import type { ChunkContext } from "../../volume/chunks/chunk-context.ts";
import { ChunkReader } from "../../volume/chunks/chunk-reader.ts";
import { ChunkWriter, type StoreOutcome } from "../../volume/chunks/chunk-writer.ts";
import type { FetchOutcome } from "../../volume/chunks/fetch-outcome.ts";
import { healIfListed, type MissingCopy } from "../../volume/chunks/missing-copies.ts";
import { volumeOptionsDefault } from "../../volume/options.ts";
import { noHooks, VolumeStats } from "../../volume/stats.ts";
import { UnreadRecords } from "../gc/unread-records.ts";
import { commitsInView } from "../walk/commit-wait.ts";
import { storedFormOf } from "./code-plan.ts";
import { redundancyNow } from "./compaction-plan.ts";
import {
  contentOf,
  type NewChunk,
  type Source,
  type StoredChunk,
  sourcesReadFor,
} from "./rewrite-plan.ts";
import { type GrainInShard, movedRecords } from "./rewrite-records.ts";
import { FragmentWriter, storeTimeoutMs } from "./store-fragments.ts";

/** Attempts to update the map while hosts keep changing the grain, and the pause between them. */
const namingTriesMax = 40;
const namingPauseMs = 5;
/** No host waits for one chunk of a rewrite, and a hedged put leaves garbage. */
const hedgeMs = 1000;

/**
 * "named": the map now references the new chunks. "stale": they were stored so long ago that GC may
 * have dropped them (docs/internals/garbage.md). "in_doubt": the entry may still commit.
 */
type Outcome = "named" | "in_doubt" | "stale" | "not_now";

export interface RewriteCounters {
  grains: number;
  /** Bytes of the new chunks, one copy of each. */
  bytes: number;
  /** Grains skipped because hosts kept writing them, or the new chunks' GC protection expired. */
  refused: number;
  /** Grains that could not be read or stored. */
  failed: number;
}

export interface RewriterDeps {
  readonly platform: Platform;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly map: MapService;
  readonly outboards: OutboardKeeper;
  readonly state: () => ClusterState;
}

/** The new chunks are stored in copies, unless the task has a k. */
export interface RewriteTask extends Redundancy, ColdForm {
  readonly at: GrainInShard;
  /** The cluster state and the records that the plan is based on. */
  readonly plannedIn: ClusterState;
  readonly records: readonly MapRecord[];
  readonly chunks: readonly NewChunk[];
}

/** A task whose new form takes more space leaves the last part of each brick to hosts. */
export function bricksWithSpaceFor(state: ClusterState, task: RewriteTask) {
  const isGrowing = task.chunks.some(({ parts }) =>
    parts.some(({ source }) => source.holders.length / (source.dataFragments ?? 1) < costOf(task)),
  );
  return (brick: BrickNumber) =>
    !isGrowing ||
    (takesNew(brickOf(state, brick)!) && mayTake(brickOf(state, brick), "background"));
}

/** A task with the bytes of its new chunks. */
interface Assembled {
  readonly task: RewriteTask;
  readonly contents: readonly Buffer[];
  readonly memory: LentMemory;
  readonly order: readonly BrickNumber[] | undefined;
}

/**
 * Carries out rewrites (rewrite-plan.ts) in shards that are led here:
 *
 * 1. It reads the old chunks and verifies them.
 * 2. It stores all copies or fragments of the new ones, protected from GC like a write.
 * 3. It reads the grain's records again, and has the shard replace them.
 *
 * A crash leaves old records, new ones or both, which all have the same content, and some garbage.
 */
export class GrainRewriter {
  readonly counters: RewriteCounters = { grains: 0, bytes: 0, refused: 0, failed: 0 };
  readonly #deps: RewriterDeps;
  readonly #purpose: PutPurpose;
  readonly #reader: ChunkReader;
  readonly #writer: ChunkWriter;
  readonly #fragments: FragmentWriter;
  readonly #branches = new Branches();
  readonly #unread: UnreadRecords;

  /** With the purpose `upkeep`, the new chunks may use the space reserve. */
  constructor(deps: RewriterDeps, purpose: "new" | "upkeep") {
    const { platform, calls, self, state } = deps;
    this.#deps = deps;
    this.#purpose = purpose;
    this.#unread = new UnreadRecords(platform.clock, state);
    const context: ChunkContext = {
      platform,
      calls,
      self,
      state,
      options: volumeOptionsDefault,
      // Separate statistics, so that rewrites do not count as host I/O.
      stats: new VolumeStats(new StageTimes(platform.clock)),
      hooks: noHooks,
      health: new BrickLatency(hedgeMs),
    };
    this.#reader = new ChunkReader(context);
    this.#writer = new ChunkWriter(context);
    this.#fragments = new FragmentWriter(calls, platform.clock);
  }

  close(): void {
    this.#reader.close();
    this.#writer.close();
  }

  grainAt(replica: Replica, branch: number, grain: number): GrainInShard {
    return { replica, branches: this.#branches, state: this.#deps.state, branch, grain };
  }

  /** The number of copies and the pinned bricks that the volumes using these records require. */
  redundancyOf(records: readonly MapRecord[]): Redundancy {
    const all = records.flatMap(
      (entry) => redundancyOf(this.#branches, this.#deps.state(), entry) ?? [],
    );
    const { copies, pins } = strictestOf(all);
    const possible = Math.min(copies, copiesPossible(this.#deps.state()));
    return { copies: Math.max(possible, pins.length), pins };
  }

  /** Drops those of the records that are past and that nobody reads, so that their chunks go. */
  dropUnread(replica: Replica, records: readonly TableEntry[]): void {
    const isUnread = (record: TableEntry) =>
      isPastBranch(record.branch) &&
      readPartOf(replica, this.#branches, this.#deps.state(), record) === null;
    this.#unread.drop(replica, records.filter(isUnread).slice(0, droppedKeysMax));
  }

  /**
   * Rewrites grains together, and tells for each whether the map now references its new chunks.
   * Their copies go to the first suitable bricks of `order`.
   */
  async rewrite(tasks: readonly RewriteTask[], order?: readonly BrickNumber[]): Promise<boolean[]> {
    const memory = new LentMemory();
    const missing: MissingCopy[] = [];
    const old = await this.#read(tasks, memory, missing);
    const rewrites = tasks.map(async (task) => {
      const contents = task.chunks.map((chunk) => contentOf(chunk, (source) => old.get(source)));
      for (const content of contents) if (content !== null) memory.add(() => giveBack(content));
      if (contents.every((it) => it !== null))
        return this.#replace({ task, contents, memory, order });
      this.counters.failed += 1;
      return false;
    });
    const areDone = await Promise.all(rewrites);
    memory.release();
    // Only now, because a chunk that has been replaced needs no healing.
    for (const { at } of missing.length === 0 ? [] : tasks) {
      if (!isLeadConfirmed(at.replica)) continue;
      const records = recordsOfGrain(at.replica, at.branch, at.grain);
      const extents = records.flatMap(({ value }) => value.extents);
      healIfListed(this.#deps.calls, missing, extents);
    }
    return areDone;
  }

  /** Step 1: reads and verifies the old chunks into `memory`, as far as they can be read now. */
  async #read(
    tasks: readonly RewriteTask[],
    memory: LentMemory,
    missing: MissingCopy[],
  ): Promise<Map<Source, Buffer>> {
    // Large chunks go first: they lie side by side, so that one disk read can get several.
    const sources = sourcesReadFor(tasks.flatMap(({ chunks }) => chunks)).sort(
      (a, b) => b.chunkSectors - a.chunkSectors,
    );
    const found = new Map<Source, Buffer>();
    const { promise, resolve } = Promise.withResolvers<void>();
    let leftCount = sources.length;
    for (const source of sources) {
      const done = (outcome: FetchOutcome) => {
        if (outcome.ok) {
          found.set(source, outcome.bytes);
          missing.push(...(outcome.missing ?? []));
          outcome.memory?.hold();
          memory.add(() => outcome.memory?.release());
        }
        leftCount -= 1;
        if (leftCount === 0) resolve();
      };
      this.#reader.fetch(source, done, true);
    }
    this.#reader.flush();
    if (leftCount > 0) await promise;
    return found;
  }

  /** Steps 2 and 3. */
  async #replace(assembled: Assembled): Promise<boolean> {
    const { task } = assembled;
    const { at, chunks } = task;
    const { counters } = this;
    if (!this.#isStillRedundant(task, [])) return false;
    const owners = chunks.map(() => newOwner(this.#deps.platform.prng, this.#deps.state()));
    const stored: StoredChunk[] = [];
    let outcome: Outcome = "stale";
    // A brick short of space may delay a store for two GC epochs, so that the chunks' protection
    // expires. Retry once: that only renews the protection, and avoids wasting their space.
    for (let tries = 1; tries <= 2 && outcome === "stale"; tries += 1) {
      const { gcEpoch } = this.#deps.state();
      const areStored = await this.#store(assembled, owners, stored);
      outcome = areStored ? await this.#updateMap(task, stored, gcEpoch) : "not_now";
      if (outcome !== "named") counters[areStored ? "refused" : "failed"] += 1;
    }
    if (outcome === "stale" || outcome === "not_now") this.#release(stored);
    if (outcome !== "named") return false;
    counters.grains += 1;
    for (const { sectorCount } of stored) counters.bytes += sectorCount * sectorBytes;
    this.#tellGateway(at);
    return true;
  }

  /** Releases new chunks that were never proposed, so that their owners never enter the map. */
  #release(stored: readonly StoredChunk[]): void {
    for (const part of stored.flatMap(partsOf)) {
      const body = encodeChunkRelease({
        gcEpoch: 0,
        chunks: [part],
        garbageBytes: 0,
        historyBytes: 0,
      });
      for (const brick of part.holders) this.#deps.calls.tell(brick, chunkReleaseMessage, body);
    }
  }

  /** Stores each chunk with its whole redundancy, and puts it into `stored`. False if one fails. */
  async #store(
    { task, contents, memory, order }: Assembled,
    owners: readonly Owner[],
    stored: StoredChunk[],
  ): Promise<boolean> {
    const { chunks, copies, pins } = task;
    const { branch, grain } = task.at;
    if (chunks.length === 0) return true;
    const purpose = this.#purpose;
    const wanted = { copies, degradedWrites: false };
    let leftCount = chunks.length;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const timer = this.#deps.platform.clock.after(storeTimeoutMs, () => resolve(false));
    const state = this.#deps.state();
    const batchOrder = order && [
      ...pins,
      ...spreadOverDomains(
        state,
        pins,
        order.filter((it) => !pins.includes(it)),
      ),
    ];
    const orderFor = (source: Source) => batchOrder ?? replacingOrder(state, copies, source, pins);
    const hasSpace = bricksWithSpaceFor(state, task);
    const roomyOrder = (key: Buffer, first: readonly BrickNumber[]) => {
      const roomy = writePlacement(state, copies).orderNear(key).filter(hasSpace);
      return [...new Set([...first, ...roomy])];
    };
    const handles = chunks.flatMap((chunk, at) => {
      const { content, ...form } = storedFormOf(task, chunk, contents[at]!);
      const key = newChunkKey(content, form.dataFragments ? null : this.#deps.outboards);
      const owner = form.dataFragments ? noOwner : owners[at]!;
      const origin = { branch, grain, firstSector: 0, sequence: 0 };
      const { source } = chunk.parts[0]!;
      const noteHolders = (holders: readonly BrickNumber[] | null) => {
        if (holders !== null) stored[at] = { ...chunk, key, owner, holders, ...form };
        if (holders === null || pins.some((pin) => !holders.includes(pin))) resolve(false);
        leftCount -= 1;
        if (leftCount === 0) resolve(true);
      };
      if (form.dataFragments !== undefined) {
        void this.#fragments
          .store(state, task, { key, origin, content }, source.holders, hasSpace)
          .then(noteHolders);
        return [];
      }
      // A chunk that did not shrink stays in place.
      const kept = key.equals(source.key) && !source.dataFragments ? source.holders : [];
      const preferred =
        purpose === "upkeep" ? orderFor(source) : roomyOrder(key, [...pins, ...kept]);
      const bytes = { data: [content], lengthBytes: content.length, memory };
      const done = (outcome: StoreOutcome) => noteHolders(outcome.ok ? outcome.holders : null);
      return this.#writer.store(
        { key, owner, origin, ...bytes, purpose, preferred },
        () => wanted,
        done,
      );
    });
    const areStored = await promise;
    timer.cancel();
    for (const handle of handles) handle.abandon();
    return areStored;
  }

  /** Step 3: points the map at the new chunks, and waits for the commit. */
  async #updateMap(
    task: RewriteTask,
    chunks: readonly StoredChunk[],
    gcEpoch: number,
  ): Promise<Outcome> {
    const { clock } = this.#deps.platform;
    const { at } = task;
    const { replica, branch, grain } = at;
    for (let tries = 1; tries <= namingTriesMax && isLeadConfirmed(replica); tries += 1) {
      if (!this.#isStillRedundant(task, chunks)) break;
      const records = recordsOfGrain(replica, branch, grain);
      const rewrite = { branch, grain, records: movedRecords(at, chunks, records) };
      // Hosts have since overwritten every copied sector, so there is nothing to update.
      if (rewrite.records.length === 0) break;
      const { promise, resolve } = Promise.withResolvers<void>();
      const outcome = proposeRewrite(replica, rewrite, gcEpoch, resolve);
      if (outcome === "stale") return outcome;
      if (outcome === "proposed") {
        this.dropUnread(replica, records);
        return (await commitsInView(clock, replica, promise)) ? "named" : "in_doubt";
      }
      await pauseFor(clock, namingPauseMs);
    }
    return "not_now";
  }

  /** Repair cannot see the new chunks yet, so they have missed any drain or added copy. */
  #isStillRedundant(task: RewriteTask, chunks: readonly StoredChunk[]): boolean {
    const state = this.#deps.state();
    const { copies, pins } = redundancyNow(state, this.redundancyOf(task.records));
    if (copies > task.copies || pins.some((pin) => !task.pins.includes(pin))) return false;
    // Like a host's write, a copy may use a brick that was draining already, as the last resort.
    const isLastResort = (brick: BrickNumber) =>
      [task.plannedIn, state].every((it) => brickOf(it, brick)?.status === "draining");
    return chunks.every(({ holders, dataFragments }) =>
      holders.every((brick) => stays(state, brick) || (!dataFragments && isLastResort(brick))),
    );
  }

  /** Invalidates the grain in the gateway's cache, which still references the old chunks. */
  #tellGateway({ branch, grain }: GrainInShard): void {
    const state = this.#deps.state();
    const attachment = state.attachments[this.#branches.writerOf(state, branch) ?? ""];
    if (attachment === undefined) return;
    const body = encodeMapForget({ branch, grain });
    this.#deps.calls.tell(attachment.brick, mapForgetMessage, body);
  }
}
