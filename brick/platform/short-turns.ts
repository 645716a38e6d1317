import { KiB } from "../sizes.ts";
import { nextTurn } from "./pause.ts";
import type { Clock } from "./platform.ts";

/** The fixed CPU cost per chunk (look-ups, bookkeeping), expressed as an equivalent in bytes. */
const chunkCostBytes = 12 * KiB;
/** Work per event-loop turn: about 0.2 ms. A SCSI command may wait that long on each brick. */
const turnBytes = 256 * KiB;

/**
 * Splits background work that hashes or copies chunks into short turns of the event loop, so that
 * commands do not wait long for it. The time is estimated from the amount of work, not measured, so
 * that simulated runs can be repeated.
 */
export class ShortTurns {
  readonly #clock: Clock;
  #leftBytes = turnBytes;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Accounts for a chunk of `lengthBytes`. If it returns true, await `next` before continuing. */
  spend(lengthBytes: number): boolean {
    this.#leftBytes -= chunkCostBytes + lengthBytes;
    return this.#leftBytes <= 0;
  }

  /** Yields to the event loop, and starts a new turn's budget. */
  next(): Promise<void> {
    this.#leftBytes = turnBytes;
    return nextTurn(this.#clock);
  }
}
