/**
 * What the two ends of a stream say over TCP. A body is a fixed count of 64-bit big-endian numbers.
 * Only `data` has more: the bytes of the stream.
 */
export const linkMessages = {
  /** From the sender: the offset of the bytes that follow. */
  data: { type: 100, numberCount: 1 },
  /** From the sender: up to where packets have left, and how many they are. */
  heartbeat: { type: 101, numberCount: 2 },
  /** From the receiver: the length of the durable prefix. */
  acknowledge: { type: 102, numberCount: 1 },
  /** From the receiver: the start and the end of a missing range. */
  resend: { type: 103, numberCount: 2 },
  /** From the receiver: a count of packets that heartbeats announced, and how many were lost. */
  loss: { type: 104, numberCount: 2 },
} as const;

type Kind = keyof typeof linkMessages;
const kinds = Object.keys(linkMessages) as Kind[];

export type SendMessage = (type: number, body: readonly Buffer[]) => void;

export interface LinkMessage {
  readonly kind: Kind;
  readonly numbers: readonly number[];
  readonly bytes: Buffer;
}

export function sendLinkMessage(
  send: SendMessage,
  kind: Kind,
  numbers: readonly number[],
  bytes: readonly Buffer[] = [],
): void {
  const head = Buffer.allocUnsafe(8 * numbers.length);
  for (const [at, number] of numbers.entries()) head.writeBigUInt64BE(BigInt(number), 8 * at);
  send(linkMessages[kind].type, [head, ...bytes]);
}

/** Returns null for an unknown type or a malformed body. */
export function readLinkMessage(type: number, body: Buffer): LinkMessage | null {
  const kind = kinds.find((name) => linkMessages[name].type === type);
  if (kind === undefined) return null;
  const length = linkMessages[kind].numberCount;
  if (kind === "data" ? body.length <= 8 * length : body.length !== 8 * length) return null;
  const numbers = Array.from({ length }, (_, at) => Number(body.readBigUInt64BE(8 * at)));
  if (!numbers.every(Number.isSafeInteger)) return null;
  return { kind, numbers, bytes: body.subarray(8 * length) };
}
