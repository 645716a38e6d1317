import { assert } from "../../assert.ts";
import { takeFront } from "../../memory/parts.ts";
import type { Clock } from "../../platform/platform.ts";
import { KiB } from "../../sizes.ts";
import { BlockCode } from "./fec-block.ts";
import { readLinkMessage, type SendMessage, sendLinkMessage } from "./link-messages.ts";
import { Alarm, type LinkCounts, LinkMeter } from "./link-meter.ts";
import { type Fec, PacketCipher, udpHeaderBytes } from "./packet.ts";

/**
 * The sending end of a mirror's stream. `network-sync` answers a write once it is sent, so "sent"
 * must mean that the other site can restore it if this site disappears now.
 *
 * Whenever the rate allows, the sender cuts a block from the waiting bytes. Without FEC the block
 * goes by TCP. With FEC it goes by UDP, and by TCP only if the receiver asks for it. Bytes that TCP
 * carries may need a retransmission, so they and all behind them are sent only once acknowledged.
 */

export interface StreamSenderDeps {
  readonly clock: Clock;
  readonly send: SendMessage;
  readonly counts: LinkCounts;
  /** Bytes per second on the line. 0 is no limit. */
  readonly rateBytes: number;
  readonly fec:
    | (Fec & { sendPacket(packet: Buffer, sent: (isTaken: boolean) => void): void })
    | null;
  /** `sentBytes` or `acknowledgedBytes` has grown. */
  changed(): void;
  /** The receiver broke the protocol. The sender is closed. */
  failed(why: string): void;
}

const messageBytesMax = 64 * KiB;
const heartbeatMs = 100;
/** The sender works this far ahead of the line, so that a late timer does not leave it idle. */
const aheadMs = 4;
/** Bounds the queue of a socket that is slower than the rate. */
const packetsInSocketMax = 256;
/** Above this loss the rate is halved, and FEC is not trusted to deliver what was sent. */
export const lossShareMax = 0.05;
const rateShareMin = 1 / 8;
/** Above this loss UDP counts as blocked. TCP carries the stream, and a few blocks probe UDP. */
const blockedLossShare = 0.5;
const probeTimeShare = 0.05;

interface Block {
  readonly endBytes: number;
  readonly bytes: Buffer;
}

/** A block whose packets are leaving the machine. */
interface Departure {
  readonly endBytes: number;
  readonly packets: readonly Buffer[];
  /** How many packets were given to the socket, and how many of them it has yet to report. */
  givenCount: number;
  unreportedCount: number;
  /** When a line at the given rate has carried the last packet. */
  carriedMs: number;
}

export class StreamSender {
  /** Prefixes of the stream: acknowledgedBytes <= sentBytes <= lengthBytes. */
  lengthBytes = 0;
  sentBytes = 0;
  acknowledgedBytes = 0;
  readonly #deps: StreamSenderDeps;
  readonly #udp: { code: BlockCode; cipher: PacketCipher } | null;
  readonly #meter: LinkMeter;
  readonly #paceAlarm: Alarm;
  readonly #heartbeatAlarm: Alarm;
  /** The unacknowledged appends, and the bytes that are in no block yet. */
  readonly #appends: { endBytes: number; atMs: number }[] = [];
  readonly #waiting: Buffer[] = [];
  #cutBytes = 0;
  /** The blocks that the receiver may still ask for. TCP carries each at most once, in order. */
  readonly #kept: Block[] = [];
  readonly #departures: Departure[] = [];
  #departedBytes = 0;
  #packetsInSocket = 0;
  /** Until this much is acknowledged, the receiver may have a gap that FEC cannot fill. */
  #gapEndBytes = 0;
  /** The packets that have left, and those of them that loss reports have covered. */
  #packetsDeparted = 0;
  #packetsReported = 0;
  #lineFreeMs = 0;
  #probeAtMs = 0;
  #rateShare = 1;
  #wasSlowed = false;
  #isPumpDue = false;
  #isClosed = false;

  constructor(deps: StreamSenderDeps) {
    const { clock, counts, fec } = deps;
    this.#deps = deps;
    this.#udp = fec && { code: new BlockCode(fec), cipher: new PacketCipher(fec) };
    this.#meter = new LinkMeter(clock, counts, (lossShare) => this.#adjustRate(lossShare));
    this.#paceAlarm = new Alarm(clock);
    this.#heartbeatAlarm = new Alarm(clock);
    if (fec === null) counts.lossShare = 0;
  }

  /** When the oldest unacknowledged byte was appended. */
  get oldestUnacknowledgedMs(): number | null {
    return this.#appends[0]?.atMs ?? null;
  }

  /** The buffer must not change until it is acknowledged. */
  append(bytes: Buffer): void {
    if (this.#isClosed || bytes.length === 0) return;
    this.lengthBytes += bytes.length;
    this.#appends.push({ endBytes: this.lengthBytes, atMs: this.#deps.clock.nowMs() });
    this.#waiting.push(bytes);
    this.#pumpSoon();
  }

  takeMessage(type: number, body: Buffer): void {
    if (this.#isClosed) return;
    const message = readLinkMessage(type, body);
    const [first = 0, second = 0] = message?.numbers ?? [];
    if (message?.kind === "acknowledge") this.#takeAcknowledgement(first);
    else if (message?.kind === "resend") this.#takeRequest(first, second);
    else if (message?.kind === "loss") this.#takeLoss(first, second);
    else
      this.#fail(`sent a message of type ${type} and ${body.length} bytes, which no receiver has`);
  }

  close(): void {
    this.#isClosed = true;
    this.#paceAlarm.cancel();
    this.#heartbeatAlarm.cancel();
    this.#meter.close();
  }

  #fail(what: string): void {
    this.close();
    this.#deps.failed(`the other site ${what}`);
  }

  #takeAcknowledgement(lengthBytes: number): void {
    if (lengthBytes < this.acknowledgedBytes || lengthBytes > this.#cutBytes) {
      const range = `${this.acknowledgedBytes} to ${this.#cutBytes}`;
      this.#fail(`acknowledged ${lengthBytes} bytes, but only ${range} are possible`);
      return;
    }
    if (lengthBytes === this.acknowledgedBytes) return;
    this.#meter.addBytes(lengthBytes - this.acknowledgedBytes);
    this.acknowledgedBytes = lengthBytes;
    takeUpTo(this.#appends, lengthBytes);
    takeUpTo(this.#kept, lengthBytes);
    this.#advanceSent();
    this.#deps.changed();
  }

  #takeRequest(fromBytes: number, toBytes: number): void {
    if (fromBytes >= toBytes || toBytes > this.#cutBytes) {
      this.#fail(`asked for bytes ${fromBytes} to ${toBytes}, but ${this.#cutBytes} were sent`);
      return;
    }
    takeUpTo(this.#kept, fromBytes);
    this.#resendUpTo(toBytes);
  }

  #resendUpTo(toBytes: number): void {
    for (const { endBytes, bytes } of takeUpTo(this.#kept, toBytes)) {
      this.#sendByTcp(endBytes - bytes.length, [bytes], endBytes);
    }
  }

  #takeLoss(packets: number, lost: number): void {
    const sent = this.#packetsDeparted - this.#packetsReported;
    if (lost > packets || packets > sent) {
      this.#fail(`lost ${lost} of ${packets} packets, but ${sent} were sent`);
      return;
    }
    this.#packetsReported += packets;
    this.#meter.addPackets(packets, lost);
  }

  /** Reports come late, so the second after a halving still has losses of the old rate. */
  #adjustRate(lossShare: number): void {
    const isLossy = lossShare > lossShareMax;
    const slows = isLossy && !this.#wasSlowed;
    if (slows) this.#rateShare = Math.max(rateShareMin, this.#rateShare / 2);
    if (!isLossy) this.#rateShare = Math.min(1, this.#rateShare + 0.1);
    // Probes do not load the line, so their loss is no reason to slow down further.
    this.#wasSlowed = slows || lossShare > blockedLossShare;
  }

  #pumpSoon(): void {
    if (this.#isPumpDue) return;
    this.#isPumpDue = true;
    this.#deps.clock.soon(() => {
      this.#isPumpDue = false;
      this.#pump();
    });
  }

  /** Sends what the rate allows, notes what has left, and sets the alarm for the rest. */
  #pump(): void {
    const nowMs = this.#deps.clock.nowMs();
    let isBlocked = false;
    while (!this.#isClosed && !isBlocked && this.#lineFreeMs <= nowMs + aheadMs) {
      isBlocked = !this.#sendNext();
    }
    if (this.#isClosed) return;
    while (this.#departures[0]?.unreportedCount === 0 && this.#departures[0].carriedMs <= nowMs) {
      const { endBytes, packets } = this.#departures.shift()!;
      this.#departedBytes = endBytes;
      this.#packetsDeparted += packets.length;
      // Without a heartbeat, the receiver would not miss the last blocks.
      this.#heartbeatAlarm.set(heartbeatMs, () =>
        sendLinkMessage(this.#deps.send, "heartbeat", [this.#departedBytes, this.#packetsDeparted]),
      );
    }
    const next = this.#departures[0];
    const wakeMs = Math.min(
      isBlocked ? Infinity : this.#lineFreeMs - aheadMs / 2,
      next?.unreportedCount === 0 ? next.carriedMs : Infinity,
    );
    this.#paceAlarm.cancel();
    if (wakeMs < Infinity) this.#paceAlarm.set(Math.max(wakeMs - nowMs, 0.01), () => this.#pump());
    if (this.#advanceSent()) this.#deps.changed();
  }

  /** Sends one packet, or cuts one block. Returns false if neither is possible now. */
  #sendNext(): boolean {
    const last = this.#departures.at(-1);
    if (last !== undefined && last.givenCount < last.packets.length) return this.#sendPacket(last);
    if (this.#waiting.length === 0) return false;
    const offsetBytes = this.#cutBytes;
    const bytesMax = this.#udp?.code.blockBytesMax ?? messageBytesMax;
    const endBytes = Math.min(offsetBytes + bytesMax, this.lengthBytes);
    const parts = takeFront(this.#waiting, endBytes - offsetBytes);
    this.#cutBytes = endBytes;
    const isTcp = this.#udp === null || this.#deps.counts.lossShare > blockedLossShare;
    if (isTcp) {
      this.#resendUpTo(offsetBytes);
      this.#sendByTcp(offsetBytes, parts, endBytes);
    }
    const nowMs = this.#deps.clock.nowMs();
    if (this.#udp === null || (isTcp && nowMs < this.#probeAtMs)) return true;
    const { code, cipher } = this.#udp;
    const bytes = Buffer.concat(parts);
    const lengthBytes = bytes.length;
    const packets = code
      .encode(bytes)
      .map((data, index) => cipher.seal({ offsetBytes, lengthBytes, index }, data));
    const unreportedCount = packets.length;
    this.#departures.push({ endBytes, packets, givenCount: 0, unreportedCount, carriedMs: 0 });
    if (!isTcp) this.#kept.push({ endBytes, bytes });
    const lineMs = this.#lineMsOf(packets.length * packets[0]!.length) / this.#rateShare;
    this.#probeAtMs = nowMs + Math.max(heartbeatMs, lineMs / probeTimeShare);
    return true;
  }

  #sendPacket(departure: Departure): boolean {
    if (this.#packetsInSocket >= packetsInSocketMax) return false;
    const packet = departure.packets[departure.givenCount]!;
    departure.givenCount += 1;
    // The kernel's callback is not enough: the packet may still sit in the socket's buffer.
    departure.carriedMs = this.#occupyLine((packet.length + udpHeaderBytes) / this.#rateShare);
    this.#packetsInSocket += 1;
    this.#deps.fec!.sendPacket(packet, (isTaken) => {
      if (!isTaken) this.#gapEndBytes = Math.max(this.#gapEndBytes, departure.endBytes);
      this.#packetsInSocket -= 1;
      departure.unreportedCount -= 1;
      if (departure.unreportedCount === 0) this.#pumpSoon();
    });
    return true;
  }

  #sendByTcp(offsetBytes: number, parts: readonly Buffer[], endBytes: number): void {
    this.#gapEndBytes = Math.max(this.#gapEndBytes, endBytes);
    this.#occupyLine(endBytes - offsetBytes);
    if (this.#udp !== null) this.#deps.counts.blocksUnrepaired += 1;
    sendLinkMessage(this.#deps.send, "data", [offsetBytes], parts);
  }

  /** Returns when the line has carried these bytes, and all before them. */
  #occupyLine(bytes: number): number {
    this.#lineFreeMs = Math.max(this.#lineFreeMs, this.#deps.clock.nowMs()) + this.#lineMsOf(bytes);
    return this.#lineFreeMs;
  }

  #lineMsOf(bytes: number): number {
    return this.#deps.rateBytes === 0 ? 0 : (1000 * bytes) / this.#deps.rateBytes;
  }

  /** Returns whether `sentBytes` has grown. */
  #advanceSent(): boolean {
    const hasNoGap = this.acknowledgedBytes >= this.#gapEndBytes;
    const isTrusted = hasNoGap && this.#deps.counts.lossShare <= lossShareMax;
    const before = this.sentBytes;
    this.sentBytes = Math.max(before, this.acknowledgedBytes, isTrusted ? this.#departedBytes : 0);
    assert(this.sentBytes <= this.#cutBytes, "bytes that still wait do not count as sent");
    return this.sentBytes > before;
  }
}

/** Removes and returns the first entries of a queue, those that end at `endBytes` or before. */
function takeUpTo<T extends { endBytes: number }>(queue: T[], endBytes: number): T[] {
  const count = queue.findIndex((entry) => entry.endBytes > endBytes);
  return queue.splice(0, count < 0 ? queue.length : count);
}
