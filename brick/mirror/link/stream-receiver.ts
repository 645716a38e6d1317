import type { Clock } from "../../platform/platform.ts";
import { BlockAssembly, BlockCode } from "./fec-block.ts";
import { readLinkMessage, type SendMessage, sendLinkMessage } from "./link-messages.ts";
import { Alarm, type LinkCounts, LinkMeter } from "./link-meter.ts";
import { blockPacketsMax, type Fec, PacketCipher, shapeOf } from "./packet.ts";
import type { SharedBuffer } from "./shared-buffer.ts";

/**
 * The receiving end of a mirror's stream. It delivers blocks in order, from packets or from TCP.
 * It asks once for each range that stays missing, and in order, so TCP never leaves a gap.
 */

export interface StreamReceiverDeps {
  readonly clock: Clock;
  readonly send: SendMessage;
  readonly counts: LinkCounts;
  readonly fec: Fec | null;
  /** The sender may be this far ahead of the acknowledged prefix. At most 1 GiB. */
  readonly windowBytes: number;
  /** The memory for packets that wait behind a gap, if other receivers need it too. */
  readonly shared?: SharedBuffer;
  /** The stream, in order and once. The bytes may be kept. */
  received(bytes: Buffer): void;
  /** The sender broke the protocol. The receiver is closed. */
  failed(why: string): void;
}

/** How long a range may be missing after a later one is known, since packets are reordered. */
const reorderMs = 20;
/** How long after its heartbeat a packet counts as lost. */
const lateMs = 100;
/** Estimates of the memory for bookkeeping, which is what tiny blocks cost. */
const blockCostBytes = 1024;
const packetCostBytes = 256;

export class StreamReceiver {
  readonly #deps: StreamReceiverDeps;
  readonly #udp: { code: BlockCode; cipher: PacketCipher } | null;
  readonly #meter: LinkMeter;
  readonly #requestAlarm: Alarm;
  readonly #lossAlarm: Alarm;
  /** By offset: the blocks that are not delivered, and those whose packets are not counted. */
  readonly #undelivered = new Map<number, BlockAssembly>();
  readonly #uncounted = new Map<number, BlockAssembly>();
  #undeliveredCostBytes = 0;
  /** Prefixes of the stream. The packets of the known prefix have all left the sender. */
  #acknowledgedBytes = 0;
  #deliveredBytes = 0;
  #requestedBytes = 0;
  #knownBytes = 0;
  /** The last heartbeat, and the last one that a loss report has answered. */
  #announced = { bytes: 0, packets: 0 };
  #counted = this.#announced;
  /** How many packets were accepted, and the highest offset among them. */
  #packetCount = 0;
  #newestPacketBytes = 0;
  #isAcknowledgementDue = false;
  #isClosed = false;

  constructor(deps: StreamReceiverDeps) {
    const { clock, counts, fec } = deps;
    this.#deps = deps;
    this.#udp = fec && { code: new BlockCode(fec), cipher: new PacketCipher(fec) };
    this.#meter = new LinkMeter(clock, counts);
    this.#requestAlarm = new Alarm(clock);
    this.#lossAlarm = new Alarm(clock);
    if (fec === null) counts.lossShare = 0;
    else deps.shared?.users.add(this);
  }

  get queuedBytes(): number {
    return this.#undeliveredCostBytes + this.#uncounted.size * blockCostBytes;
  }

  /** Tells the sender the length of the durable prefix, once in each turn. */
  acknowledge(lengthBytes: number): void {
    if (this.#isClosed || lengthBytes <= this.#acknowledgedBytes) return;
    this.#meter.addBytes(lengthBytes - this.#acknowledgedBytes);
    this.#acknowledgedBytes = lengthBytes;
    if (this.#isAcknowledgementDue) return;
    this.#isAcknowledgementDue = true;
    this.#deps.clock.soon(() => this.#sendAcknowledgement());
  }

  takeMessage(type: number, body: Buffer): void {
    if (this.#isClosed) return;
    const message = readLinkMessage(type, body);
    const [offsetBytes = 0, packets = 0] = message?.numbers ?? [];
    if (message?.kind === "data") this.#takeData(offsetBytes, message.bytes);
    else if (message?.kind === "heartbeat") this.#takeHeartbeat(offsetBytes, packets);
    else this.#fail(`sent a message of type ${type} and ${body.length} bytes, which no sender has`);
  }

  /** Anybody may have sent the packet. Nothing changes unless it is authentic and new. */
  takePacket(packet: Buffer): void {
    if (this.#isClosed || this.#udp === null) return;
    const { code, cipher } = this.#udp;
    const header = cipher.readHeader(packet, this.#deliveredBytes);
    if (header === null) return;
    const { offsetBytes, lengthBytes, index } = header;
    if (offsetBytes < this.#counted.bytes || offsetBytes + lengthBytes > this.#windowEnd()) return;
    const known = this.#uncounted.get(offsetBytes);
    if (known === undefined && (lengthBytes > code.blockBytesMax || this.#isFull())) return;
    if (known !== undefined && (known.lengthBytes !== lengthBytes || !known.lacks(index))) return;
    const payload = cipher.open(header, packet);
    if (payload === null) return;
    const block = known ?? this.#addBlock(offsetBytes, new BlockAssembly(code, lengthBytes));
    if (block.lacks(index)) block.add(index, payload);
    this.#packetCount += 1;
    this.#newestPacketBytes = Math.max(this.#newestPacketBytes, offsetBytes);
    this.#deliverBlocks();
    this.#learnOf(offsetBytes);
  }

  /** An acknowledgement that is due still goes out. */
  close(): void {
    this.#sendAcknowledgement();
    this.#isClosed = true;
    this.#requestAlarm.cancel();
    this.#lossAlarm.cancel();
    this.#meter.close();
    this.#undelivered.clear();
    this.#uncounted.clear();
    this.#deps.shared?.users.delete(this);
  }

  #fail(what: string): void {
    this.close();
    this.#deps.failed(`the other site ${what}`);
  }

  #sendAcknowledgement(): void {
    if (!this.#isAcknowledgementDue) return;
    this.#isAcknowledgementDue = false;
    sendLinkMessage(this.#deps.send, "acknowledge", [this.#acknowledgedBytes]);
  }

  #windowEnd(): number {
    return this.#acknowledgedBytes + this.#deps.windowBytes;
  }

  /** A packet that does not fit is dropped, and TCP brings its block. */
  #isFull(): boolean {
    const { shared, windowBytes } = this.#deps;
    return this.queuedBytes > (shared?.limitFor(this) ?? 2 * windowBytes);
  }

  #addBlock(offsetBytes: number, block: BlockAssembly): BlockAssembly {
    this.#uncounted.set(offsetBytes, block);
    if (offsetBytes < this.#deliveredBytes) block.discard();
    else {
      this.#undelivered.set(offsetBytes, block);
      this.#undeliveredCostBytes += costOf(block);
    }
    return block;
  }

  #takeData(offsetBytes: number, bytes: Buffer): void {
    const endBytes = offsetBytes + bytes.length;
    if (this.#udp !== null) this.#deps.counts.blocksUnrepaired += 1;
    // Late packets may have completed the block meanwhile.
    if (endBytes <= this.#deliveredBytes) return;
    if (offsetBytes !== this.#deliveredBytes || endBytes > this.#windowEnd()) {
      const range = `${this.#deliveredBytes} to at most ${this.#windowEnd()}`;
      this.#fail(`sent bytes ${offsetBytes} to ${endBytes} of the stream, not ${range}`);
      return;
    }
    this.#deliver(bytes);
    this.#deliverBlocks();
  }

  #deliverBlocks(): void {
    for (;;) {
      const block = this.#undelivered.get(this.#deliveredBytes);
      if (this.#isClosed || block === undefined || !block.isComplete) return;
      this.#deliver(block.restore());
    }
  }

  #deliver(bytes: Buffer): void {
    const block = this.#undelivered.get(this.#deliveredBytes);
    if (block !== undefined) {
      this.#undelivered.delete(this.#deliveredBytes);
      this.#undeliveredCostBytes -= costOf(block);
      block.discard();
    }
    this.#deliveredBytes += bytes.length;
    this.#deps.received(bytes);
  }

  #takeHeartbeat(bytes: number, packets: number): void {
    const newPackets = packets - this.#announced.packets;
    const newPacketsMax = (bytes - this.#announced.bytes) * blockPacketsMax;
    if (newPackets < 0 || newPackets > newPacketsMax || bytes > this.#windowEnd()) {
      const range = `${this.#announced.bytes} to ${this.#windowEnd()} bytes`;
      this.#fail(`announced ${bytes} bytes in ${packets} packets, but the window is ${range}`);
      return;
    }
    this.#announced = { bytes, packets };
    this.#learnOf(bytes);
    this.#reportLossLater();
  }

  #learnOf(knownBytes: number): void {
    this.#knownBytes = Math.max(this.#knownBytes, knownBytes);
    const toBytes = this.#knownBytes;
    if (this.#isClosed || toBytes <= Math.max(this.#deliveredBytes, this.#requestedBytes)) return;
    this.#waitForPackets(this.#requestAlarm, reorderMs, (readBytes) => {
      this.#requestMissing(Math.min(toBytes, readBytes));
      this.#learnOf(toBytes);
    });
  }

  /**
   * Node reads only 32 packets in a turn, so at a busy brick heartbeats overtake the packets in the
   * socket. While packets keep coming, `action` is told how far they have got.
   */
  #waitForPackets(alarm: Alarm, delayMs: number, action: (readBytes: number) => void): void {
    const countBefore = this.#packetCount;
    const act = () => {
      if (this.#isClosed) return;
      action(this.#packetCount > countBefore ? this.#newestPacketBytes : Infinity);
    };
    // Timers run before sockets are read, and `soon` runs after.
    alarm.set(delayMs, () => this.#deps.clock.soon(act));
  }

  #requestMissing(toBytes: number): void {
    let fromBytes = Math.max(this.#deliveredBytes, this.#requestedBytes);
    this.#requestedBytes = Math.max(this.#requestedBytes, toBytes);
    const present = [...this.#undelivered]
      .filter(([offset, block]) => offset >= fromBytes && offset < toBytes && block.isComplete)
      .map(([offset, block]) => [offset, offset + block.lengthBytes] as const)
      .sort(([a], [b]) => a - b);
    for (const [start, end] of [...present, [toBytes, toBytes] as const]) {
      if (fromBytes < start) sendLinkMessage(this.#deps.send, "resend", [fromBytes, start]);
      fromBytes = end;
    }
  }

  #reportLossLater(): void {
    const announced = this.#announced;
    if (this.#isClosed || announced.packets === this.#counted.packets) return;
    this.#waitForPackets(this.#lossAlarm, lateMs, (readBytes) => {
      if (readBytes >= announced.bytes) this.#reportLoss(announced);
      this.#reportLossLater();
    });
  }

  #reportLoss(announced: { bytes: number; packets: number }): void {
    const packets = announced.packets - this.#counted.packets;
    this.#counted = announced;
    let lost = packets;
    for (const [offsetBytes, block] of this.#uncounted) {
      if (offsetBytes >= announced.bytes) continue;
      lost = Math.max(0, lost - block.arrivedCount);
      this.#uncounted.delete(offsetBytes);
    }
    this.#meter.addPackets(packets, lost);
    sendLinkMessage(this.#deps.send, "loss", [packets, lost]);
  }
}

function costOf({ lengthBytes }: BlockAssembly): number {
  return lengthBytes + blockCostBytes + shapeOf(lengthBytes).dataCount * packetCostBytes;
}
