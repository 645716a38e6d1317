import { assert } from "../assert.ts";
import { crc32 } from "../crc32.ts";
import { lend, lentBytesMin } from "../memory/lent-memory.ts";
import { totalBytes } from "../memory/parts.ts";
import type { Message } from "../platform/platform.ts";
import { KiB, MiB } from "../sizes.ts";

/**
 * After the handshake two bricks exchange frames, back to back.
 *
 * Frame, version 1, big-endian: a header of 48 bytes, then the body.
 *
 *     offset  bytes  field
 *          0      4  magic "ENDf"
 *          4      1  version, as agreed in the handshake
 *          5      1  flags: bit 0 = reply; the others zero
 *          6      2  type of message; 0 = keepalive, without a body
 *          8      4  request number; 0 when neither request nor reply
 *         12      2  number of the sending brick
 *         14      2  zero
 *         16      8  boot number of the sender, below 2^53
 *         24      4  body length, at most frameBodyBytesMax
 *         28      4  CRC-32 of the sealed bytes
 *         32      4  sealed bytes, counted from the beginning of the body
 *         36      8  zero
 *         44      4  CRC-32 of the bytes 0 to 43
 *
 * Only chunks are outside the sealed bytes: the receiver checks each of them by its key.
 */
export const frameHeaderBytes = 48;
/** The largest message body: 1 MiB of data plus its metadata. */
export const messageBodyBytesMax = 1 * MiB + 64 * KiB;
/** The header that a relayed message adds (relay-messages.ts). */
export const relayHeaderBytes = 24;
export const frameBodyBytesMax = messageBodyBytesMax + relayHeaderBytes;
export const keepaliveType = 0;
export const messageTypeMax = 0xffff;

const frameMagic = 0x454e4466;
const replyFlag = 1;

/** The peer does not speak our protocol; close the connection. */
export type FrameFault =
  | { code: "frame_magic" }
  | { code: "frame_version"; version: number }
  | { code: "frame_header_checksum" }
  | { code: "frame_reserve" }
  | { code: "frame_boot" }
  | { code: "frame_too_long"; lengthBytes: number }
  | { code: "frame_sealed"; sealedBytes: number }
  | { code: "frame_body_checksum" };

export interface FrameHeader {
  type: number;
  request: number;
  reply: boolean;
  from: number;
  boot: number;
  bodyBytes: number;
  sealedBytes: number;
  /** The CRC-32 of the body up to its chunks. Chunks are verified by their keys instead. */
  sealedCrc: number;
}

export function messageBodyBytes(message: Message): number {
  return totalBytes(message.body);
}

/** Writes the header of a message from brick `from` at `at` in `out`. */
export function encodeFrameHeader(
  message: Message,
  { from, version }: { from: number; version: number },
  out: Buffer,
  at: number,
): void {
  const { body, sealedParts } = message;
  const bodyBytes = messageBodyBytes(message);
  const sealed = sealedParts === undefined ? body : body.slice(0, sealedParts);
  let sealedBytes = 0;
  let sealedCrc = 0;
  for (const part of sealed) {
    sealedBytes += part.length;
    sealedCrc = crc32(part, sealedCrc);
  }
  assert(bodyBytes <= frameBodyBytesMax, "the message is too long");
  out.writeUInt32BE(frameMagic, at);
  out[at + 4] = version;
  out[at + 5] = message.reply ? replyFlag : 0;
  out.writeUInt16BE(message.type, at + 6);
  out.writeUInt32BE(message.request, at + 8);
  out.writeUInt16BE(from, at + 12);
  out.writeUInt16BE(0, at + 14);
  out.writeUInt32BE(Math.floor(message.boot / 2 ** 32), at + 16);
  out.writeUInt32BE(message.boot >>> 0, at + 20);
  out.writeUInt32BE(bodyBytes, at + 24);
  out.writeUInt32BE(sealedCrc, at + 28);
  out.writeUInt32BE(sealedBytes, at + 32);
  out.fill(0, at + 36, at + 44);
  out.writeUInt32BE(crc32(out.subarray(at, at + 44)), at + 44);
}

/** Reads a header at `at`; the caller has checked that 48 bytes are there. */
export function decodeFrameHeader(
  bytes: Buffer,
  at: number,
  version: number,
): FrameHeader | FrameFault {
  if (bytes.readUInt32BE(at) !== frameMagic) return { code: "frame_magic" };
  if (bytes[at + 4] !== version) return { code: "frame_version", version: bytes[at + 4]! };
  if (crc32(bytes.subarray(at, at + 44)) !== bytes.readUInt32BE(at + 44)) {
    return { code: "frame_header_checksum" };
  }
  const flags = bytes[at + 5]!;
  const zeros =
    bytes.readUInt16BE(at + 14) | bytes.readUInt32BE(at + 36) | bytes.readUInt32BE(at + 40);
  if ((flags & ~replyFlag) !== 0 || zeros !== 0) return { code: "frame_reserve" };
  const bootHigh = bytes.readUInt32BE(at + 16);
  if (bootHigh >= 2 ** 21) return { code: "frame_boot" };
  const bodyBytes = bytes.readUInt32BE(at + 24);
  if (bodyBytes > frameBodyBytesMax) return { code: "frame_too_long", lengthBytes: bodyBytes };
  const sealedBytes = bytes.readUInt32BE(at + 32);
  if (sealedBytes > bodyBytes) return { code: "frame_sealed", sealedBytes };
  return {
    type: bytes.readUInt16BE(at + 6),
    request: bytes.readUInt32BE(at + 8),
    reply: (flags & replyFlag) !== 0,
    from: bytes.readUInt16BE(at + 12),
    boot: bootHigh * 2 ** 32 + bytes.readUInt32BE(at + 20),
    bodyBytes,
    sealedBytes,
    sealedCrc: bytes.readUInt32BE(at + 28),
  };
}

/** Size of the receive buffers. Bodies are slices of them and may be kept. */
export const receiveSlabBytes = 512 * KiB;
/** With less space than this left in a receive buffer, a new one is used, to avoid tiny reads. */
const receiveBytesMin = 16 * KiB;
/** How much is read after a long body: enough for the next header. */
const peekBytes = 4 * KiB;

export interface Frame {
  header: FrameHeader;
  body: Buffer;
  /** True if the body has its own buffer, which the receiver may return to the pool. */
  lent: boolean;
}

/**
 * Cuts a stream of bytes into frames without copying bodies. Bytes are received into slabs. No part
 * of a slab is written twice, so a receiver may keep a body; that keeps the whole slab alive, so
 * small things that live long should be copied. Only a frame that crosses into the next slab has
 * its beginning copied.
 *
 *     slab: | frames taken | #parsedAt: part of a frame | #filledAt: free |
 *
 * A long body gets its own memory, which can be given back: its first bytes are copied there, and
 * the rest is received there. Long bodies often come in a row, so little is read after one.
 */
export class FrameReader {
  /** Frame version, as agreed in the handshake. */
  version = 1;
  /** The first slab is small, because anybody can open a connection. */
  #slab: Buffer = Buffer.allocUnsafeSlow(2 * receiveBytesMin);
  #parsedAt = 0;
  #filledAt = 0;
  /** The header at #parsedAt, while its body is incomplete. */
  #header: FrameHeader | null = null;
  /** Memory of a long body, and how many of its bytes have arrived. */
  #long: Buffer | null = null;
  #longBytes = 0;
  #peeks = false;

  /** True if no partial frame or handshake record is buffered. */
  get isEmpty(): boolean {
    return this.#long === null && this.#parsedAt === this.#filledAt;
  }

  /** Where to put the next bytes from the socket. Never empty. */
  nextBuffer(): Buffer {
    if (this.#long !== null) return this.#long.subarray(this.#longBytes);
    const frameBytes = frameHeaderBytes + (this.#header?.bodyBytes ?? 0);
    const leftBytes = this.#slab.length - this.#filledAt;
    if (leftBytes < receiveBytesMin || this.#parsedAt + frameBytes > this.#slab.length) {
      const fresh = Buffer.allocUnsafeSlow(
        Math.max(receiveSlabBytes, frameBytes + receiveBytesMin),
      );
      this.#filledAt = this.#slab.copy(fresh, 0, this.#parsedAt, this.#filledAt);
      this.#parsedAt = 0;
      this.#slab = fresh;
    }
    const end = this.#peeks ? this.#filledAt + peekBytes : this.#slab.length;
    this.#peeks = false;
    return this.#slab.subarray(this.#filledAt, end);
  }

  /** Call when `count` bytes have arrived in the last buffer from `nextBuffer`. */
  noteReceived(count: number): void {
    if (this.#long !== null) {
      this.#longBytes += count;
      return;
    }
    this.#filledAt += count;
    assert(this.#filledAt <= this.#slab.length);
  }

  /** Takes `count` bytes outside any frame, for the handshake; null until all have arrived. */
  takeBytes(count: number): Buffer | null {
    assert(this.#header === null);
    if (this.#filledAt - this.#parsedAt < count) return null;
    const bytes = this.#slab.subarray(this.#parsedAt, this.#parsedAt + count);
    this.#parsedAt += count;
    return bytes;
  }

  /** The next whole frame; null if more bytes are needed. */
  nextFrame(): Frame | FrameFault | null {
    if (this.#header === null) {
      if (this.#filledAt - this.#parsedAt < frameHeaderBytes) return null;
      const header = decodeFrameHeader(this.#slab, this.#parsedAt, this.version);
      if ("code" in header) return header;
      this.#header = header;
      if (header.bodyBytes >= lentBytesMin) this.#beginLong(header);
    }
    const header = this.#header;
    const body = this.#body(header);
    if (body === null) return null;
    const { sealedBytes, sealedCrc } = header;
    const sealed = sealedBytes === body.length ? body : body.subarray(0, sealedBytes);
    if (crc32(sealed) !== sealedCrc) return { code: "frame_body_checksum" };
    this.#header = null;
    const lent = this.#long !== null;
    this.#long = null;
    return { header, body, lent };
  }

  /** Gives a long body its own buffer, and copies the bytes received so far into it. */
  #beginLong({ bodyBytes }: FrameHeader): void {
    const from = this.#parsedAt + frameHeaderBytes;
    this.#long = lend(bodyBytes);
    this.#longBytes = this.#slab.copy(
      this.#long,
      0,
      from,
      Math.min(from + bodyBytes, this.#filledAt),
    );
    this.#parsedAt = from + this.#longBytes;
    this.#peeks = true;
  }

  #body({ bodyBytes }: FrameHeader): Buffer | null {
    if (this.#long !== null) return this.#longBytes < bodyBytes ? null : this.#long;
    const from = this.#parsedAt + frameHeaderBytes;
    if (this.#filledAt - from < bodyBytes) return null;
    this.#parsedAt = from + bodyBytes;
    return this.#slab.subarray(from, from + bodyBytes);
  }
}
