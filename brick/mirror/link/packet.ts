import { createCipheriv, createDecipheriv, createSecretKey, type KeyObject } from "node:crypto";
import { CipherContext, hasOpenSsl } from "../../crypt/openssl.ts";

/**
 * The UDP packets of a mirror's stream. Anybody can send to the port, so each packet is encrypted
 * and authenticated alone, with AES-256-GCM: a forged one never reaches its FEC block.
 *
 *     tag[8] offset[4] dataCount[1] padding[1] index[1] payload[1 to 1,424] mac[12]
 *
 * `tag` names the session, and `offset` is the block's in the stream. `padding` counts the zeros
 * after the block's last byte. The repair packets have the indexes from `dataCount` on.
 *
 * The header is short because (8, 3) leaves only 3.7 % for all headers if 70 % of the line is to
 * carry data. As in QUIC, a packet has the low bits of its offset, and the nonce has all of them.
 */

/** What both ends of a session agree on, over TLS. */
export interface Fec {
  /** 32 bytes, new for each session: nonces repeat between sessions. */
  readonly key: Buffer;
  /** 8 bytes that name the session in its packets. */
  readonly tag: Buffer;
  /** Every `dataPackets` (1 to 48) get `repairPackets` (0 to 48). */
  readonly dataPackets: number;
  readonly repairPackets: number;
}

export interface PacketHeader {
  /** Where the packet's FEC block begins in the stream. */
  readonly offsetBytes: number;
  /** The block's length, without padding. */
  readonly lengthBytes: number;
  /** The block's data packets come first, then its repair packets. */
  readonly index: number;
}

const version = 1;
const cipherName = "aes-256-gcm";
const tagBytes = 8;
const headerBytes = 15;
const macBytes = 12;
const cipherOptions = { authTagLength: macBytes };

/** With the headers of IPv6 and UDP, a packet has at most 1,499 bytes. */
export const payloadBytesMax = 1424;
/** What the headers of IPv4 and UDP add to a packet on the line. */
export const udpHeaderBytes = 28;
/** The index has one byte. */
export const blockPacketsMax = 256;

/** A block is cut into as few data packets as possible, all of one size. */
export function shapeOf(lengthBytes: number): { dataCount: number; payloadBytes: number } {
  const dataCount = Math.ceil(lengthBytes / payloadBytesMax);
  return { dataCount, payloadBytes: Math.ceil(lengthBytes / dataCount) };
}

/** The session that a packet claims to belong to, in hex. Null if it is no packet of ours. */
export function tagOfPacket(packet: Buffer): string | null {
  return hasPacketSize(packet) ? packet.toString("hex", 0, tagBytes) : null;
}

function hasPacketSize({ length }: Buffer): boolean {
  return length > headerBytes + macBytes && length <= headerBytes + payloadBytesMax + macBytes;
}

export class PacketCipher {
  readonly #key: KeyObject;
  readonly #sealer: CipherContext | null;
  readonly #tag: Buffer;
  readonly #nonce = Buffer.alloc(12, version);

  constructor({ key, tag }: Fec, usesOpenSsl = hasOpenSsl) {
    this.#sealer = usesOpenSsl ? new CipherContext(cipherName, key, "encrypt") : null;
    this.#key = createSecretKey(key);
    this.#tag = tag;
  }

  /** The caller must never seal two different payloads under one header. */
  seal(header: PacketHeader, payload: Buffer): Buffer {
    const { dataCount } = shapeOf(header.lengthBytes);
    const packet = Buffer.allocUnsafe(headerBytes + payload.length + macBytes);
    packet.set(this.#tag);
    let at = packet.writeUInt32BE(header.offsetBytes % 2 ** 32, tagBytes);
    at = packet.writeUInt8(dataCount, at);
    at = packet.writeUInt8(dataCount * payload.length - header.lengthBytes, at);
    at = packet.writeUInt8(header.index, at);
    if (this.#sealer !== null) {
      this.#sealer.apply(this.#nonceOf(header), payload, packet.subarray(at, -macBytes));
      this.#sealer.writeMac(packet.subarray(-macBytes));
      return packet;
    }
    const cipher = createCipheriv(cipherName, this.#key, this.#nonceOf(header), cipherOptions);
    packet.set(cipher.update(payload), at);
    cipher.final();
    packet.set(cipher.getAuthTag(), at + payload.length);
    return packet;
  }

  /**
   * What a packet of this session claims, not yet authenticated. Of the offsets with the packet's
   * low bits, it takes the closest to `nearBytes`.
   */
  readHeader(packet: Buffer, nearBytes: number): PacketHeader | null {
    if (!hasPacketSize(packet) || this.#tag.compare(packet, 0, tagBytes) !== 0) return null;
    const offsetBytes = nearBytes + ((packet.readUInt32BE(tagBytes) - nearBytes) | 0);
    const dataCount = packet.readUInt8(tagBytes + 4);
    const payloadBytes = packet.length - headerBytes - macBytes;
    const lengthBytes = dataCount * payloadBytes - packet.readUInt8(tagBytes + 5);
    if (offsetBytes < 0 || lengthBytes <= 0) return null;
    const shape = shapeOf(lengthBytes);
    if (shape.dataCount !== dataCount || shape.payloadBytes !== payloadBytes) return null;
    return { offsetBytes, lengthBytes, index: packet.readUInt8(tagBytes + 6) };
  }

  /** Returns the payload, or null if the packet or its header is not the sender's. */
  open(header: PacketHeader, packet: Buffer): Buffer | null {
    const cipher = createDecipheriv(cipherName, this.#key, this.#nonceOf(header), cipherOptions);
    cipher.setAuthTag(packet.subarray(-macBytes));
    const payload = cipher.update(packet.subarray(headerBytes, -macBytes));
    try {
      cipher.final();
    } catch {
      return null;
    }
    return payload;
  }

  /** version[1] offset[7] length[3] index[1]. So the MAC covers the whole header. */
  #nonceOf({ offsetBytes, lengthBytes, index }: PacketHeader): Buffer {
    let at = this.#nonce.writeUIntBE(Math.floor(offsetBytes / 2 ** 32), 1, 3);
    at = this.#nonce.writeUInt32BE(offsetBytes % 2 ** 32, at);
    at = this.#nonce.writeUIntBE(lengthBytes, at, 3);
    this.#nonce.writeUInt8(index, at);
    return this.#nonce;
  }
}
