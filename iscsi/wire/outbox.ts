import { crc32c, writeDigest } from "./crc32c.ts";
import { bhsBytes, common, encode, type Field, type Layout, type Values } from "./pdu.ts";

/** The size of a header buffer (slab): enough for the responses to a full command window. */
const slabBytes = 8 * 1024;
/** The most that a PDU without data needs in the slab: header, padding and two digests. */
const reserveBytes = bhsBytes + 12;
/** Data up to this size are copied after their header, which is cheaper than an extra buffer. */
const copyBytesMax = 256;

/**
 * PDUs that wait to be sent, as buffers for one gathered write. Headers are packed into a slab, so
 * that consecutive responses without data form one buffer. Large data are not copied.
 */
export class Outbox {
  headerDigest = false;
  dataDigest = false;
  queuedBytes = 0;
  #buffers: Buffer[] = [];
  #whenSent: (() => void)[] = [];
  #slab = Buffer.alloc(slabBytes);
  #sliceStart = 0;
  #at = 0;

  /** Queues a PDU; `dataLength` bytes of `data` follow its header. */
  // biome-ignore lint/suspicious/noExplicitAny: a table's fields differ in type
  queuePdu<F extends Record<string, Field<any>>>(
    layout: Layout<F>,
    values: Partial<Values<F>>,
    data: readonly Buffer[] = [],
    dataLength = 0,
  ): void {
    if (this.#at + reserveBytes + copyBytesMax > this.#slab.length) this.#nextSlab();
    const bhs = this.#slab.subarray(this.#at, this.#at + bhsBytes);
    encode(layout, values, bhs);
    common.dataLength.set(bhs, dataLength);
    this.#at += bhsBytes;
    if (this.headerDigest) this.#addDigest(crc32c(bhs));
    if (dataLength > 0) this.#addData(data, dataLength);
    this.queuedBytes += bhsBytes + dataLength;
  }

  /** Calls `action` when everything queued so far has been sent. */
  onSent(action: () => void): void {
    this.#whenSent.push(action);
  }

  takeBuffers(): Buffer[] {
    this.#cutSlice();
    const taken = this.#buffers;
    this.#buffers = [];
    this.queuedBytes = 0;
    return taken;
  }

  /** The callbacks to run once the result of the last `takeBuffers` has been sent. */
  takeSentCallbacks(): (() => void)[] {
    const taken = this.#whenSent;
    this.#whenSent = [];
    return taken;
  }

  #addData(data: readonly Buffer[], dataLength: number): void {
    if (dataLength <= copyBytesMax) {
      for (const slice of data) this.#at += slice.copy(this.#slab, this.#at);
    } else {
      this.#cutSlice();
      for (const slice of data) this.#buffers.push(slice);
    }
    const padding = -dataLength & 3;
    this.#slab.fill(0, this.#at, this.#at + padding);
    this.#at += padding;
    if (!this.dataDigest) return;
    let sum = 0;
    for (const slice of data) sum = crc32c(slice, sum);
    this.#addDigest(crc32c(this.#slab.subarray(this.#at - padding, this.#at), sum));
  }

  #addDigest(crc: number): void {
    writeDigest(this.#slab, this.#at, crc);
    this.#at += 4;
  }

  #cutSlice(): void {
    if (this.#at === this.#sliceStart) return;
    this.#buffers.push(this.#slab.subarray(this.#sliceStart, this.#at));
    this.#sliceStart = this.#at;
  }

  #nextSlab(): void {
    this.#cutSlice();
    this.#slab = Buffer.alloc(slabBytes);
    this.#sliceStart = 0;
    this.#at = 0;
  }
}
