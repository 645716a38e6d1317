import { assert } from "../../../brick/assert.ts";
import { StreamReceiver } from "../../../brick/mirror/link/stream-receiver.ts";
import { StreamSender } from "../../../brick/mirror/link/stream-sender.ts";
import { newLinkCounts } from "../../../brick/mirror/mirror-report.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { MiB } from "../../../brick/sizes.ts";
import { type CongestionControl, Line, lineBytesPerSecond } from "./line.ts";
import { VirtualClock } from "./virtual-clock.ts";

/** The product's own sender and receiver at the two ends of a simulated line. */

const sendBufferBytes = 16 * MiB;
/** What a durable write takes at either site: about END's lone write of 4 KiB. */
export const storeMs = 0.5;

/** The stream repeats with a prime period, so a misplaced byte is noticed. */
const periodBytes = 1_000_003;
const period = new Prng(1).fill(Buffer.alloc(periodBytes));
const pattern = Buffer.concat([period, period]);
const streamAt = (offsetBytes: number, lengthBytes: number) =>
  pattern.subarray(offsetBytes % periodBytes, (offsetBytes % periodBytes) + lengthBytes);

export interface LinkOptions {
  readonly seed: number;
  readonly oneWayMs: number;
  /** The paper's r and c, or null for TCP alone. */
  readonly code: readonly [dataPackets: number, repairPackets: number] | null;
  readonly tcp?: CongestionControl;
  /** The default is the line's rate with FEC, and no limit without. */
  readonly rateBytes?: number;
}

export class SimulatedLink {
  readonly clock = new VirtualClock();
  readonly line: Line;
  readonly sender: StreamSender;
  readonly receiver: StreamReceiver;
  readonly senderCounts = newLinkCounts();
  readonly receiverCounts = newLinkCounts();
  receivedBytes = 0;
  /** The most packets that one FEC group has lost on the line. */
  groupLossesMax = 0;
  onChange = () => {};
  onReceive = () => {};
  /** Tests replace this to drop, double or damage packets that the line has carried. */
  deliverPacket = (packet: Buffer) => this.receiver.takePacket(packet);
  readonly #groupLosses = new Map<string, number>();

  constructor({ seed, oneWayMs, code, tcp = "Reno", rateBytes }: LinkOptions) {
    const { clock } = this;
    const prng = new Prng(seed);
    this.line = new Line(clock, prng, oneWayMs, tcp);
    const [key, tag] = [prng.fill(Buffer.alloc(32)), prng.fill(Buffer.alloc(8))];
    const fec = code && { key, tag, dataPackets: code[0], repairPackets: code[1] };
    const failed = (why: string) => assert(false, why);
    this.sender = new StreamSender({
      clock,
      send: (type, parts) => {
        const body = Buffer.concat(parts);
        this.line.sendMessage(body.length, () => this.receiver.takeMessage(type, body));
      },
      counts: this.senderCounts,
      rateBytes: rateBytes ?? (fec === null ? 0 : lineBytesPerSecond),
      fec: fec && {
        ...fec,
        sendPacket: (packet, sent) => {
          const arrive = () => this.deliverPacket(packet);
          const arrives = this.line.sendPacket(packet.length, () => sent(true), arrive);
          if (!arrives) this.#countLoss(packet, fec.dataPackets);
        },
      },
      changed: () => this.onChange(),
      failed,
    });
    this.receiver = new StreamReceiver({
      clock,
      // The way back carries little, and loses nothing.
      send: (type, body) =>
        clock.after(oneWayMs, () => this.sender.takeMessage(type, Buffer.concat(body))),
      counts: this.receiverCounts,
      fec,
      windowBytes: sendBufferBytes,
      received: (bytes) => this.#receive(bytes),
      failed,
    });
  }

  /** Appends at most 1 MB to the stream, and returns the stream's length. */
  write(lengthBytes: number): number {
    this.sender.append(streamAt(this.sender.lengthBytes, lengthBytes));
    return this.sender.lengthBytes;
  }

  hasRoomFor(lengthBytes: number): boolean {
    return this.sender.lengthBytes + lengthBytes - this.sender.acknowledgedBytes <= sendBufferBytes;
  }

  #receive(bytes: Buffer): void {
    assert(bytes.equals(streamAt(this.receivedBytes, bytes.length)), "the stream has changed");
    this.receivedBytes += bytes.length;
    const { receivedBytes } = this;
    this.clock.after(storeMs, () => this.receiver.acknowledge(receivedBytes));
    this.onReceive();
  }

  /** Reads the header by the layout in packet.ts, without the product's code. */
  #countLoss(packet: Buffer, dataPackets: number): void {
    const groupCount = Math.ceil(packet[12]! / dataPackets);
    const group = `${packet.readUInt32BE(8)} ${packet[14]! % groupCount}`;
    const losses = (this.#groupLosses.get(group) ?? 0) + 1;
    this.#groupLosses.set(group, losses);
    this.groupLossesMax = Math.max(this.groupLossesMax, losses);
  }
}
