import { message } from "../../rpc/message.ts";

/**
 * A shard's primary tells a volume's gateway to invalidate a cached grain, because the cached
 * record may reference chunks that garbage collection will delete. Version 1, big-endian:
 *
 *     version[1] = 1, zero[3], zero[2] branch[6], zero[2] grain[6]
 *
 * There is no reply. If the message is lost, the gateway looks the grain up again when a read finds
 * the chunks missing.
 */
const version = 1;
const bodyBytes = 20;

export interface MapForget {
  readonly branch: number;
  readonly grain: number;
}

export function encodeMapForget({ branch, grain }: MapForget): Buffer[] {
  const body = Buffer.alloc(bodyBytes);
  body[0] = version;
  body.writeUIntBE(branch, 6, 6);
  body.writeUIntBE(grain, 14, 6);
  return [body];
}

/** Returns null if the message is malformed. */
export function decodeMapForget(body: Buffer): MapForget | null {
  if (body.length !== bodyBytes || body.readUInt32BE(0) !== version * 2 ** 24) return null;
  if (body.readUInt16BE(4) !== 0 || body.readUInt16BE(12) !== 0) return null;
  return { branch: body.readUIntBE(6, 6), grain: body.readUIntBE(14, 6) };
}

/** Invalidates a grain in the gateway's map cache. */
export const mapForgetMessage = message({
  type: 24,
  level: 1,
  request: { encode: encodeMapForget, decode: decodeMapForget },
});
