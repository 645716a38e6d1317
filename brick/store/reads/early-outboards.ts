import { assert } from "../../assert.ts";
import { isSliced, outboardOf } from "../../chunk/outboard.ts";
import type { Clock } from "../../host/host.ts";
import type { RecordLocation } from "../../log/log.ts";
import type { OutboardFile } from "./outboard-file.ts";

/** An event-loop turn longer than this means that the thread is too busy for optional hashing. */
const quietTurnMs = 0.1;

/** A chunk on its way into the log. Its bytes are available until `hasEnded`. */
interface Writing {
  readonly parts: readonly Buffer[];
  outboard: Buffer | null;
  hasEnded: boolean;
}

/** Call when the chunk's record is durable, or with null if it was refused. */
export type ChunkWritten = (location: RecordLocation | null) => void;

/**
 * Computes outboards (the hashes that verify 4 KiB slices of a chunk) while the disk writes a large
 * chunk that will probably be read here. Otherwise the chunk's first small read has to read and
 * hash all of it. The work is skipped when the thread is busy.
 */
export class EarlyOutboards {
  readonly #clock: Clock;
  readonly #file: Pick<OutboardFile, "write">;
  readonly #waiting: Writing[] = [];

  constructor(clock: Clock, file: Pick<OutboardFile, "write">) {
    this.#clock = clock;
    this.#file = file;
  }

  /** Queues the chunk for hashing. Returns null if chunks of this length are not read in slices. */
  begin(parts: readonly Buffer[], lengthBytes: number): ChunkWritten | null {
    if (!isSliced(lengthBytes)) return null;
    const writing: Writing = { parts, outboard: null, hasEnded: false };
    this.#waiting.push(writing);
    if (this.#waiting.length === 1) this.#nextTurn();
    return (location) => {
      assert(!writing.hasEnded, "a write completes once");
      writing.hasEnded = true;
      if (location !== null && writing.outboard !== null) {
        this.#file.write(location, writing.outboard);
      }
    };
  }

  /** Computes the slice hashes of one chunk, in about 0.05 ms, in each turn of the event loop. */
  #nextTurn(): void {
    const beganMs = this.#clock.nowMs();
    this.#clock.soon(() => {
      while (this.#waiting[0]?.hasEnded) this.#waiting.shift();
      if (this.#waiting.length === 0) return;
      if (this.#clock.nowMs() - beganMs <= quietTurnMs) {
        const writing = this.#waiting.shift()!;
        writing.outboard = outboardOf(writing.parts);
      }
      if (this.#waiting.length > 0) this.#nextTurn();
    });
  }
}
