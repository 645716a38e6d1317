import type { OutboardKeeper } from "../../chunk/key.ts";
import { isPastBranch } from "../../cluster/branch-numbers.ts";
import { Branches } from "../../cluster/branches.ts";
import { brickOf } from "../../cluster/cluster-state.ts";
import { stays } from "../../cluster/placement/placement.ts";
import {
  copiesPossible,
  type MapRecord,
  type Redundancy,
  redundancyOf,
  strictestOf,
} from "../../cluster/placement/redundancy.ts";
import type { MapService } from "../../map/map-service.ts";
import { droppedKeysMax } from "../../map/messages/entry-tail.ts";
import { encodeMapForget, mapForgetMessage } from "../../map/messages/forget-messages.ts";
import { recordsOfGrain } from "../../map/replica/grain-records.ts";
import { readPartOf } from "../../map/replica/needed-records.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { isLeadConfirmed, proposeRewrite } from "../../map/replica/upkeep-changes.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { LentMemory } from "../../memory/lent-memory.ts";
import { pauseFor } from "../../platform/pause.ts";
import { hasFeature } from "../../rpc/feature-level.ts";
import { type BrickNumber, sectorBytes } from "../../sizes.ts";
import { ChunkReader } from "../../volume/chunks/chunk-reader.ts";
import { ChunkWriter } from "../../volume/chunks/chunk-writer.ts";
import { healIfListed } from "../../volume/chunks/missing-copies.ts";
import { UnreadRecords } from "../gc/unread-records.ts";
import { commitsInView } from "../walk/commit-wait.ts";
import { assemble, type UpkeepDeps, upkeepContext } from "./assembly.ts";
import { redundancyNow } from "./compaction-plan.ts";
import { NewChunks, type NewChunksDeps, type RewriteTask } from "./new-chunks.ts";
import { RecipeSender } from "./recipe-sender.ts";
import { recipeParts, type StoredChunk } from "./rewrite-plan.ts";
import { type GrainInShard, movedRecords } from "./rewrite-records.ts";
import { FragmentWriter } from "./store-fragments.ts";

/** Attempts to update the map while hosts keep changing the grain, and the pause between them. */
const namingTriesMax = 40;
const namingPauseMs = 5;
const disagreementShownMs = 24 * 3_600_000;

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

export interface RewriterDeps extends UpkeepDeps {
  readonly map: MapService;
  readonly outboards: OutboardKeeper;
}

/**
 * Carries out rewrites (rewrite-plan.ts) in shards that are led here:
 *
 * 1. The old chunks are read and verified, and the new ones are assembled from them.
 * 2. All their copies or fragments are stored, protected from GC like a write.
 * 3. The primary reads the grain's records again, and has the shard replace them.
 *
 * In a compaction, each holder of a new chunk takes steps 1 and 2 itself (chunk-maker.ts). The
 * primary takes them where a chunk changes its form, and at feature level 1.
 *
 * A crash leaves old records, new ones or both, which all have the same content, and some garbage.
 */
export class GrainRewriter {
  readonly counters: RewriteCounters = { grains: 0, bytes: 0, refused: 0, failed: 0 };
  /** When each brick last computed another key than some other brick, from the same recipe. */
  readonly #disagreedMs = new Map<BrickNumber, number>();
  readonly #deps: NewChunksDeps;
  readonly #reader: ChunkReader;
  readonly #branches = new Branches();
  readonly #unread: UnreadRecords;

  constructor(deps: RewriterDeps, purpose: NewChunksDeps["purpose"]) {
    const { platform, calls, state } = deps;
    const context = upkeepContext(deps);
    this.#unread = new UnreadRecords(platform.clock, state);
    this.#reader = new ChunkReader(context);
    this.#deps = {
      ...deps,
      purpose,
      writer: new ChunkWriter(context),
      fragments: new FragmentWriter(calls, platform.clock),
      recipes: new RecipeSender(calls, platform.clock),
      keysDiffer: (keys) => this.#noteDisagreement([...keys.keys()]),
    };
  }

  close(): void {
    this.#reader.close();
    this.#deps.writer.close();
  }

  /** The bricks that have lately made different chunks from the same recipe. */
  get disagreeingBricks(): BrickNumber[] {
    const sinceMs = this.#deps.platform.clock.nowMs() - disagreementShownMs;
    return [...this.#disagreedMs].flatMap(([brick, atMs]) => (atMs > sinceMs ? brick : []));
  }

  grainAt(replica: Replica, branch: number, grain: number): GrainInShard {
    return { replica, branches: this.#branches, state: this.#deps.state, branch, grain };
  }

  /** The number of copies and the pinned bricks that the volumes using these records require. */
  redundancyOf(records: readonly MapRecord[]): Redundancy {
    const all = records.flatMap(
      (entry) => redundancyOf(this.#branches, this.#deps.state(), entry) ?? [],
    );
    const { copies, deviceClass, pins } = strictestOf(all);
    const possible = Math.min(copies, copiesPossible(this.#deps.state()));
    return { copies: Math.max(possible, pins.length), deviceClass, pins };
  }

  /** Drops those of the records that are past and that nobody reads, so that their chunks go. */
  dropUnread(replica: Replica, records: readonly TableEntry[]): void {
    const isUnread = (record: TableEntry) =>
      isPastBranch(record.branch) &&
      readPartOf(replica, this.#branches, this.#deps.state(), record) === null;
    this.#unread.drop(replica, records.filter(isUnread).slice(0, droppedKeysMax));
  }

  /** Rewrites grains together, and tells for each whether the map now references its new chunks. */
  async rewrite(tasks: readonly RewriteTask[]): Promise<boolean[]> {
    const { calls, self, purpose, state } = this.#deps;
    const memory = new LentMemory();
    const usesRecipes = purpose === "upkeep" && hasFeature(state(), "recipes");
    const ownParts = usesRecipes ? [] : tasks.flatMap(({ chunks }) => chunks.map(recipeParts));
    const { contents, missing } = await assemble({ reader: this.#reader, self }, ownParts, memory);
    const rewrites = tasks.map(async (task) => {
      const bytes = contents.splice(0, task.chunks.length);
      if (!bytes.every((it) => it !== null)) {
        this.counters.failed += 1;
        return false;
      }
      const chunks = new NewChunks(this.#deps, task, usesRecipes ? null : { bytes, memory });
      const isDone = await this.#replace(task, chunks);
      missing.push(...chunks.missing);
      return isDone;
    });
    const areDone = await Promise.all(rewrites);
    memory.release();
    // Only now, because a chunk that has been replaced needs no healing.
    for (const { at } of missing.length === 0 ? [] : tasks) {
      if (!isLeadConfirmed(at.replica)) continue;
      const records = recordsOfGrain(at.replica, at.branch, at.grain);
      const extents = records.flatMap(({ value }) => value.extents);
      healIfListed(calls, missing, extents);
    }
    return areDone;
  }

  /** Steps 2 and 3. */
  async #replace(task: RewriteTask, chunks: NewChunks): Promise<boolean> {
    const { counters } = this;
    const { stored } = chunks;
    if (!this.#isStillRedundant(task, [])) return false;
    let outcome: Outcome = "stale";
    // A brick short of space may delay a store for two GC epochs, so that the chunks' protection
    // expires. Retry once: that only renews the protection, and avoids wasting their space.
    for (let tries = 1; tries <= 2 && outcome === "stale"; tries += 1) {
      const { gcEpoch } = this.#deps.state();
      const areStored = await chunks.store();
      outcome = areStored ? await this.#updateMap(task, stored, gcEpoch) : "not_now";
      if (outcome !== "named") counters[areStored ? "refused" : "failed"] += 1;
    }
    if (outcome === "stale" || outcome === "not_now") chunks.release();
    else chunks.keep();
    if (outcome !== "named") return false;
    counters.grains += 1;
    for (const { sectorCount } of stored) counters.bytes += sectorCount * sectorBytes;
    this.#tellGateway(task.at);
    return true;
  }

  /** Each brick has verified the same old chunks, so the memory or processor of one is faulty. */
  #noteDisagreement(bricks: readonly BrickNumber[]): void {
    const { platform } = this.#deps;
    for (const brick of bricks) this.#disagreedMs.set(brick, platform.clock.nowMs());
    const text = `bricks ${bricks.join(", ")} have made different chunks from the same data`;
    platform.log(`compaction: ${text}; the old chunks stay`, "error");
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
