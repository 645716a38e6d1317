import type { Clock, TimerHandle } from "../../platform/platform.ts";

/** Both ends of a link count. The sender learns of losses from the receiver. */
export interface LinkCounts {
  /** The bytes of the stream that were acknowledged. */
  streamBytes: number;
  /** UDP packets that were sent, and those of them that did not arrive. */
  packets: number;
  packetsLost: number;
  /** FEC blocks that went by TCP: they lost more than repair packets restore, or UDP is blocked. */
  blocksUnrepaired: number;
  /** Not counters: the stream's bytes in the last second, and the share of packets lost lately. */
  bytesPerSecond: number;
  lossShare: number;
}

/** One loss among a few packets says nothing. A share needs this many packets, or losses. */
const samplePacketsMin = 100;
const sampleLossesMin = 6;

/** A timer that is set at most once at a time. */
export class Alarm {
  readonly #clock: Clock;
  #timer: TimerHandle | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Does nothing if the alarm is set already. */
  set(delayMs: number, action: () => void): void {
    this.#timer ??= this.#clock.after(delayMs, () => {
      this.#timer = null;
      action();
    });
  }

  cancel(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }
}

/** Keeps the `LinkCounts` of one end of a stream. It ticks each second, until the link is quiet. */
export class LinkMeter {
  readonly #counts: LinkCounts;
  readonly #alarm: Alarm;
  readonly #measured: (lossShare: number) => void;
  #bytes = 0;
  #sample = { packets: 0, lost: 0 };

  constructor(clock: Clock, counts: LinkCounts, measured = (_lossShare: number) => {}) {
    this.#counts = counts;
    this.#alarm = new Alarm(clock);
    this.#measured = measured;
  }

  addBytes(bytes: number): void {
    this.#counts.streamBytes += bytes;
    this.#bytes += bytes;
    this.#start();
  }

  addPackets(packets: number, lost: number): void {
    this.#counts.packets += packets;
    this.#counts.packetsLost += lost;
    this.#sample.packets += packets;
    this.#sample.lost += lost;
    this.#start();
  }

  close(): void {
    this.#alarm.cancel();
    this.#counts.bytesPerSecond = 0;
  }

  #start(): void {
    this.#alarm.set(1000, () => this.#tick());
  }

  #tick(): void {
    this.#counts.bytesPerSecond = this.#bytes;
    if (this.#bytes > 0) this.#start();
    this.#bytes = 0;
    const { packets, lost } = this.#sample;
    if (packets < samplePacketsMin && lost < sampleLossesMin) return;
    this.#sample = { packets: 0, lost: 0 };
    this.#counts.lossShare = lost / packets;
    this.#measured(lost / packets);
  }
}
