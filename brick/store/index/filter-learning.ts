import type { Clock } from "../../host/host.ts";
import type { ChunkIndex } from "./chunk-index.ts";

/** How many keys are loaded into the Bloom filter at startup, and in each later step. */
const atOpenKeys = 32_768;
const stepKeys = 1000;
const everyMs = 10;

/** Fills the chunk index's Bloom filter in the background, for stores with many chunks. */
export class FilterLearning {
  readonly #clock: Clock;
  readonly #index: ChunkIndex;
  #inFlight = false;
  #ended = false;

  constructor(clock: Clock, index: ChunkIndex) {
    this.#clock = clock;
    this.#index = index;
    if (index.learn(atOpenKeys)) this.#later();
  }

  /** Call after chunks were added: the filter may have to be rebuilt. */
  wake(): void {
    if (this.#index.needsLearning) this.#later();
  }

  end(): void {
    this.#ended = true;
  }

  #later(): void {
    if (this.#inFlight || this.#ended) return;
    this.#inFlight = true;
    this.#clock.after(everyMs, async () => {
      const goesOn = !this.#ended && (await this.#index.learnLater(stepKeys));
      this.#inFlight = false;
      if (goesOn) this.#later();
    });
  }
}
