import type { Prng } from "../../../brick/platform/prng.ts";
import { KiB } from "../../../brick/sizes.ts";
import type { VirtualClock } from "./virtual-clock.ts";

/**
 * The line from the primary site to the secondary, which UDP and one TCP connection share. Packets
 * leave one after the other, and are lost independently. TCP is a model: a lost segment is sent
 * again a round trip later, and a formula gives the throughput.
 */

export const lineBytesPerSecond = 100e6 / 8;
const udpHeaderBytes = 28;
const segmentBytes = 1448;
const tcpHeaderBytes = 52;
/** The kernel takes a UDP packet while this much is still ahead of it in the machine. */
const socketBufferBytes = 32 * KiB;

/** Mathis et al., "The macroscopic behavior of the TCP congestion avoidance algorithm". */
const renoWindow = (loss: number) => Math.sqrt(1.5 / loss);

/** The mean congestion window in segments, by loss and round trip. */
export const congestionControls = {
  Reno: renoWindow,
  // RFC 8312 §5.1. With short round trips or much loss, CUBIC behaves as Reno does.
  CUBIC: (loss, seconds) => Math.max(renoWindow(loss), 1.054 * (seconds / loss) ** 0.75),
  // BBR does not take a loss of 1 % for congestion.
  BBR: () => Infinity,
} as const satisfies Record<string, (loss: number, roundTripSeconds: number) => number>;
export type CongestionControl = keyof typeof congestionControls;

export class Line {
  loss = 0;
  bytesPerSecond = lineBytesPerSecond;
  /** When the primary site dies. What has left it by then still travels. */
  diesAtMs = Infinity;
  readonly #clock: VirtualClock;
  readonly #prng: Prng;
  readonly #oneWayMs: number;
  readonly #tcp: CongestionControl;
  readonly #messages: { leftBytes: number; arrive: () => void }[] = [];
  #freeMs = 0;
  /** When TCP has delivered all segments so far, in order. */
  #inOrderMs = 0;

  constructor(clock: VirtualClock, prng: Prng, oneWayMs: number, tcp: CongestionControl) {
    this.#clock = clock;
    this.#prng = prng;
    this.#oneWayMs = oneWayMs;
    this.#tcp = tcp;
  }

  /** Returns false if the packet is lost on the way. */
  sendPacket(lengthBytes: number, taken: () => void, arrive: () => void): boolean {
    const leavesMs = this.#occupy(lengthBytes + udpHeaderBytes);
    this.#clock.at(leavesMs - (1000 * socketBufferBytes) / this.bytesPerSecond, taken);
    const isLost = this.#prng.chance(this.loss);
    if (!isLost && leavesMs <= this.diesAtMs) this.#clock.at(leavesMs + this.#oneWayMs, arrive);
    return !isLost;
  }

  sendMessage(lengthBytes: number, arrive: () => void): void {
    this.#messages.push({ leftBytes: lengthBytes, arrive });
    if (this.#messages.length === 1) this.#sendSegment();
  }

  #sendSegment(): void {
    const message = this.#messages[0]!;
    const bytes = Math.min(segmentBytes, message.leftBytes);
    message.leftBytes -= bytes;
    const roundTripMs = 2 * this.#oneWayMs;
    let leavesMs = this.#occupy(bytes + tcpHeaderBytes);
    while (this.#prng.chance(this.loss)) {
      this.#occupy(bytes + tcpHeaderBytes);
      leavesMs += roundTripMs;
    }
    const arrivesMs = leavesMs <= this.diesAtMs ? leavesMs + this.#oneWayMs : Infinity;
    this.#inOrderMs = Math.max(this.#inOrderMs, arrivesMs);
    // The nanosecond keeps rounding from swapping two messages.
    this.#inOrderMs += 1e-6;
    if (message.leftBytes === 0) this.#clock.at(this.#inOrderMs, message.arrive);
    const windowBytes = segmentBytes * congestionControls[this.#tcp](this.loss, roundTripMs / 1000);
    const nextMs = this.#clock.nowMs() + (roundTripMs * bytes) / windowBytes;
    this.#clock.at(Math.max(nextMs, this.#freeMs), () => {
      if (message.leftBytes === 0) this.#messages.shift();
      if (this.#messages.length > 0) this.#sendSegment();
    });
  }

  /** Returns when these bytes have left the site. */
  #occupy(bytes: number): number {
    const startMs = Math.max(this.#freeMs, this.#clock.nowMs());
    this.#freeMs = startMs + (1000 * bytes) / this.bytesPerSecond;
    return this.#freeMs;
  }
}
