import { assert } from "../../brick/assert.ts";
import { lend, lentBytesMin } from "../../brick/memory/lent-memory.ts";
import { crc32c, readDigest } from "./crc32c.ts";
import {
  ahsBytesMax,
  loginDataBytesMax,
  peekBytes,
  quietSlabBytes,
  receiveSlabBytes,
} from "./limits.ts";
import { bhsBytes, common } from "./pdu.ts";

/** A received PDU. Its buffers are slices of the socket's receive buffers wherever possible. */
export interface Pdu {
  bhs: Buffer;
  ahs: Buffer | null;
  /** The data segment in order, without padding. */
  data: Buffer[];
  dataLength: number;
  /** True if the data are in one pooled buffer, which must be returned (lent-memory.ts). */
  lent: boolean;
}

export type PduFault =
  /** The header is corrupt, so the next PDU cannot be found: close the connection. */
  | { code: "header_digest" }
  /** Only the data are damaged: reject the PDU and read on. */
  | { code: "data_digest"; pdu: Pdu }
  /** The data exceed our declared limit: close the connection. */
  | { code: "data_too_long"; bhs: Buffer; lengthBytes: number; limitBytes: number }
  | { code: "ahs_too_long"; bhs: Buffer; lengthBytes: number };

export type PduEvent = { ok: true; pdu: Pdu } | { ok: false; fault: PduFault };

const digestBytes = 4;

/**
 * Cuts a byte stream into PDUs without copying: a PDU's data are slices of the chunks that they
 * came in. Only a header that straddles two chunks is copied. Large data get memory of their own:
 * the part that came with the header is copied there, the rest is received there.
 *
 *     header ──▶ data ──▶ trailer (padding, data digest) ──▶ header
 */
export class PduStream {
  headerDigest = false;
  dataDigest = false;
  /** Our MaxRecvDataSegmentLength, once declared. */
  dataBytesMax = loginDataBytesMax;

  #chunk: Buffer = Buffer.alloc(0);
  #at = 0;
  #phase: "header" | "data" | "trailer" = "header";
  /** The part of a header or trailer received so far. */
  readonly #partial = Buffer.alloc(bhsBytes + ahsBytesMax + digestBytes);
  #partialBytes = 0;
  #pdu: Pdu = { bhs: this.#partial, ahs: null, data: [], dataLength: 0, lent: false };
  #dataMissing = 0;
  /** The dedicated buffer into which a large data segment is being received. */
  #largeData: Buffer | null = null;
  #slab: Buffer = Buffer.alloc(0);
  #slabAt = 0;
  #readsLittle = false;
  /** Idle connections get a smaller receive buffer, because there can be many of them. */
  #isIdle = true;
  #receivedBytes = 0;

  /** The buffer for the next socket read, never empty. Call `received` after the read. */
  receiveBuffer(): Buffer {
    if (this.#largeData !== null)
      return this.#largeData.subarray(this.#largeData.length - this.#dataMissing);
    const slabBytes = this.#isIdle ? quietSlabBytes : receiveSlabBytes;
    if (this.#slab.length - this.#slabAt < peekBytes || this.#slab.length > slabBytes) {
      this.#slab = Buffer.allocUnsafeSlow(slabBytes);
      this.#slabAt = 0;
    }
    const end = this.#readsLittle ? this.#slabAt + peekBytes : this.#slab.length;
    this.#readsLittle = false;
    return this.#slab.subarray(this.#slabAt, end);
  }

  /** Called once a second. Chooses the receive buffer size from the last second's traffic. */
  adaptBufferSize(): void {
    this.#isIdle = this.#receivedBytes < quietSlabBytes;
    this.#receivedBytes = 0;
  }

  /** `count` bytes have been put into the last `receiveBuffer`. */
  received(count: number): void {
    this.#receivedBytes += count;
    if (this.#largeData !== null) {
      assert(count <= this.#dataMissing, "more came than there was space for");
      this.#dataMissing -= count;
      return;
    }
    this.#slabAt += count;
    this.push(this.#slab.subarray(this.#slabAt - count, this.#slabAt));
  }

  /** Adds received bytes. `next` must already have returned every PDU of the previous buffer. */
  push(chunk: Buffer): void {
    this.#chunk = chunk;
    this.#at = 0;
  }

  /**
   * The next complete PDU, or null if more bytes are needed. Only data digest faults are
   * recoverable.
   */
  next(): PduEvent | null {
    for (;;) {
      if (this.#phase === "header") {
        const fault = this.#readHeader();
        if (fault === null) return null;
        if (fault !== undefined) return { ok: false, fault };
      }
      if (this.#phase === "data" && !this.#readData()) return null;
      if (this.#phase === "trailer") {
        const event = this.#readTrailer();
        if (event === null) return null;
        return event;
      }
    }
  }

  /** Returns undefined if the header is complete, and null if more bytes are needed. */
  #readHeader(): PduFault | null | undefined {
    const bhs = this.#gather(bhsBytes);
    if (bhs === null) return null;
    const ahsLength = common.ahsWords.get(bhs) * 4;
    if (ahsLength > ahsBytesMax) return { code: "ahs_too_long", bhs, lengthBytes: ahsLength };
    const dataLength = common.dataLength.get(bhs);
    if (dataLength > this.dataBytesMax) {
      const limitBytes = this.dataBytesMax;
      return { code: "data_too_long", bhs, lengthBytes: dataLength, limitBytes };
    }
    const headerLength = bhsBytes + ahsLength;
    const wholeLength = headerLength + (this.headerDigest ? digestBytes : 0);
    const whole = wholeLength === bhsBytes ? bhs : this.#gather(wholeLength);
    if (whole === null) return null;
    if (this.headerDigest) {
      const sum = crc32c(whole.subarray(0, headerLength));
      if (sum !== readDigest(whole, headerLength)) return { code: "header_digest" };
    }
    // Copy a header that was assembled in #partial, because the next header overwrites it.
    const kept = this.#partialBytes > 0 ? Buffer.from(whole) : whole;
    this.#consume(whole.length);
    this.#pdu = {
      bhs: wholeLength === bhsBytes ? kept : kept.subarray(0, bhsBytes),
      ahs: ahsLength > 0 ? kept.subarray(bhsBytes, headerLength) : null,
      data: [],
      dataLength,
      lent: dataLength >= lentBytesMin,
    };
    this.#dataMissing = dataLength;
    if (this.#pdu.lent) {
      this.#largeData = lend(dataLength);
      this.#pdu.data.push(this.#largeData);
    }
    this.#phase = "data";
    return undefined;
  }

  #readData(): boolean {
    if (this.#dataMissing > 0) {
      const end = Math.min(this.#at + this.#dataMissing, this.#chunk.length);
      if (this.#largeData !== null) {
        this.#chunk.copy(
          this.#largeData,
          this.#largeData.length - this.#dataMissing,
          this.#at,
          end,
        );
      } else if (end > this.#at) {
        const slice = this.#chunk.subarray(this.#at, end);
        // There is usually one slice, and `push` on an empty array allocates 17 elements.
        if (this.#pdu.data.length === 0) this.#pdu.data = [slice];
        else this.#pdu.data.push(slice);
      }
      this.#dataMissing -= end - this.#at;
      this.#at = end;
    }
    if (this.#dataMissing > 0) return false;
    // Another large segment often follows. Keep the next read short, to copy little of it.
    this.#readsLittle = this.#largeData !== null;
    this.#largeData = null;
    this.#phase = "trailer";
    return true;
  }

  #readTrailer(): PduEvent | null {
    const { dataLength, data } = this.#pdu;
    const padding = -dataLength & 3;
    const length = padding + (this.dataDigest && dataLength > 0 ? digestBytes : 0);
    if (length > 0) {
      const trailer = this.#gather(length);
      if (trailer === null) return null;
      this.#consume(length);
      if (length > padding) {
        let sum = 0;
        for (const slice of data) sum = crc32c(slice, sum);
        sum = crc32c(trailer.subarray(0, padding), sum);
        if (sum !== readDigest(trailer, padding)) {
          this.#phase = "header";
          return { ok: false, fault: { code: "data_digest", pdu: this.#pdu } };
        }
      }
    }
    this.#phase = "header";
    return { ok: true, pdu: this.#pdu };
  }

  /** Peeks at the next `length` bytes as one buffer. Null if they have not all arrived. */
  #gather(length: number): Buffer | null {
    const here = this.#chunk.length - this.#at;
    if (this.#partialBytes === 0 && here >= length) {
      return this.#chunk.subarray(this.#at, this.#at + length);
    }
    if (this.#partialBytes < length) {
      const end = Math.min(this.#at + length - this.#partialBytes, this.#chunk.length);
      this.#partialBytes += this.#chunk.copy(this.#partial, this.#partialBytes, this.#at, end);
      this.#at = end;
    }
    return this.#partialBytes >= length ? this.#partial.subarray(0, length) : null;
  }

  #consume(length: number): void {
    if (this.#partialBytes > 0) this.#partialBytes = 0;
    else this.#at += length;
  }
}
