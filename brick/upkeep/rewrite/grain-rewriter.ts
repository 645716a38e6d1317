import { chunkKey, type PutPurpose } from "../../chunk/key.ts";
import { newOwner, noOwner } from "../../chunk/owner.ts";
import { Branches, type ColdForm } from "../../cluster/branches.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { replacingOrder } from "../../cluster/placement/placement.ts";
import {
  copiesPossible,
  type Redundancy,
  redundancyOf,
  stays,
  strictestOf,
} from "../../cluster/placement/redundancy.ts";
import type { MapService } from "../../map/map-service.ts";
import { encodeMapForget, mapForgetMessage } from "../../map/messages/forget-messages.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { isLeadConfirmed, proposeRewrite } from "../../map/replica/upkeep-changes.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { plainKeyOf } from "../../map/table/grain.ts";
import { giveBack, LentMemory } from "../../memory/lent-memory.ts";
import { StageTimes } from "../../metrics/stage-times.ts";
import { pauseFor } from "../../platform/pause.ts";
import type { Platform } from "../../platform/platform.ts";
import type { Calls } from "../../rpc/calls.ts";
import { type BrickNumber, sectorBytes } from "../../sizes.ts";
import { keyName } from "../../store/index/chunk-index.ts";
import { BrickLatency } from "../../volume/chunks/brick-latency.ts";
import type { ChunkContext } from "../../volume/chunks/chunk-context.ts";
import { ChunkReader } from "../../volume/chunks/chunk-reader.ts";
import { ChunkWriter, type StoreOutcome } from "../../volume/chunks/chunk-writer.ts";
import { volumeOptionsDefault } from "../../volume/options.ts";
import { noHooks, VolumeStats } from "../../volume/stats.ts";
import { commitsInView } from "../walk/commit-wait.ts";
import { storedFormOf } from "./code-plan.ts";
import {
  chunkOf,
  contentOf,
  type NewChunk,
  type Source,
  type StoredChunk,
} from "./rewrite-plan.ts";
import { type GrainInShard, movedRecords } from "./rewrite-records.ts";
import { storeFragments, storeTimeoutMs } from "./store-fragments.ts";

/** Attempts to update the map while hosts keep changing the grain, and the pause between them. */
const namingTriesMax = 10;
const namingPauseMs = 5;

/**
 * "named": the map now references the new chunks. "stale": they were stored so long ago that GC may
 * have dropped them (docs/internals/garbage.md).
 */
type Outcome = "named" | "stale" | "not_now";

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
  readonly state: () => ClusterState;
}

/** The new chunks are stored in copies, unless the task has a k. */
export interface RewriteTask extends Redundancy, ColdForm {
  readonly at: GrainInShard;
  readonly chunks: readonly NewChunk[];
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
  readonly #branches = new Branches();

  /** With the purpose `upkeep`, the new chunks may use the space reserve. */
  constructor(deps: RewriterDeps, purpose: "new" | "upkeep") {
    const { platform, calls, self, state } = deps;
    this.#deps = deps;
    this.#purpose = purpose;
    const context: ChunkContext = {
      platform,
      calls,
      self,
      state,
      options: volumeOptionsDefault,
      // Separate statistics, so that rewrites do not count as host I/O.
      stats: new VolumeStats(new StageTimes(platform.clock)),
      hooks: noHooks,
      health: new BrickLatency(volumeOptionsDefault.hedgeMs),
    };
    this.#reader = new ChunkReader(context);
    this.#writer = new ChunkWriter(context);
  }

  close(): void {
    this.#reader.close();
    this.#writer.close();
  }

  grainAt(replica: Replica, branch: number, grain: number): GrainInShard {
    return { replica, branches: this.#branches, state: this.#deps.state, branch, grain };
  }

  /** The number of copies and the pinned bricks that the volumes using these records require. */
  redundancyOf(records: readonly Omit<TableEntry, "bytes">[]): Redundancy {
    const all = records.flatMap(
      (entry) => redundancyOf(this.#branches, this.#deps.state(), entry) ?? [],
    );
    const { copies, pins } = strictestOf(all);
    const possible = Math.min(copies, copiesPossible(this.#deps.state()));
    return { copies: Math.max(possible, pins.length), pins };
  }

  /** Resolves to true if the map now references the new chunks. */
  async rewrite(task: RewriteTask): Promise<boolean> {
    // A brick short of space may delay a store for two GC epochs, so that the chunks' protection
    // expires. Retry once: that only renews the protection, and avoids wasting their space.
    let outcome = await this.#try(task);
    if (outcome === "stale") outcome = await this.#try(task);
    return outcome === "named";
  }

  async #try(task: RewriteTask): Promise<Outcome> {
    const { counters } = this;
    const { gcEpoch } = this.#deps.state();
    const parts = task.chunks.flatMap(({ parts }) => parts);
    const sources = new Map(parts.map(({ source }) => [keyName(plainKeyOf(source)), source]));
    const stored = await this.#copy(task, [...sources.values()]);
    if (stored === null) {
      counters.failed += 1;
      return "not_now";
    }
    const outcome = await this.#updateMap(task.at, stored, gcEpoch);
    if (outcome !== "named") {
      counters.refused += 1;
      return outcome;
    }
    counters.grains += 1;
    for (const { sectorCount } of stored) counters.bytes += sectorCount * sectorBytes;
    this.#tellGateway(task.at);
    return "named";
  }

  /** Steps 1 and 2: reads the old chunks and stores the new ones. Null if either fails. */
  async #copy(task: RewriteTask, sources: readonly Source[]): Promise<StoredChunk[] | null> {
    const memory = new LentMemory();
    const old = await this.#read(sources, memory);
    const bytesOf = (key: Buffer) => old!.get(keyName(key))!;
    const contents = old === null ? [null] : task.chunks.map((chunk) => contentOf(chunk, bytesOf));
    for (const content of contents) if (content !== null) memory.add(() => giveBack(content));
    const stored = contents.includes(null)
      ? null
      : await this.#store(task, contents as Buffer[], memory);
    memory.release();
    return stored;
  }

  /** Reads and verifies the chunks into `memory`, by key. Null if any cannot be read now. */
  async #read(sources: readonly Source[], memory: LentMemory): Promise<Map<string, Buffer> | null> {
    const found = new Map<string, Buffer>();
    const reads = sources.map((source) => {
      return new Promise<boolean>((resolve) => {
        this.#reader.fetch(chunkOf(source), (outcome) => {
          if (outcome.ok) {
            found.set(keyName(plainKeyOf(source)), outcome.bytes);
            outcome.memory?.hold();
            memory.add(() => outcome.memory?.release());
          }
          resolve(outcome.ok);
        });
      });
    });
    this.#reader.flush();
    return (await Promise.all(reads)).includes(false) ? null : found;
  }

  /** Stores each chunk with its whole redundancy. Null if that is not possible now. */
  async #store(
    task: RewriteTask,
    contents: readonly Buffer[],
    memory: LentMemory,
  ): Promise<StoredChunk[] | null> {
    const { chunks, copies, pins } = task;
    const { branch, grain } = task.at;
    if (chunks.length === 0) return [];
    const purpose = this.#purpose;
    const wanted = { copies, degradedWrites: false };
    const stored: StoredChunk[] = [];
    let leftCount = chunks.length;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const timer = this.#deps.platform.clock.after(storeTimeoutMs, () => resolve(false));
    const orderFor = (source: Source) => replacingOrder(this.#deps.state(), copies, source, pins);
    const handles = chunks.flatMap((chunk, at) => {
      const { content, ...form } = storedFormOf(task, chunk, contents[at]!);
      const key = chunkKey(content);
      const owner = form.dataFragments
        ? noOwner
        : newOwner(this.#deps.platform.prng, this.#deps.state());
      // A chunk that EXTENDED COPY has referred to may begin before its grain.
      const origin = { branch, grain, firstSector: Math.max(0, chunk.firstSector), sequence: 0 };
      const { source } = chunk.parts[0]!;
      // The pieces of a split prefer the same bricks. A chunk that did not shrink stays in place.
      const kept = key.equals(source.key) && !source.dataFragments ? source.holders : [];
      const preferred = purpose === "upkeep" ? orderFor(source) : [...new Set([...pins, ...kept])];
      const bytes = { data: [content], lengthBytes: content.length, memory };
      const noteHolders = (holders: readonly BrickNumber[] | null) => {
        if (holders === null || pins.some((pin) => !holders.includes(pin))) resolve(false);
        else stored[at] = { ...chunk, key, owner, holders, ...form };
        leftCount -= 1;
        if (leftCount === 0) resolve(true);
      };
      if (form.dataFragments !== undefined) {
        const { calls, state } = this.#deps;
        void storeFragments(calls, state(), task, { key, origin, content }, source.holders).then(
          noteHolders,
        );
        return [];
      }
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
    return areStored ? stored : null;
  }

  /** Step 3: points the map at the new chunks, and waits for the commit. */
  async #updateMap(
    at: GrainInShard,
    chunks: readonly StoredChunk[],
    gcEpoch: number,
  ): Promise<Outcome> {
    const { clock } = this.#deps.platform;
    const { replica, branch, grain } = at;
    for (let tries = 1; tries <= namingTriesMax && isLeadConfirmed(replica); tries += 1) {
      // A drain ends when repair finds nothing on the brick, and it may have looked already.
      const coded = chunks.flatMap((chunk) => (chunk.dataFragments ? chunk.holders : []));
      if (!coded.every((brick) => stays(at.state(), brick))) break;
      const rewrite = { branch, grain, records: movedRecords(at, chunks) };
      // Hosts have since overwritten every copied sector, so there is nothing to update.
      if (rewrite.records.length === 0) break;
      const { promise, resolve } = Promise.withResolvers<void>();
      const outcome = proposeRewrite(replica, rewrite, gcEpoch, resolve);
      if (outcome === "stale") return outcome;
      if (outcome === "proposed") {
        return (await commitsInView(clock, replica, promise)) ? "named" : "not_now";
      }
      await pauseFor(clock, namingPauseMs);
    }
    return "not_now";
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
