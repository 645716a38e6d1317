import { assert } from "../../../brick/assert.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import {
  type Pairing,
  type SiteConnection,
  type SiteHandlers,
  type SiteNetwork,
  siteMessageBytesMax,
  siteQueueBytesMax,
  siteSilenceMsMax,
} from "../../../brick/platform/site-network.ts";
import { MiB } from "../../../brick/sizes.ts";
import { type EventOwner, eventKind, type SimClock } from "./sim-clock.ts";

/**
 * The long-distance link between simulated sites. What a mirror loses in a disaster depends on what
 * had left the site, so each message has two events. Its departure belongs to the sender, and never
 * happens if that dies first. Its arrival belongs to the receiver alone.
 */

const heartbeatEveryMs = 1000;
const retransmitAfterMs = 200;
const ipAndUdpHeaderBytes = 28;
/** Types that only the connection itself sends. */
const ownType = { heartbeat: 0, end: -1 };

/** The state of the link, in both directions. Tests may change it at any time. */
export interface SiteDials {
  /** One way. */
  delayMs: number;
  /** In each direction, for TCP and UDP together. */
  bytesPerSecond: number;
  /** Nothing leaves a site. Connections survive a cut that is shorter than the silence limit. */
  isCut: boolean;
  isUdpBlocked: boolean;
  /** Larger UDP packets are lost. It includes the headers of IP and UDP. */
  mtuBytes: number;
  /** A lost UDP packet is gone. A lost message stalls its connection for 1.5 round trips. */
  lossChance: number;
  duplicateChance: number;
  reorderChance: number;
  /** The longest extra delay of a reordered or doubled packet. */
  reorderMs: number;
}

export interface SiteMessage {
  readonly type: number;
  readonly body: Buffer;
}

/** The site port of one running process. */
export interface SitePort {
  /** The ports of one site share its line. */
  readonly site: string;
  readonly owner: EventOwner;
  listener: {
    pairings(): readonly Pairing[];
    accept(connection: SiteConnection, pairing: Pairing): void;
  } | null;
  receiver: ((packet: Buffer) => void) | null;
}

/** What a site has sent, without heartbeats and headers. */
export interface SiteTraffic {
  messageBytes: number;
  packetBytes: number;
  packets: number;
}

export class SimSiteNetwork {
  readonly dials: SiteDials = {
    delayMs: 5,
    bytesPerSecond: Number.POSITIVE_INFINITY,
    isCut: false,
    isUdpBlocked: false,
    mtuBytes: 1500,
    lossChance: 0,
    duplicateChance: 0,
    reorderChance: 0,
    reorderMs: 10,
  };
  /** Sees each message when it is sent, and returns the messages that travel in its place. */
  tamper: ((from: SimSiteConnection, message: SiteMessage) => readonly SiteMessage[]) | null = null;
  /** The same for UDP packets. */
  tamperPacket: ((from: SitePort, packet: Buffer) => readonly Buffer[]) | null = null;
  /** The ends of connections that have not been closed, also those of dead processes. */
  readonly connections = new Set<SimSiteConnection>();
  readonly clock: SimClock;
  readonly prng: Prng;
  readonly #ports = new Map<string, SitePort>();
  readonly #lines = new Map<string, SiteTraffic & { busyUntilMs: number }>();

  constructor(clock: SimClock, prng: Prng) {
    this.clock = clock;
    this.prng = prng;
  }

  /** Connects a newly started process. Without an address, its port is closed. */
  plug(site: string, owner: EventOwner, address: string | null): SiteNetwork {
    const port: SitePort = { site, owner, listener: null, receiver: null };
    if (address !== null) this.#ports.set(address, port);
    return {
      address,
      receiveBufferBytes: address === null ? 0 : 4 * MiB,
      dial: (to, pairing) => this.#dial(port, to, pairing),
      listen: (pairings, accept) => {
        assert(port.listener === null, "the listener is set once");
        port.listener = { pairings, accept };
      },
      sendPacket: (to, packet, sent) => this.#sendPacket(port, to, packet, sent),
      onPacket: (receiver) => {
        assert(port.receiver === null, "the receiver is set once");
        port.receiver = receiver;
      },
    };
  }

  sentBy(site: string): SiteTraffic {
    return this.#lineOf(site);
  }

  /** Queues bytes on the site's line, and returns how long it is until they have left. */
  occupy(site: string, bytes: number): number {
    const line = this.#lineOf(site);
    const { nowMs } = this.clock;
    const onTheLineMs = (bytes / this.dials.bytesPerSecond) * 1000;
    line.busyUntilMs = Math.max(line.busyUntilMs, nowMs) + onTheLineMs;
    return line.busyUntilMs - nowMs;
  }

  /** Schedules an event of the port's process. */
  after(port: SitePort, delayMs: number, action: () => void): void {
    this.clock.schedule(delayMs, port.owner, eventKind.message, 0, action);
  }

  #lineOf(site: string) {
    const line = this.#lines.get(site) ?? {
      messageBytes: 0,
      packetBytes: 0,
      packets: 0,
      busyUntilMs: 0,
    };
    this.#lines.set(site, line);
    return line;
  }

  /** The handshakes of TCP and TLS take two round trips. */
  #dial(from: SitePort, address: string, pairing: Pairing): Promise<SiteConnection> {
    const { promise, resolve, reject } = Promise.withResolvers<SiteConnection>();
    const { delayMs } = this.dials;
    const fail = (afterMs: number, why: string) =>
      this.after(from, afterMs, () => reject(new Error(`cannot connect to ${address}: ${why}`)));
    fail(siteSilenceMsMax, "timeout");
    this.after(from, 2 * delayMs, () => {
      const to = this.#ports.get(address);
      if (this.dials.isCut) return;
      // A machine that is off stays silent, and one whose process has ended refuses.
      if (to?.owner.alive === false && this.prng.chance(0.5)) return;
      if (to?.listener == null || !to.owner.alive) return fail(0, "connection refused");
      const deadlineMs = this.clock.nowMs + siteSilenceMsMax - 4 * delayMs;
      this.after(to, delayMs, () => {
        if (this.clock.nowMs >= deadlineMs) return;
        const proven = to.listener!.pairings().find((theirs) => isPair(pairing, theirs));
        if (proven === undefined) return fail(delayMs, "it does not know this pairing");
        const near = new SimSiteConnection(this, from, null);
        const far = new SimSiteConnection(this, to, near);
        this.after(from, delayMs, () => resolve(near));
        to.listener!.accept(far, proven);
      });
    });
    return promise;
  }

  #sendPacket(from: SitePort, address: string, packet: Buffer, sent?: (isTaken: boolean) => void) {
    if (!from.owner.alive) return;
    const traffic = this.sentBy(from.site);
    traffic.packets += 1;
    traffic.packetBytes += packet.length;
    const copy = Buffer.from(packet);
    this.after(from, this.occupy(from.site, packet.length + ipAndUdpHeaderBytes), () => {
      assert(copy.equals(packet), "a packet was changed before the kernel had taken it");
      for (const leaving of this.tamperPacket?.(from, copy) ?? [copy]) this.#fly(address, leaving);
      sent?.(true);
    });
  }

  #fly(address: string, packet: Buffer): void {
    const { dials, prng } = this;
    const to = this.#ports.get(address);
    if (to === undefined || dials.isCut || dials.isUdpBlocked) return;
    if (packet.length + ipAndUdpHeaderBytes > dials.mtuBytes) return;
    if (prng.chance(dials.lossChance)) return;
    const arrive = (extraMs: number) =>
      this.after(to, dials.delayMs + extraMs, () => to.receiver?.(Buffer.from(packet)));
    arrive(prng.chance(dials.reorderChance) ? prng.unit() * dials.reorderMs : 0);
    if (prng.chance(dials.duplicateChance)) arrive(prng.unit() * dials.reorderMs);
  }
}

interface Outgoing extends SiteMessage {
  /** The sender's own buffers, to check that they do not change while they are queued. */
  readonly parts: readonly Buffer[];
}

/** One end of a connection. */
export class SimSiteConnection implements SiteConnection {
  readonly port: SitePort;
  readonly isDialer: boolean;
  /** Added to the delay of what this end sends from now on. */
  extraDelayMs = 0;
  #peer: SimSiteConnection | null;
  readonly #network: SimSiteNetwork;
  readonly #outgoing: Outgoing[] = [];
  readonly #inFlight: SiteMessage[] = [];
  /** Events that wait for the first handlers. */
  readonly #early: ((handlers: SiteHandlers) => void)[] = [];
  #handlers: SiteHandlers | null = null;
  #state: "open" | "closed" | "broken" = "open";
  #queuedBytes = 0;
  #lastArrivalMs = 0;
  #heardMs: number;

  constructor(network: SimSiteNetwork, port: SitePort, dialer: SimSiteConnection | null) {
    this.#network = network;
    this.port = port;
    this.isDialer = dialer === null;
    this.#peer = dialer;
    if (dialer !== null) dialer.#peer = this;
    this.#heardMs = network.clock.nowMs;
    network.connections.add(this);
    network.after(port, heartbeatEveryMs, () => this.#beat());
    this.#watchSilence();
  }

  send(type: number, parts: readonly Buffer[]): void {
    if (this.#state !== "open" || !this.port.owner.alive) return;
    const body = Buffer.concat(parts);
    assert(type >= 1 && type <= 255, `message type ${type}`);
    assert(body.length <= siteMessageBytesMax, `a message of ${body.length} bytes`);
    this.#network.sentBy(this.port.site).messageBytes += body.length;
    const { tamper } = this.#network;
    if (tamper === null) this.#queue({ type, body, parts });
    else for (const message of tamper(this, { type, body })) this.inject(message);
    if (this.#queuedBytes > siteQueueBytesMax) this.reset("the other site reads too slowly");
  }

  /** Sends a message that the process at this end did not make. */
  inject({ type, body }: SiteMessage): void {
    this.#queue({ type, body: Buffer.from(body), parts: [body] });
  }

  handle(handlers: SiteHandlers): void {
    this.#handlers = handlers;
    if (this.#early.length > 0) this.#network.after(this.port, 0, () => this.#runHandlers());
  }

  close(): void {
    if (this.#state === "open") this.inject({ type: ownType.end, body: Buffer.alloc(0) });
    this.#state = "closed";
    this.#network.connections.delete(this);
  }

  /** Breaks this end: what it has queued is lost. The other end learns of it when it sends. */
  reset(why = "connection reset"): void {
    if (this.#state !== "open") return;
    this.#state = "broken";
    this.#network.connections.delete(this);
    this.#outgoing.length = 0;
    this.#early.push((handlers) => handlers.closed(why));
    this.#network.after(this.port, 0, () => this.#runHandlers());
  }

  #beat(): void {
    if (this.#state !== "open") return;
    this.inject({ type: ownType.heartbeat, body: Buffer.alloc(0) });
    this.#network.after(this.port, heartbeatEveryMs, () => this.#beat());
  }

  #watchSilence(): void {
    if (this.#state !== "open") return;
    const leftMs = this.#heardMs + siteSilenceMsMax - this.#network.clock.nowMs;
    if (leftMs < 1) this.reset(`the other site has been silent for ${siteSilenceMsMax} ms`);
    else this.#network.after(this.port, leftMs, () => this.#watchSilence());
  }

  #queue(message: Outgoing): void {
    this.#queuedBytes += message.body.length;
    if (this.#outgoing.push(message) === 1) this.#transmit();
  }

  /** Puts the first queued message on the line. */
  #transmit(): void {
    const network = this.#network;
    const message = this.#outgoing[0];
    if (message === undefined) return;
    const { lossChance, delayMs } = network.dials;
    const stallMs = network.prng.chance(lossChance) ? 3 * delayMs : 0;
    const leavesMs = network.occupy(this.port.site, message.body.length) + stallMs;
    network.after(this.port, leavesMs, () => this.#depart());
  }

  #depart(): void {
    const network = this.#network;
    if (this.#state === "broken" || this.#outgoing.length === 0) return;
    if (network.dials.isCut) {
      const isGivenUp = network.clock.nowMs - this.#heardMs > 2 * siteSilenceMsMax;
      if (!isGivenUp) network.after(this.port, retransmitAfterMs, () => this.#depart());
      return;
    }
    const message = this.#outgoing.shift()!;
    assert(message.body.equals(Buffer.concat(message.parts)), "buffers changed after `send`");
    this.#queuedBytes -= message.body.length;
    this.#inFlight.push(message);
    const { nowMs } = network.clock;
    const arrivalMs = nowMs + network.dials.delayMs + this.extraDelayMs;
    this.#lastArrivalMs = Math.max(this.#lastArrivalMs, arrivalMs);
    const peer = this.#peer!;
    network.after(peer.port, this.#lastArrivalMs - nowMs, () =>
      peer.#receive(this.#inFlight.shift()!),
    );
    this.#transmit();
  }

  #receive({ type, body }: SiteMessage): void {
    const network = this.#network;
    const peer = this.#peer!;
    if (this.#state === "broken" && !network.dials.isCut) {
      network.after(peer.port, network.dials.delayMs, () => peer.reset());
    }
    if (this.#state !== "open") return;
    this.#heardMs = network.clock.nowMs;
    if (type === ownType.end) this.reset("the other site has closed the connection");
    else if (type !== ownType.heartbeat) {
      this.#early.push((handlers) => handlers.message(type, body));
      this.#runHandlers();
    }
  }

  #runHandlers(): void {
    while (this.#handlers !== null && this.#state !== "closed" && this.#early.length > 0) {
      this.#early.shift()!(this.#handlers);
    }
  }
}

function isPair(ours: Pairing, theirs: Pairing): boolean {
  return ours.id === theirs.id && ours.side !== theirs.side && ours.secret.equals(theirs.secret);
}
