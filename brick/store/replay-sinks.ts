import { type RecordChunk, type RecordHeader, recordType } from "../log/batch-format.ts";
import type { RecordLocation } from "../log/log.ts";
import type { ReplaySinks } from "../log/replay.ts";
import { type ChunkIndex, keyName } from "./index/chunk-index.ts";
import { chunkEntry } from "./index/store-keys.ts";
import type { StoreParticipant } from "./store-options.ts";

/** Indexes replayed chunks like new ones. Among duplicates, the first intact copy wins. */
export function replaySinks(
  index: ChunkIndex,
  participants: readonly StoreParticipant[],
  onDamaged: (key: Buffer) => void,
): ReplaySinks {
  const indexChunk = (chunk: RecordChunk, location: RecordLocation, damaged: boolean) => {
    const name = keyName(chunk.key);
    const known = index.find(chunk.key, name);
    if (known !== null && (damaged || !known.damaged)) return;
    index.set(name, { ...chunkEntry(chunk, location), damaged }, known);
  };
  return {
    record: (header: RecordHeader, body: Buffer, location: RecordLocation) => {
      if (header.chunk !== null) indexChunk(header.chunk, location, false);
      if (header.type !== recordType.map) return;
      // Copied, because a component may keep the record, which would pin the large read buffer.
      const record = Buffer.from(body);
      for (const participant of participants) participant.replay(record, location);
    },
    damagedRecord: (header: RecordHeader, _body: Buffer, location: RecordLocation) => {
      if (header.chunk === null) return;
      indexChunk(header.chunk, location, true);
      onDamaged(header.chunk.key);
    },
  };
}
