import { assert } from "../assert.ts";
import { message } from "../rpc/message.ts";
import { chunkKeyBytes } from "./key.ts";

/**
 * With this message, a shard's primary tells a brick to fetch chunks that the address map lists for
 * that brick but that it lacks. There is no reply. Format, big-endian, sizes in bytes: version[1] =
 * 1, zero[1], key count[2] (1 to 1024), zero[4]; then 32 bytes per key.
 */
const version = 1;
const headerBytes = 8;
export const healKeysMax = 1024;

export function encodeChunkHeal(keys: readonly Buffer[]): Buffer[] {
  assert(keys.length >= 1 && keys.length <= healKeysMax);
  const header = Buffer.alloc(headerBytes);
  header[0] = version;
  header.writeUInt16BE(keys.length, 2);
  return [header, ...keys];
}

/** Returns copies of the keys, or null if the body is malformed. */
export function decodeChunkHeal(body: Buffer): Buffer[] | null {
  if (body.length < headerBytes || body[0] !== version || body[1] !== 0) return null;
  const count = body.readUInt16BE(2);
  if (count === 0 || count > healKeysMax || body.readUInt32BE(4) !== 0) return null;
  if (body.length !== headerBytes + count * chunkKeyBytes) return null;
  return Array.from({ length: count }, (_, index) => {
    const at = headerBytes + index * chunkKeyBytes;
    return Buffer.from(body.subarray(at, at + chunkKeyBytes));
  });
}

/** Tells a brick to fetch chunks that it should hold, but lacks. */
export const chunkHealMessage = message({
  type: 38,
  level: 1,
  request: { encode: encodeChunkHeal, decode: decodeChunkHeal },
});
