import { assert } from "../assert.ts";
import { chunkKeyBytes } from "./key.ts";

/**
 * With this message, a shard marks the chunks that it references as live for garbage collection
 * (GC). The receiver treats those it holds as if stored in that GC epoch, and replies with one bit
 * per key. Format, big-endian, sizes in bytes: version[1] = 1, source[1], key count[2] (1 to 1024),
 * GC epoch[4]; then 32 bytes per key.
 */
const version = 1;
const headerBytes = 8;
export const markKeysMax = 1024;

/**
 * Why chunks are marked live: current volume data references them (`present`, once per grain), a
 * `copy` is about to reference them, or any `other` reason. The array index is the wire value.
 */
const markSources = ["other", "present", "copy"] as const;
export type MarkSource = (typeof markSources)[number];

export interface ChunkMarks {
  readonly gcEpoch: number;
  readonly source: MarkSource;
  readonly keys: readonly Buffer[];
}

export function encodeChunkMark({ gcEpoch, source, keys }: ChunkMarks): Buffer[] {
  assert(keys.length >= 1 && keys.length <= markKeysMax);
  const header = Buffer.alloc(headerBytes);
  header[0] = version;
  header[1] = markSources.indexOf(source);
  header.writeUInt16BE(keys.length, 2);
  header.writeUInt32BE(gcEpoch, 4);
  return [header, ...keys];
}

/** Returns null if the body is malformed. The keys are slices of the body. */
export function decodeChunkMark(body: Buffer): ChunkMarks | null {
  const source = markSources[body[1] ?? -1];
  if (body.length < headerBytes || body[0] !== version || source === undefined) return null;
  const count = body.readUInt16BE(2);
  if (count === 0 || count > markKeysMax) return null;
  if (body.length !== headerBytes + count * chunkKeyBytes) return null;
  const keys: Buffer[] = [];
  for (let at = headerBytes; at < body.length; at += chunkKeyBytes) {
    keys.push(body.subarray(at, at + chunkKeyBytes));
  }
  return { gcEpoch: body.readUInt32BE(4), source, keys };
}
