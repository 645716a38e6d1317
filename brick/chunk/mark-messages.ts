import { assert } from "../assert.ts";
import { message } from "../rpc/message.ts";
import { chunkHasMessage, chunkTimeoutMs } from "./chunk-messages.ts";
import { chunkKeyBytes } from "./key.ts";

/**
 * With this message, a shard marks the chunks that it references as live for garbage collection
 * (GC). The receiver treats those it holds as if stored in that GC epoch, and replies with one bit
 * per key. Format, big-endian, sizes in bytes: version[1] = 1, source[1], key count[2] (1 to 1024),
 * GC epoch[4]; then 32 bytes per key; then, from a walk, a tag[2] per key.
 */
const version = 1;
const headerBytes = 8;
const tagBytes = 2;
export const markKeysMax = 1024;

/**
 * Why chunks are marked live: a `walk` of the map has found them, a `copy` is about to reference
 * them, a `recheck` repeats a walk's marks after the check, or any `other` reason. A walk is
 * answered without look-ups, and a recheck with few. The index is the wire value.
 */
const markSources = ["other", "walk", "copy", "recheck"] as const;
type MarkSource = (typeof markSources)[number];

export interface ChunkMarks {
  readonly gcEpoch: number;
  readonly source: MarkSource;
  readonly keys: readonly Buffer[];
  /** Only from a walk: for each key, a hash of the grain that names it now, or 0. */
  readonly tags?: readonly number[];
}

export function encodeChunkMark({ gcEpoch, source, keys, tags }: ChunkMarks): Buffer[] {
  assert(tags?.length === (source === "walk" ? keys.length : undefined));
  assert(keys.length >= 1 && keys.length <= markKeysMax);
  const header = Buffer.alloc(headerBytes);
  header[0] = version;
  header[1] = markSources.indexOf(source);
  header.writeUInt16BE(keys.length, 2);
  header.writeUInt32BE(gcEpoch, 4);
  const tail = Buffer.alloc(tagBytes * (tags?.length ?? 0));
  for (const [at, tag] of tags?.entries() ?? []) tail.writeUInt16BE(tag, tagBytes * at);
  return [Buffer.concat([header, ...keys, tail])];
}

/** Returns null if the body is malformed. The keys are slices of the body. */
export function decodeChunkMark(body: Buffer): ChunkMarks | null {
  const source = markSources[body[1] ?? -1];
  if (body.length < headerBytes || body[0] !== version || source === undefined) return null;
  const count = body.readUInt16BE(2);
  if (count === 0 || count > markKeysMax) return null;
  const tagsAt = headerBytes + count * chunkKeyBytes;
  if (body.length !== tagsAt + (source === "walk" ? count * tagBytes : 0)) return null;
  const keys: Buffer[] = [];
  for (let at = headerBytes; at < tagsAt; at += chunkKeyBytes) {
    keys.push(body.subarray(at, at + chunkKeyBytes));
  }
  const marks = { gcEpoch: body.readUInt32BE(4), source, keys };
  if (source !== "walk") return marks;
  return { ...marks, tags: keys.map((_, at) => body.readUInt16BE(tagsAt + at * tagBytes)) };
}

/** Marks chunks as live in a GC epoch, and asks which of them are present. */
export const chunkMarkMessage = message({
  type: 36,
  level: 1,
  timeoutMs: chunkTimeoutMs,
  request: { encode: encodeChunkMark, decode: decodeChunkMark },
  reply: chunkHasMessage.reply,
});
