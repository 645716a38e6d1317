import { readUint64, writeUint64 } from "../memory/uint64.ts";
import type { Message } from "../platform/platform.ts";
import type { BrickNumber } from "../sizes.ts";
import { relayHeaderBytes } from "./frame.ts";
import { message } from "./message.ts";

const version = 1;

/**
 * The heartbeat that bricks exchange to detect broken links. Big-endian:
 *
 *      version[1] = 1, hearsUs[1] (0 or 1), then a brick number[2] for each brick with which the
 *      sender's link is broken
 */
export interface Heartbeat {
  /** Whether the heartbeat's sender has recently received messages from its receiver ("us"). */
  readonly hearsUs: boolean;
  readonly unreached: readonly BrickNumber[];
}

export function encodeHeartbeat({ hearsUs, unreached }: Heartbeat): Buffer[] {
  const body = Buffer.alloc(2 + 2 * unreached.length);
  body[0] = version;
  body[1] = hearsUs ? 1 : 0;
  for (const [at, brick] of unreached.entries()) body.writeUInt16BE(brick, 2 + 2 * at);
  return [body];
}

/** Returns null if the heartbeat is malformed. */
export function decodeHeartbeat(body: Buffer | undefined): Heartbeat | null {
  if (body?.[0] !== version || body.length % 2 !== 0 || body[1]! > 1) return null;
  const length = body.length / 2 - 1;
  const unreached = Array.from({ length }, (_, at) => body.readUInt16BE(2 + 2 * at));
  return { hearsUs: body[1] === 1, unreached };
}

interface Ends {
  readonly from: BrickNumber;
  readonly to: BrickNumber;
}

/**
 * A message on its way through a third brick. Version 1, big-endian, 24 bytes before its own body:
 *
 *     version[1] = 1, reply[1] (0 or 1), type[2], request[4], from[2], to[2], zero[4],
 *     boot of the first sender[8] (0 on the first hop)
 *
 * The frame's checksum covers all of it, chunks included.
 */
export function wrap(message: Message, { from, to }: Ends): Message {
  const header = Buffer.alloc(relayHeaderBytes);
  header[0] = version;
  header[1] = message.reply ? 1 : 0;
  header.writeUInt16BE(message.type, 2);
  header.writeUInt32BE(message.request, 4);
  header.writeUInt16BE(from, 8);
  header.writeUInt16BE(to, 10);
  writeUint64(header, message.boot, 16);
  const { release } = message;
  const outer = { type: relayedMessage.type, request: 0, reply: false, boot: 0 };
  return { ...outer, body: [header, ...message.body], ...(release !== undefined && { release }) };
}

/** Unwraps a received message, whose body is a single part. Null if it is malformed. */
export function unwrap({
  body: [body],
  release,
}: Pick<Message, "body" | "release">): (Ends & { message: Message }) | null {
  if (body === undefined || body.length < relayHeaderBytes) return null;
  const boot = readUint64(body, 16);
  if (body[0] !== version || body[1]! > 1 || body.readUInt32BE(12) !== 0) return null;
  if (!Number.isSafeInteger(boot)) return null;
  const message: Message = {
    type: body.readUInt16BE(2),
    request: body.readUInt32BE(4),
    reply: body[1] === 1,
    boot,
    body: [body.subarray(relayHeaderBytes)],
    ...(release !== undefined && { release }),
  };
  return { from: body.readUInt16BE(8), to: body.readUInt16BE(10), message };
}

/** Shows a peer that the direct link works, and names the broken links. */
export const heartbeatMessage = message({
  type: 11,
  level: 1,
  request: { encode: encodeHeartbeat, decode: decodeHeartbeat },
});

/** Carries another message through a third brick, around a broken link. */
export const relayedMessage = message({
  type: 12,
  level: 1,
  request: { encode: wrap, decode: (body: Buffer) => unwrap({ body: [body] }) },
});
