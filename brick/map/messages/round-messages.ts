import { message } from "../../rpc/message.ts";
import type { BrickNumber } from "../../sizes.ts";

/**
 * The end of a round must reach each log behind the round's entries. So the gateway sends it to its
 * own brick, which leads the shards, and that passes it on to the replicas. Version 1, big-endian:
 *
 *     version[1] = 1, isLast[1], then brick[2] for each brick to pass it on to
 *
 * Without bricks, it is for the receiver's log. There is no reply. If the message is lost or late,
 * that costs only time.
 */
const version = 1;
const headBytes = 2;

export interface MapRound {
  /** False if another round follows, which the log should wait for. */
  readonly isLast: boolean;
  readonly bricks: readonly BrickNumber[];
}

export function encodeMapRound({ isLast, bricks }: MapRound): Buffer[] {
  const body = Buffer.allocUnsafe(headBytes + 2 * bricks.length);
  body[0] = version;
  body[1] = Number(isLast);
  for (const [at, brick] of bricks.entries()) body.writeUInt16BE(brick, headBytes + 2 * at);
  return [body];
}

/** Returns null if the message is malformed. */
export function decodeMapRound(body: Buffer): MapRound | null {
  if (body.length % 2 !== 0 || body[0] !== version || body[1]! > 1) return null;
  const bricks: BrickNumber[] = [];
  for (let at = headBytes; at < body.length; at += 2) bricks.push(body.readUInt16BE(at));
  return { isLast: body[1] === 1, bricks };
}

/** Ends a gateway's round of small writes, and announces whether another follows. */
export const mapRoundMessage = message({
  type: 68,
  level: 2,
  request: { encode: encodeMapRound, decode: decodeMapRound },
});
