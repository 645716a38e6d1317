import { ReedSolomon } from "../../codes/reed-solomon.ts";
import { blockPacketsMax, type Fec, payloadBytesMax, shapeOf } from "./packet.ts";

/**
 * A lost packet must be restored without its sender, which may be gone. So the stream travels in
 * FEC blocks. A block's data packets form groups of at most r, and each gets c repair packets.
 * Packet i belongs to group i modulo the number of groups, which spreads a burst over all of them.
 */

const dataPacketsMax = 48;

export class BlockCode {
  readonly blockBytesMax: number;
  readonly #fec: Fec;
  /** The codes by their number of data packets, made when first needed. */
  readonly #codes: ReedSolomon[] = [];

  constructor(fec: Fec) {
    const { dataPackets, repairPackets } = fec;
    const groups = Math.min(
      dataPacketsMax / dataPackets,
      blockPacketsMax / (dataPackets + repairPackets),
    );
    this.blockBytesMax = Math.floor(groups) * dataPackets * payloadBytesMax;
    this.#fec = fec;
  }

  layoutOf(lengthBytes: number) {
    const { dataCount, payloadBytes } = shapeOf(lengthBytes);
    const groupCount = Math.ceil(dataCount / this.#fec.dataPackets);
    const packetCount = dataCount + groupCount * this.#fec.repairPackets;
    return { dataCount, payloadBytes, groupCount, packetCount };
  }

  codeOf(dataCount: number): ReedSolomon {
    this.#codes[dataCount] ??= new ReedSolomon(dataCount, this.#fec.repairPackets);
    return this.#codes[dataCount];
  }

  /** The payloads of all packets of a block, by index. */
  encode(block: Buffer): Buffer[] {
    const { dataCount, payloadBytes, groupCount } = this.layoutOf(block.length);
    const payloads = Array.from({ length: dataCount }, (_, index) => {
      const part = block.subarray(index * payloadBytes, (index + 1) * payloadBytes);
      return part.length === payloadBytes ? part : Buffer.concat([part], payloadBytes);
    });
    for (let group = 0; group < groupCount; group += 1) {
      const data = payloads.filter((_, index) => index < dataCount && index % groupCount === group);
      for (const [at, repair] of this.codeOf(data.length).parity(data).entries()) {
        payloads[(data.length + at) * groupCount + group] = repair;
      }
    }
    return payloads;
  }
}

/** Collects the packets of one block, until each group has as many as it has data packets. */
export class BlockAssembly {
  readonly lengthBytes: number;
  readonly #code: BlockCode;
  readonly #layout: ReturnType<BlockCode["layoutOf"]>;
  readonly #hasArrived: boolean[];
  /** For each group, how many more packets it needs. */
  readonly #needed: number[];
  #payloads: Buffer[] = [];

  constructor(code: BlockCode, lengthBytes: number) {
    this.lengthBytes = lengthBytes;
    this.#code = code;
    this.#layout = code.layoutOf(lengthBytes);
    const { groupCount, packetCount } = this.#layout;
    this.#hasArrived = new Array<boolean>(packetCount).fill(false);
    this.#needed = Array.from({ length: groupCount }, (_, group) => this.#dataCountOf(group));
  }

  get isComplete(): boolean {
    return this.#needed.every((count) => count === 0);
  }

  get arrivedCount(): number {
    return this.#hasArrived.filter(Boolean).length;
  }

  /** Whether the block has such a packet, and it has not arrived yet. */
  lacks(index: number): boolean {
    return this.#hasArrived[index] === false;
  }

  add(index: number, payload: Buffer): void {
    this.#hasArrived[index] = true;
    const group = index % this.#layout.groupCount;
    if (this.#needed[group] === 0) return;
    this.#needed[group]! -= 1;
    this.#payloads[index] = payload;
  }

  /** Frees the payloads. From now on the assembly only counts packets. */
  discard(): void {
    this.#needed.fill(0);
    this.#payloads = [];
  }

  /** The bytes of a complete block. */
  restore(): Buffer {
    const { dataCount, groupCount } = this.#layout;
    const payloads = this.#payloads;
    for (let index = 0; index < dataCount; index += 1) {
      if (payloads[index] !== undefined) continue;
      const group = index % groupCount;
      const code = this.#code.codeOf(this.#dataCountOf(group));
      const members = Array.from(
        { length: code.dataCount + code.parityCount },
        (_, at) => payloads[at * groupCount + group] ?? null,
      );
      for (const [at, data] of code.restore(members).entries()) {
        payloads[at * groupCount + group] = data;
      }
    }
    return Buffer.concat(payloads.slice(0, dataCount), this.lengthBytes);
  }

  #dataCountOf(group: number): number {
    return Math.ceil((this.#layout.dataCount - group) / this.#layout.groupCount);
  }
}
