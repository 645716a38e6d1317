import { fragmentName, fragmentsMax, joinFragments } from "../../chunk/fragment.ts";
import { isReachable } from "../../cluster/cluster-state.ts";
import type { HeldChunk } from "../../map/table/stored-parts.ts";
import { LentMemory } from "../../memory/lent-memory.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { ChunkContext } from "./chunk-context.ts";
import type { FetchOutcome } from "./fetch-outcome.ts";

/**
 * Asks `from.holder` for a fragment, and calls `from.slow` if it hangs. Without `from`, it asks all
 * bricks. Setting `ended` in the result abandons the request.
 */
export type FetchFragment = (
  name: Buffer,
  from: { readonly holder: BrickNumber; readonly slow: () => void } | null,
  done: (outcome: FetchOutcome) => void,
) => { ended: boolean };

type CodedChunk = HeldChunk & { readonly dataFragments: number };

/**
 * Reads an erasure-coded chunk. Joining its data fragments is cheapest, so it asks for those first,
 * and for parity in place of each that is away, slow or damaged. Only if the named bricks cannot
 * give k fragments does it search all bricks. The result is checked against the chunk's key.
 */
export class CodedSearch {
  readonly #chunk: CodedChunk;
  readonly #fetch: FetchFragment;
  readonly #done: (outcome: FetchOutcome) => void;
  /** The fragments that their named bricks have not been asked for, in order of preference. */
  readonly #unasked: number[];
  readonly #requests: { ended: boolean }[] = [];
  readonly #found = new Map<number, Buffer>();
  readonly #memory = new LentMemory();
  #inFlight = 0;
  #hasAskedAll = false;
  /** Fragments that the search of all bricks has neither found nor ruled out. */
  #awayCount = 0;
  #isEnded = false;

  constructor(
    { platform, health, state }: ChunkContext,
    chunk: CodedChunk,
    fetch: FetchFragment,
    done: (outcome: FetchOutcome) => void,
  ) {
    this.#chunk = chunk;
    this.#fetch = fetch;
    this.#done = done;
    const { holders } = chunk;
    const isSlow = (index: number) =>
      Number(
        state().bricks[holders[index]!]?.isBypassed ??
          health.isSlow(holders[index]!, platform.clock.nowMs()),
      );
    this.#unasked = [...holders.keys()]
      .filter((index) => isReachable(state().bricks[String(holders[index])]))
      .sort((a, b) => isSlow(a) - isSlow(b));
  }

  /** Asks for as many fragments as are still needed, or ends the search if none can come. */
  advance(): void {
    const { dataFragments } = this.#chunk;
    const isShort = () => !this.#isEnded && this.#found.size + this.#inFlight < dataFragments;
    while (isShort() && this.#unasked.length > 0) this.#askNamed();
    if (isShort() && !this.#hasAskedAll) this.#askAll();
    if (this.#isEnded || this.#inFlight > 0) return;
    const isLost = this.#found.size + this.#awayCount < dataFragments;
    this.#end({ ok: false, fault: isLost ? "lost" : "away" });
  }

  #askNamed(): void {
    const index = this.#unasked.shift();
    if (index === undefined) return;
    this.#inFlight += 1;
    this.#ask(index, { holder: this.#chunk.holders[index]!, slow: () => this.#askNamed() });
  }

  #askAll(): void {
    this.#hasAskedAll = true;
    const all = Array.from({ length: fragmentsMax(this.#chunk.dataFragments) }, (_, at) => at);
    const missing = all.filter((index) => !this.#found.has(index));
    // Count them all first, because an answer may come at once.
    this.#inFlight += missing.length;
    for (const index of missing) this.#ask(index, null);
  }

  #ask(index: number, from: Parameters<FetchFragment>[1]): void {
    const { key, dataFragments } = this.#chunk;
    const request = this.#fetch(fragmentName(key, dataFragments, index), from, (outcome) => {
      this.#inFlight -= 1;
      if (outcome.ok) {
        this.#found.set(index, outcome.bytes);
        outcome.memory?.hold();
        this.#memory.add(() => outcome.memory?.release());
      } else if (from === null && outcome.fault === "away") this.#awayCount += 1;
      if (this.#found.size < dataFragments) this.advance();
      else this.#join();
    });
    this.#requests.push(request);
  }

  #join(): void {
    const { key, dataFragments } = this.#chunk;
    const bytes = joinFragments(key, [...this.#found.values()]);
    const isDegraded = this.#hasAskedAll || Math.max(...this.#found.keys()) >= dataFragments;
    // Intact fragments that give other bytes do not prove a loss: others may give the chunk.
    this.#end(bytes ? { ok: true, bytes, memory: null, isDegraded } : { ok: false, fault: "away" });
  }

  #end(outcome: FetchOutcome): void {
    this.#isEnded = true;
    for (const request of this.#requests) request.ended = true;
    this.#memory.release();
    this.#done(outcome);
  }
}
