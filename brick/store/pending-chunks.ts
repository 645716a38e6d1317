import { assert } from "../assert.ts";
import type { RecordChunk } from "../log/batch-format.ts";
import { type Keyed, KeyTable } from "../memory/key-table.ts";

export interface PendingChunk extends Keyed<PendingChunk> {
  /** The record's body, which contains the chunk. */
  readonly parts: readonly Buffer[];
  readonly chunk: RecordChunk;
  /** Further puts of the same chunk, answered together with the first. */
  readonly waiters: ((isThere: boolean) => void)[];
}

/** Chunks whose records are not durable yet. */
export class PendingChunks {
  readonly #table = new KeyTable<PendingChunk>();

  has(name: string): boolean {
    return this.#table.get(name) !== undefined;
  }

  /** Tracks a chunk until it is durable. It must not be tracked already. */
  add(name: string, parts: readonly Buffer[], chunk: RecordChunk): PendingChunk {
    assert(!this.has(name), "a chunk is pending only once");
    const added: PendingChunk = { name, next: null, parts, chunk, waiters: [] };
    this.#table.add(added);
    return added;
  }

  /** Calls `done` when the chunk, which must be pending, is durable or refused. */
  join(name: string, done: (isThere: boolean) => void): void {
    this.#table.get(name)!.waiters.push(done);
  }

  /** Copies a pending chunk's bytes, as its buffers are freed once durable. Null if not pending. */
  read(name: string): Buffer | null {
    const pending = this.#table.get(name);
    if (pending === undefined) return null;
    const { offsetBytes, lengthBytes } = pending.chunk;
    return Buffer.concat(pending.parts).subarray(offsetBytes, offsetBytes + lengthBytes);
  }

  /** Call when the chunk's record is durable, or was refused for lack of space. */
  settle(pending: PendingChunk, isThere: boolean): void {
    this.#table.remove(pending);
    for (const done of pending.waiters) done(isThere);
  }
}
