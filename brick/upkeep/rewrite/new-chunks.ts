import { newChunkKey, type OutboardKeeper } from "../../chunk/key.ts";
import { newOwner, noOwner, type Owner } from "../../chunk/owner.ts";
import type { ColdForm } from "../../cluster/branches.ts";
import { brickOf, type ClusterState } from "../../cluster/cluster-state.ts";
import { spreadOverDomains } from "../../cluster/placement/failure-domain.ts";
import { replacingOrder, takesNew, writePlacement } from "../../cluster/placement/placement.ts";
import type { MapRecord, Redundancy } from "../../cluster/placement/redundancy.ts";
import { mayTake } from "../../cluster/space/brick-space.ts";
import { costOf } from "../../cluster/volume-codes.ts";
import { partsOf } from "../../map/table/stored-parts.ts";
import type { LentMemory } from "../../memory/lent-memory.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { ChunkToStore, ChunkWriter, StoreHandle } from "../../volume/chunks/chunk-writer.ts";
import type { UpkeepDeps } from "./assembly.ts";
import { storedFormOf } from "./code-plan.ts";
import { OrderedChunk, type RecipeSender } from "./recipe-sender.ts";
import { type NewChunk, recipeParts, type StoredChunk } from "./rewrite-plan.ts";
import type { GrainInShard } from "./rewrite-records.ts";
import { type FragmentWriter, storeTimeoutMs } from "./store-fragments.ts";

/** The new chunks are stored in copies, unless the task has a k. */
export interface RewriteTask extends Redundancy, ColdForm {
  readonly at: GrainInShard;
  /** The cluster state and the records that the plan is based on. */
  readonly plannedIn: ClusterState;
  readonly records: readonly MapRecord[];
  readonly chunks: readonly NewChunk[];
  /** The bricks to try first for the copies, the best first. */
  readonly order?: readonly BrickNumber[];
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

export interface NewChunksDeps extends UpkeepDeps {
  /** With the purpose `upkeep`, the new chunks may use the space reserve. */
  readonly purpose: "new" | "upkeep";
  readonly outboards: OutboardKeeper;
  readonly writer: ChunkWriter;
  readonly fragments: FragmentWriter;
  readonly recipes: RecipeSender;
  /** Bricks have computed these different keys from one recipe. */
  keysDiffer(keys: ReadonlyMap<BrickNumber, Buffer>): void;
}

/** The bytes of a task's new chunks, if the primary has assembled them. */
export interface Contents {
  readonly bytes: readonly Buffer[];
  readonly memory: LentMemory;
}

type Done = (chunk: StoredChunk | null) => void;

/**
 * The new chunks of one rewrite, from their first put until the map names them or they are given
 * up. Without `contents`, the bricks that will hold them make them from recipes.
 */
export class NewChunks {
  /** The chunks that have their whole redundancy, in the order of the task. */
  readonly stored: StoredChunk[] = [];
  readonly #deps: NewChunksDeps;
  readonly #task: RewriteTask;
  readonly #contents: Contents | null;
  readonly #owners: readonly Owner[];
  readonly #ordered: readonly OrderedChunk[];

  constructor(deps: NewChunksDeps, task: RewriteTask, contents: Contents | null) {
    this.#deps = deps;
    this.#task = task;
    this.#contents = contents;
    this.#owners = task.chunks.map(() => newOwner(deps.platform.prng, deps.state()));
    const { branch, grain } = task.at;
    this.#ordered = (contents === null ? task.chunks : []).map((chunk, at) => {
      const recipe = { owner: this.#owners[at]!, branch, grain, parts: recipeParts(chunk) };
      return new OrderedChunk(deps.recipes, recipe);
    });
  }

  /** The copies of old chunks that the makers of the new ones have found missing. */
  get missing() {
    return this.#ordered.flatMap(({ missing }) => missing);
  }

  /** Stores each chunk with its whole redundancy, or renews its protection. False if one fails. */
  async store(): Promise<boolean> {
    const { chunks, pins } = this.#task;
    if (chunks.length === 0) return true;
    let leftCount = chunks.length;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const timer = this.#deps.platform.clock.after(storeTimeoutMs, () => resolve(false));
    const handles = chunks.map((_, at) => {
      const done: Done = (chunk) => {
        if (chunk !== null) this.stored[at] = chunk;
        if (chunk === null || pins.some((pin) => !chunk.holders.includes(pin))) resolve(false);
        leftCount -= 1;
        if (leftCount === 0) resolve(true);
      };
      return this.#contents === null ? this.#order(at, done) : this.#put(at, this.#contents, done);
    });
    const areStored = await promise;
    timer.cancel();
    for (const handle of handles) handle?.abandon();
    return areStored;
  }

  /** Releases chunks that were never proposed, so that their owners never enter the map. */
  release(): void {
    for (const ordered of this.#ordered) ordered.releaseAll();
    for (const part of this.#contents === null ? [] : this.stored.flatMap(partsOf)) {
      for (const brick of part.holders) this.#deps.recipes.release(brick, [part]);
    }
  }

  /** Call this in place of `release` once the chunks have been proposed to the map. */
  keep(): void {
    for (const [at, ordered] of this.#ordered.entries()) ordered.keepOnly(this.stored[at]!.holders);
  }

  #order(at: number, done: Done): StoreHandle {
    const [chunk, ordered, owner] = [this.#task.chunks[at]!, this.#ordered[at]!, this.#owners[at]!];
    ordered.onUnreadable = () => done(null);
    // No bytes travel, and the key of an old chunk stands in for placement.
    const { key } = chunk.parts[0]!.source;
    const request = { key, owner, data: [], lengthBytes: 0, memory: null, send: ordered.send };
    return this.#storeCopies(request, this.#replacingOrder(chunk), (holders) => {
      const { agreedKey } = ordered;
      if (holders !== null && agreedKey === null) this.#deps.keysDiffer(ordered.keys);
      done(holders && agreedKey && { ...chunk, key: agreedKey, owner, holders });
    });
  }

  #put(at: number, { bytes, memory }: Contents, done: Done): StoreHandle | null {
    const { outboards, fragments, purpose } = this.#deps;
    const [task, state] = [this.#task, this.#deps.state()];
    const chunk = task.chunks[at]!;
    const { content, ...form } = storedFormOf(task, chunk, bytes[at]!);
    const key = newChunkKey(content, form.dataFragments ? null : outboards);
    const owner = form.dataFragments ? noOwner : this.#owners[at]!;
    const { source } = chunk.parts[0]!;
    const hasSpace = bricksWithSpaceFor(state, task);
    const noteHolders = (holders: readonly BrickNumber[] | null) =>
      done(holders && { ...chunk, key, owner, holders, ...form });
    if (form.dataFragments !== undefined) {
      void fragments
        .store(state, task, { key, origin: this.#origin(), content }, source.holders, hasSpace)
        .then(noteHolders);
      return null;
    }
    const request = { key, owner, data: [content], lengthBytes: content.length, memory };
    if (purpose === "upkeep") {
      return this.#storeCopies(request, this.#replacingOrder(chunk), noteHolders);
    }
    // A chunk that did not shrink stays in place.
    const kept = key.equals(source.key) && !source.dataFragments ? source.holders : [];
    const roomy = writePlacement(state, task).orderNear(key).filter(hasSpace);
    return this.#storeCopies(request, [...new Set([...task.pins, ...kept, ...roomy])], noteHolders);
  }

  #storeCopies(
    request: Omit<ChunkToStore, "origin">,
    preferred: readonly BrickNumber[],
    done: (holders: readonly BrickNumber[] | null) => void,
  ): StoreHandle {
    const { writer, purpose } = this.#deps;
    const { copies, deviceClass } = this.#task;
    const wanted = { copies, deviceClass, degradedWrites: false };
    return writer.store(
      { ...request, origin: this.#origin(), purpose, preferred },
      () => wanted,
      (outcome) => done(outcome.ok ? outcome.holders : null),
    );
  }

  /** Pinned bricks, then those of the task's order, then all others that may use their reserve. */
  #replacingOrder({ parts }: NewChunk): BrickNumber[] {
    const state = this.#deps.state();
    const { pins, order = [] } = this.#task;
    const all = new Set([...order, ...replacingOrder(state, this.#task, parts[0]!.source, pins)]);
    const others = [...all].filter((brick) => !pins.includes(brick));
    return [...pins, ...(order.length === 0 ? others : spreadOverDomains(state, pins, others))];
  }

  #origin() {
    const { branch, grain } = this.#task.at;
    return { branch, grain, firstSector: 0, sequence: 0 };
  }
}
