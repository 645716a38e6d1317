import { isSliced } from "../chunk/outboard.ts";
import { noOwner, type Owner } from "../chunk/owner.ts";
import { type RecordChunk, recordType } from "../log/batch-format.ts";
import type { Log, RecordLocation } from "../log/log.ts";
import type { Segments } from "../log/segments.ts";
import type { Claim } from "../log/space-claims.ts";
import type { BrickNumber } from "../sizes.ts";
import type { ChunkStore } from "./chunk-store.ts";
import type { CarriedChunks } from "./slots/carried-chunks.ts";
import type { StoreCounters } from "./store-counters.ts";

interface MapRecordWriterDeps {
  readonly log: Log;
  readonly segments: Segments;
  readonly chunks: ChunkStore;
  readonly carried: CarriedChunks;
  readonly counters: StoreCounters;
}

/** Appends the address map's records to the brick's log. */
export class MapRecordWriter {
  readonly #deps: MapRecordWriterDeps;

  constructor(deps: MapRecordWriterDeps) {
    this.#deps = deps;
  }

  /**
   * Appends a record. If its body holds a `chunk`, that is indexed once durable. `done` runs when
   * the record is durable, or with false if there was no space. For `stream` and `isBackground`,
   * see LogRecord.
   */
  append(
    parts: readonly Buffer[],
    chunk: RecordChunk | null,
    done: (ok: boolean, location: RecordLocation | null) => void,
    {
      claim = "ordinary",
      stream = 0,
      isBackground = false,
      owner = noOwner,
    }: {
      claim?: Claim;
      stream?: number;
      isBackground?: boolean;
      owner?: Owner;
    } = {},
  ): void {
    const { counters, chunks, carried } = this.#deps;
    counters.mapRecords += 1;
    let bodyBytes = 0;
    for (const part of parts) bodyBytes += part.length;
    const record = {
      type: recordType.map,
      parts,
      bodyBytes,
      chunk,
      owner,
      claim,
      stream,
      isBackground,
    };
    chunks.appendRecord(record, (location) => {
      if (location !== null && chunk !== null && isSliced(chunk.lengthBytes))
        carried.add(chunk, parts, location);
      done(location !== null, location);
    });
  }

  /** The gateway has sent all entries of its round, so the log need not wait for more. */
  endRound(gateway: BrickNumber, isLast: boolean): void {
    this.#deps.log.endRound(gateway, isLast);
  }

  /** True while a record that cannot be refused is waiting for space. */
  get isWaitingForSpace(): boolean {
    return this.#deps.segments.isWaitingForSpace;
  }

  /** Fails the records of this stream (shard) that wait for log space. True if there were any. */
  refuseWaiting(stream: number): boolean {
    return this.#deps.log.refuseWaiting(stream);
  }
}
