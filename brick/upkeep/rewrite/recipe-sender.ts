import { type PutStatus, putStatus } from "../../chunk/chunk-messages.ts";
import { tellOfGarbage } from "../../chunk/mark-messages.ts";
import type { OwnedKey } from "../../chunk/owner.ts";
import type { Clock } from "../../platform/platform.ts";
import type { Calls } from "../../rpc/calls.ts";
import { type BrickNumber, MiB, sectorBytes } from "../../sizes.ts";
import { ByBrick } from "../../volume/chunks/by-brick.ts";
import type { MissingCopy } from "../../volume/chunks/missing-copies.ts";
import { sectorCountOf } from "./assembly.ts";
import {
  chunkMakeMessage,
  type MakeResult,
  type Recipe,
  recipesMax,
  sourceUnreadable,
} from "./recipe-messages.ts";

/** The primary's side of a compaction at the holders (chunk-maker.ts). */

const requestBytesMax = 1 * MiB;

interface Ask {
  readonly recipe: Recipe;
  readonly gcEpoch: number;
  /** The result is null if the brick has not answered. */
  done(result: MakeResult | null, missing: readonly MissingCopy[]): void;
}

/** The recipes that one turn has for one brick share their messages, reads and flushes. */
export class RecipeSender {
  readonly #calls: Calls;
  readonly #clock: Clock;
  readonly #outgoing = new ByBrick<Ask>();

  constructor(calls: Calls, clock: Clock) {
    this.#calls = calls;
    this.#clock = clock;
  }

  ask(brick: BrickNumber, ask: Ask): void {
    if (this.#outgoing.isEmpty) this.#clock.soon(() => this.#flush());
    this.#outgoing.add(brick, ask);
  }

  /** Has the brick drop `chunks`, and count `garbageBytes` that only a sweep can free. */
  release(brick: BrickNumber, chunks: readonly OwnedKey[], garbageBytes = 0): void {
    tellOfGarbage(this.#calls, brick, garbageBytes, chunks);
  }

  #flush(): void {
    for (const { brick, items } of this.#outgoing.takeAll()) {
      while (items.length > 0) {
        let bytes = 0;
        const isOver = ({ recipe }: Ask, at: number) =>
          at === recipesMax || (bytes += bytesOf(recipe)) > requestBytesMax;
        const count = items.findIndex(isOver);
        void this.#send(brick, items.splice(0, count < 0 ? items.length : count));
      }
    }
  }

  async #send(brick: BrickNumber, asks: readonly Ask[]): Promise<void> {
    // Send the newest GC epoch, so that every chunk is protected for long enough.
    const gcEpoch = Math.max(...asks.map((ask) => ask.gcEpoch));
    const recipes = asks.map(({ recipe }) => recipe);
    const reply = await this.#calls.request(brick, chunkMakeMessage, { gcEpoch, recipes });
    const results = reply?.results.length === asks.length ? reply.results : [];
    for (const [at, { done }] of asks.entries()) {
      done(results[at] ?? null, at === 0 ? (reply?.missing ?? []) : []);
    }
  }
}

/** One new chunk that bricks make from its recipe. Only their answers tell its key. */
export class OrderedChunk {
  /** The bricks that have the chunk durably, and the key that each has computed. */
  readonly keys = new Map<BrickNumber, Buffer>();
  readonly missing: MissingCopy[] = [];
  /** Called if a brick cannot read an old chunk. Other bricks would not get it either. */
  onUnreadable: () => void = () => {};
  readonly #sender: RecipeSender;
  readonly #recipe: Recipe;
  /** What becomes of each copy. Null until the rewrite has ended. */
  #settle: ((key: Buffer, brick: BrickNumber) => void) | null = null;

  constructor(sender: RecipeSender, recipe: Recipe) {
    this.#sender = sender;
    this.#recipe = recipe;
  }

  /** Asks a brick to make the chunk; see `ChunkToStore.send`. */
  readonly send = (
    brick: BrickNumber,
    gcEpoch: number,
    answered: (status: PutStatus | null) => void,
  ): void => {
    const done: Ask["done"] = (result, missing) => {
      this.missing.push(...missing);
      if (result === null) return answered(null);
      const { status, key } = result;
      if (status === sourceUnreadable) return this.onUnreadable();
      if (status === putStatus.stored || status === putStatus.deduplicated) {
        if (!this.keys.has(brick)) this.#settle?.(key, brick);
        this.keys.set(brick, key);
      }
      answered(status);
    };
    this.#sender.ask(brick, { recipe: this.#recipe, gcEpoch, done });
  };

  /** The chunk's key, or null if the bricks have computed different ones. */
  get agreedKey(): Buffer | null {
    const [first = null, ...others] = this.keys.values();
    return others.every((key) => key.equals(first!)) ? first : null;
  }

  /** Frees all copies, also those that are answered later. The owner must never enter the map. */
  releaseAll(): void {
    const { owner } = this.#recipe;
    this.#end((key, brick) => this.#sender.release(brick, [{ key, owner }]));
  }

  /**
   * Reports the copies beside those of `holders` as garbage. They must not be released: the owner
   * is in the map, so repair may come to list them.
   */
  keepOnly(holders: readonly BrickNumber[]): void {
    this.#end((_key, brick) => {
      if (!holders.includes(brick)) this.#sender.release(brick, [], bytesOf(this.#recipe));
    });
  }

  #end(settle: (key: Buffer, brick: BrickNumber) => void): void {
    this.#settle = settle;
    this.keys.forEach(settle);
  }
}

function bytesOf({ parts }: Recipe): number {
  return sectorCountOf(parts) * sectorBytes;
}
