import { putStatus } from "../../chunk/chunk-messages.ts";
import { chunkKeyBytes, newChunkKey } from "../../chunk/key.ts";
import { LentMemory } from "../../memory/lent-memory.ts";
import { MiB, sectorBytes } from "../../sizes.ts";
import { statusOfPut } from "../../store/chunk-service.ts";
import type { Store } from "../../store/store.ts";
import { ChunkReader } from "../../volume/chunks/chunk-reader.ts";
import { assemble, sectorCountOf, type UpkeepDeps, upkeepContext } from "./assembly.ts";
import {
  chunkMakeMessage,
  type MakeReply,
  type MakeRequest,
  type MakeResult,
  type Recipe,
  sourceUnreadable,
} from "./recipe-messages.ts";

/** Any number of primaries may ask at once. No request begins beyond this many new bytes. */
const workingBytesMax = 6 * MiB;
/** The most requests that may wait. Further ones are answered as busy. */
const waitingMax = 64;
const noKey = Buffer.alloc(chunkKeyBytes);

interface Waiting {
  readonly request: MakeRequest;
  /** The primary stops waiting for the answer at about this time. */
  readonly untilMs: number;
  reply(reply: MakeReply): void;
}

/**
 * Compaction would send each grain over the network three times: to the primary, and on to two
 * bricks. But the holders have most of its bytes already. So the primary sends them a recipe, and
 * each makes the new chunk itself. It fetches only the old chunks that it lacks.
 */
export class ChunkMaker {
  readonly #deps: UpkeepDeps & { readonly store: Store };
  readonly #reader: ChunkReader;
  readonly #waiting: Waiting[] = [];
  #workingBytes = 0;
  #isClosed = false;

  constructor(deps: UpkeepDeps & { readonly store: Store }) {
    this.#deps = deps;
    this.#reader = new ChunkReader(upkeepContext(deps));
    deps.calls.handle(chunkMakeMessage, (request, reply) => {
      const untilMs = deps.platform.clock.nowMs() + chunkMakeMessage.timeoutMs;
      if (this.#waiting.length < waitingMax) this.#waiting.push({ request, untilMs, reply });
      else {
        const results = request.recipes.map(() => ({ status: putStatus.busy, key: noKey }));
        reply({ results, missing: [] });
      }
      this.#beginWaiting();
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#reader.close();
  }

  #beginWaiting(): void {
    while (!this.#isClosed && this.#waiting.length > 0 && this.#workingBytes < workingBytesMax) {
      const waiting = this.#waiting.shift()!;
      if (this.#isAwaited(waiting)) void this.#serve(waiting);
    }
  }

  /** A chunk that is stored too late would be garbage that nobody knows of. */
  #isAwaited({ untilMs }: Waiting): boolean {
    return !this.#isClosed && this.#deps.platform.clock.nowMs() < untilMs;
  }

  async #serve(waiting: Waiting): Promise<void> {
    const { self, store } = this.#deps;
    const { gcEpoch, recipes } = waiting.request;
    const partsOfEach = recipes.map(({ parts }) => parts);
    const bytes = sectorCountOf(partsOfEach.flat()) * sectorBytes;
    this.#workingBytes += bytes;
    const memory = new LentMemory();
    const { contents, missing } = await assemble(
      { reader: this.#reader, self },
      partsOfEach,
      memory,
    );
    if (this.#isAwaited(waiting)) {
      store.protection.advanceTo(gcEpoch);
      const puts = recipes.map((recipe, at) => this.#put(recipe, contents[at]!));
      waiting.reply({ results: await Promise.all(puts), missing });
    }
    memory.release();
    this.#workingBytes -= bytes;
    this.#beginWaiting();
  }

  /** Resolves once the chunk is durable, or refused. */
  #put({ owner, branch, grain }: Recipe, content: Buffer | null): Promise<MakeResult> {
    if (content === null) return Promise.resolve({ status: sourceUnreadable, key: noKey });
    const { chunks } = this.#deps.store;
    const key = newChunkKey(content, chunks.slices);
    const origin = { branch, grain, firstSector: 0, sequence: 0 };
    return new Promise((resolve) => {
      chunks.put(key, content, origin, (put) => resolve({ status: statusOfPut(put), key }), {
        owner,
        purpose: "upkeep",
      });
    });
  }
}
