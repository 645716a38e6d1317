import { assert } from "../../../brick/assert.ts";
import { crc32 } from "../../../brick/crc32.ts";
import { giveBack, lend } from "../../../brick/memory/lent-memory.ts";
import type { Inquiries, Message, Network } from "../../../brick/platform/platform.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import { frameBodyBytesMax, messageBodyBytes } from "../../../brick/rpc/frame.ts";
import type { Paths } from "../../../brick/rpc/paths.ts";
import { type BrickNumber, MiB } from "../../../brick/sizes.ts";
import { type EventOwner, eventKind, type SimClock, type SimEvent } from "./sim-clock.ts";
import { type PacketDials, SimTcp, simPaths } from "./sim-paths.ts";

/** Limit on bytes in flight from one brick to another. Excess is dropped, as in production. */
const linkBytesMax = 64 * MiB;

/** The latency and fault settings of one direction of a link. They may be changed at any time. */
export interface LinkDials extends PacketDials {
  latencyMs: readonly [number, number];
  lossChance: number;
  duplicateChance: number;
  /** Chance that a message is sent apart from its batch, and so may arrive out of order. */
  reorderChance: number;
  /** Bandwidth limit in this direction. Bulk messages and the others each have it. */
  bytesPerSecond: number;
  /** Maximum extra delay of a reordered or duplicated message. */
  reorderMs: number;
  /** A partition: all messages are lost. */
  cut: boolean;
  /** While true, messages are held back instead of delivered. */
  clogged: boolean;
  /** The other end of the sender's connection is gone without notice: messages are lost. */
  halfOpen: boolean;
  /** The sender believes that its connection has ended, though the receiver runs. */
  seemsClosed: boolean;
}

function healthyLink(): LinkDials {
  return {
    latencyMs: [0.05, 0.3],
    lossChance: 0,
    duplicateChance: 0,
    reorderChance: 0,
    reorderMs: 20,
    bytesPerSecond: Number.POSITIVE_INFINITY,
    cut: false,
    clogged: false,
    halfOpen: false,
    seemsClosed: false,
    losesLarge: false,
    packetLoss: 0,
  };
}

interface Packet {
  message: Message;
  bytes: number;
  /** A copy of the body, to check that its buffers do not change in flight. */
  body: Buffer;
}

interface Link {
  from: BrickNumber;
  to: BrickNumber;
  dials: LinkDials;
  /** Messages sent in the current tick, which leave as one batch. */
  corked: Packet[];
  /** Batches held back while the link is clogged. */
  held: Packet[][];
  wire: EventOwner;
  tcp: SimTcp;
  bytesInFlight: number;
  lastArrivalMs: number;
  /** The same for bulk messages, which have a connection of their own. */
  lastBulkArrivalMs: number;
  deliveredCount: number;
}

/** The network endpoint of one running brick process. */
interface Port {
  owner: EventOwner;
  boot: number;
  receiver: ((from: BrickNumber, message: Message) => void) | null;
  answer: ((from: BrickNumber, question: Buffer) => Buffer) | null;
  /** The brick number that this process claims to have. A cloned machine claims the original's. */
  self: BrickNumber;
  peers: ReadonlyMap<BrickNumber, string>;
  /** The address it listens on; null: reachable at any address. */
  address: string | null;
  /** The processes that have sent to this one. It can reply to them even if `peers` lacks them. */
  callers: Map<BrickNumber, EventOwner>;
  /** The ids of the cluster secrets that it accepts. Two processes need one in common. */
  secretIds: readonly string[];
  /** The process has ended, and its kernel has closed its connections. */
  hasHungUp?: true;
}

export interface SimPort extends Network, Inquiries, Paths {
  setBoot(boot: number): void;
  /** Sets the brick's address. Peers reach it only if they know that or it contacted them. */
  listen(address: string): void;
  /** Makes this process claim to be `brick`, as a clone of that brick's machine would. */
  actAs(brick: BrickNumber): void;
  useSecrets(ids: readonly string[]): void;
}

/** All simulated links. Messages sent between two bricks in one tick arrive in one event. */
export class SimNetwork {
  /** The settings of new links. Existing links keep theirs. */
  readonly defaults: LinkDials = healthyLink();
  readonly stats = { sent: 0, delivered: 0, dropped: 0, duplicated: 0 };
  /** Addresses at which a firewall lets no new connection in. */
  readonly closedAddresses = new Set<string>();
  /** CPU time that a brick needs per message, handled one at a time. 0 disables the limit. */
  handlingMs = 0;
  /** For each brick, the time at which its CPU will have handled all messages sent to it. */
  readonly #busyUntilMs = new Map<BrickNumber, number>();
  readonly #clock: SimClock;
  readonly #prng: Prng;
  readonly #links = new Map<number, Link>();
  /** The links that lose packets. */
  readonly #badLinks = new Set<Link>();
  readonly #ports = new Map<BrickNumber, Port>();
  /** For tests: called for every sent message; false drops it. */
  filter: ((from: BrickNumber, to: BrickNumber, message: Message) => boolean) | null = null;

  constructor(clock: SimClock, prng: Prng) {
    this.#clock = clock;
    this.#prng = prng;
  }

  /** The latency and fault settings of the link from one brick to another. */
  link(from: BrickNumber, to: BrickNumber): LinkDials {
    return this.#link(from, to).dials;
  }

  /** The number of messages delivered from one brick to another. */
  deliveredCount(from: BrickNumber, to: BrickNumber): number {
    return this.#link(from, to).deliveredCount;
  }

  /** Changes the settings of all links between the given bricks, in both directions. */
  setAll(bricks: readonly BrickNumber[], dials: Partial<LinkDials>): void {
    for (const from of bricks) {
      for (const to of bricks) if (from !== to) this.set(from, to, dials);
    }
  }

  /** Changes the settings of all existing links and of links created later. */
  setEvery(dials: Partial<LinkDials>): void {
    for (const { from, to } of [...this.#links.values()])
      if (from !== to) this.set(from, to, dials);
    Object.assign(this.defaults, dials);
  }

  set(from: BrickNumber, to: BrickNumber, dials: Partial<LinkDials>): void {
    const link = this.#link(from, to);
    Object.assign(link.dials, dials);
    if (link.dials.losesLarge || link.dials.packetLoss > 0) this.#badLinks.add(link);
    else this.#badLinks.delete(link);
    if (link.dials.clogged || link.held.length === 0) return;
    const held = link.held;
    link.held = [];
    for (const packets of held) this.#travel(link, packets);
  }

  /** For tests: removes a clogged link's messages. The returned function delivers them. */
  takeHeld(from: BrickNumber, to: BrickNumber): () => void {
    const link = this.#link(from, to);
    const held = link.held.splice(0);
    return () => {
      for (const packets of held) this.#travel(link, packets);
    };
  }

  /** Cuts both directions between every brick of `some` and every brick of `others`. */
  partition(some: readonly BrickNumber[], others: readonly BrickNumber[]): void {
    for (const a of some) {
      for (const b of others) {
        this.set(a, b, { cut: true });
        this.set(b, a, { cut: true });
      }
    }
  }

  /** Whether any link currently drops or holds back all its messages, or loses packets. */
  isParted(): boolean {
    if (this.#badLinks.size > 0) return true;
    for (const { dials } of this.#links.values()) {
      if (dials.cut || dials.clogged || dials.halfOpen) return true;
    }
    return false;
  }

  /** Restores all links that were cut or held back. Half-open connections stay broken. */
  heal(): void {
    for (const { from, to } of this.#links.values())
      this.set(from, to, { cut: false, clogged: false });
  }

  /** Connects a newly started brick process to the network. */
  plug(owner: EventOwner, boot: number): SimPort {
    const port: Port = {
      owner,
      boot,
      receiver: null,
      answer: null,
      self: owner.brick,
      peers: new Map(),
      address: null,
      callers: new Map(),
      secretIds: [],
    };
    this.#ports.set(owner.brick, port);
    for (const link of this.#links.values()) if (link.from === owner.brick) link.corked = [];
    return {
      ...this.#pathsOf(port),
      send: (to, message) => this.#send(port, to, message),
      onMessage: (receiver) => {
        assert(port.receiver === null, "the receiver is set once");
        port.receiver = receiver;
      },
      setPeers: (peers) => {
        for (const peer of port.peers.keys()) if (!peers.has(peer)) port.callers.delete(peer);
        port.peers = new Map(peers);
      },
      isDisconnected: (peer) =>
        this.#ports.get(peer)?.hasHungUp === true || this.link(owner.brick, peer).seemsClosed,
      flush: () => {
        const own = [...this.#links.values()].filter(({ from }) => from === owner.brick);
        if (owner.alive) for (const link of own) this.#uncork(link);
      },
      setBoot: (number) => {
        port.boot = number;
      },
      listen: (address) => {
        port.address = address;
      },
      actAs: (brick) => {
        port.self = brick;
      },
      useSecrets: (ids) => {
        port.secretIds = ids;
      },
      ask: (to, address, question, timeoutMs) => this.#ask(port, to, address, question, timeoutMs),
      onQuestion: (answer) => {
        port.answer = answer;
      },
    };
  }

  #pathsOf(port: Port): Paths {
    const { owner } = port;
    const [clock, self] = [this.#clock, owner.brick];
    return simPaths({
      ...{ clock, owner, prng: this.#prng, closedAddresses: this.closedAddresses },
      ask: (...question) => this.#ask(port, ...question),
      retransmitting: () =>
        [...this.#badLinks]
          .filter(
            ({ from, dials, tcp }) =>
              from === self && (dials.packetLoss > 0 || tcp.isStalled(clock.nowMs)),
          )
          .map(({ to }) => to),
      linkTo: (peer) => {
        const [other, there, back] = [
          this.ownerOf(peer),
          this.link(self, peer),
          this.link(peer, self),
        ];
        const isRunning = other?.alive && other.frozenUntilMs <= clock.nowMs;
        return isRunning && !there.cut && !back.cut ? [there, back] : null;
      },
    });
  }

  /** Sends a one-off request on its own connection. It needs both directions and a running peer. */
  #ask(
    asker: Port,
    to: BrickNumber,
    address: string,
    question: Buffer,
    timeoutMs: number,
  ): Promise<Buffer | null> {
    const { promise, resolve } = Promise.withResolvers<Buffer | null>();
    const { owner } = asker;
    const answerAfter = (delayMs: number, answer: Buffer | null) =>
      this.#clock.schedule(delayMs, owner, eventKind.message, 0, () => resolve(answer));
    answerAfter(timeoutMs, null);
    const [there, back] = [this.#link(owner.brick, to), this.#link(to, owner.brick)];
    const isBlocked = ({ dials }: Link) =>
      dials.cut || dials.clogged || this.#prng.chance(dials.lossChance);
    if (isBlocked(there) || isBlocked(back) || this.closedAddresses.has(address)) return promise;
    this.#clock.schedule(this.#latencyMs(there.dials), there.wire, eventKind.message, 0, () => {
      const port = this.#ports.get(to);
      const isThere =
        port?.owner.alive === true &&
        (port.address ?? address) === address &&
        shareSecret(asker, port);
      try {
        answerAfter(
          this.#latencyMs(back.dials),
          (isThere && port.answer?.(asker.self, question)) || null,
        );
      } catch (error) {
        port!.owner.failed(error);
      }
    });
    return promise;
  }

  #send(port: Port, to: BrickNumber, message: Message): void {
    const { owner } = port;
    if (!owner.alive) return;
    const bytes = messageBodyBytes(message);
    assert(bytes <= frameBodyBytesMax, "the message is too long");
    assert(message.type > 0, "type 0 is the network's own");
    this.stats.sent += 1;
    const link = this.#link(owner.brick, to);
    const caller = port.callers.get(to);
    const hasCalled = caller?.alive && caller === this.ownerOf(to);
    const unknown = to !== owner.brick && !this.#knowsWhere(port, to) && !hasCalled;
    if (
      unknown ||
      link.dials.cut ||
      link.dials.halfOpen ||
      link.bytesInFlight + bytes > linkBytesMax ||
      this.#prng.chance(link.dials.lossChance) ||
      this.filter?.(owner.brick, to, message) === false
    ) {
      this.stats.dropped += 1;
      message.release?.();
      return;
    }
    link.bytesInFlight += bytes;
    const sent = { ...message, boot: port.boot };
    link.corked.push({ message: sent, bytes, body: Buffer.concat(message.body as Buffer[]) });
    if (link.corked.length === 1) {
      this.#clock.schedule(0, owner, eventKind.soon, 1, () => this.#uncork(link));
    }
  }

  #uncork(link: Link): void {
    const packets = link.corked;
    link.corked = [];
    if (packets.length > 0) this.#leave(link, packets);
  }

  #knowsWhere(port: Port, to: BrickNumber): boolean {
    const address = this.#ports.get(to)?.address ?? null;
    if (address !== null && this.closedAddresses.has(address)) return false;
    return port.peers.has(to) && (address === null || port.peers.get(to) === address);
  }

  #leave(link: Link, packets: Packet[]): void {
    if (link.dials.clogged) link.held.push(packets);
    else this.#travel(link, packets);
  }

  #travel(link: Link, packets: Packet[]): void {
    const prng = this.#prng;
    const { dials } = link;
    const together: Packet[] = [];
    for (const packet of packets) {
      if (prng.chance(dials.duplicateChance)) {
        this.stats.duplicated += 1;
        link.bytesInFlight += packet.bytes;
        const body = Buffer.from(packet.body);
        const { release: _, ...message } = packet.message;
        const twin = { ...packet, message: { ...message, body: [body] }, body };
        this.#arriveAfter(link, this.#latencyMs(dials) + prng.unit() * dials.reorderMs, [twin]);
      }
      if (prng.chance(dials.reorderChance)) {
        this.#arriveAfter(link, this.#latencyMs(dials) + prng.unit() * dials.reorderMs, [packet]);
      } else {
        together.push(packet);
      }
    }
    const isBulk = ({ message }: Packet) => message.isBulk === true && link.from !== link.to;
    this.#stream(
      link,
      "lastArrivalMs",
      together.filter((packet) => !isBulk(packet)),
    );
    for (const packet of together.filter(isBulk)) this.#stream(link, "lastBulkArrivalMs", [packet]);
  }

  /** Sends the packets in one piece, behind all earlier ones of their connection. */
  #stream(link: Link, last: "lastArrivalMs" | "lastBulkArrivalMs", together: Packet[]): void {
    if (together.length === 0) return;
    const [prng, { dials }] = [this.#prng, link];
    // A brick's messages to itself arrive on the next tick.
    const latencyMs = link.from === link.to ? 0 : this.#latencyMs(dials);
    const bytes = together.reduce((sum, packet) => sum + packet.bytes, 0);
    const onTheWireMs = link.from === link.to ? 0 : (bytes / dials.bytesPerSecond) * 1000;
    const turnMs = Math.max(latencyMs, link[last] - this.#clock.nowMs);
    const { nowMs } = this.#clock;
    const resendMs = link.tcp.delayMs(dials, prng, bytes, nowMs, link[last] - nowMs);
    if (resendMs === null) {
      link.bytesInFlight -= bytes;
      this.stats.dropped += together.length;
      for (const { message } of together) message.release?.();
      return;
    }
    const event = this.#arriveAfter(link, turnMs + onTheWireMs + resendMs, together);
    link[last] = event.atMs;
  }

  #latencyMs(dials: LinkDials): number {
    return dials.latencyMs[0] + this.#prng.unit() * (dials.latencyMs[1] - dials.latencyMs[0]);
  }

  #arriveAfter(link: Link, delayMs: number, packets: Packet[]): SimEvent {
    const first = packets[0]!.message;
    const type = (first.type << 16) | (link.from & 0xffff);
    const inTurnMs = delayMs + this.#handlingMs(link.to, delayMs, packets.length);
    return this.#clock.schedule(inTurnMs, link.wire, eventKind.message, type, () => {
      for (const packet of packets) this.#deliver(link, packet);
    });
  }

  /** Queues other work on the brick's CPU, at the cost of one message. */
  handle(brick: BrickNumber): Promise<void> {
    const delayMs = this.#handlingMs(brick, 0, 1);
    return new Promise((resolve) => {
      this.#clock.schedule(delayMs, null, eventKind.control, 0, resolve);
    });
  }

  /** The queueing and CPU time added to `count` messages that arrive after `delayMs`. */
  #handlingMs(brick: BrickNumber, delayMs: number, count: number): number {
    if (this.handlingMs === 0) return 0;
    const arrivalMs = this.#clock.nowMs + delayMs;
    const beginMs = Math.max(arrivalMs, this.#busyUntilMs.get(brick) ?? 0);
    const endMs = beginMs + count * this.handlingMs;
    this.#busyUntilMs.set(brick, endMs);
    return endMs - arrivalMs;
  }

  #deliver(link: Link, packet: Packet): void {
    link.bytesInFlight -= packet.bytes;
    const port = this.#ports.get(link.to);
    // A brick's messages to itself are lost in a crash. Others may reach its next boot.
    const gone = link.from === link.to && port?.boot !== packet.message.boot;
    const isRefused = port !== undefined && !shareSecret(this.#ports.get(link.from)!, port);
    if (port?.receiver == null || !port.owner.alive || link.dials.cut || gone || isRefused) {
      this.stats.dropped += 1;
      packet.message.release?.();
      return;
    }
    const caller = this.ownerOf(link.from);
    if (caller !== null) port.callers.set(link.from, caller);
    const { message, body } = packet;
    assert(isMadeOf(body, message.body), `brick ${link.from} changed buffers that it had sent`);
    const { trace } = this.#clock;
    trace.add((message.type << 1) | (message.reply ? 1 : 0));
    trace.add(message.request);
    trace.add(crc32(body));
    this.stats.delivered += 1;
    link.deliveredCount += 1;
    try {
      port.receiver(link.from, link.from === link.to ? message : received(message, body));
    } catch (error) {
      port.owner.failed(error);
    }
  }

  /** Lets the peers see that the process of this brick has ended. */
  hangUp(brick: BrickNumber): void {
    this.#ports.get(brick)!.hasHungUp = true;
  }

  ownerOf(brick: BrickNumber): EventOwner | null {
    return this.#ports.get(brick)?.owner ?? null;
  }

  #link(from: BrickNumber, to: BrickNumber): Link {
    const key = from * 0x10000 + to;
    let link = this.#links.get(key);
    if (link === undefined) {
      const dials = from === to ? healthyLink() : { ...this.defaults };
      const wire = new Wire(this, to);
      const counts = {
        bytesInFlight: 0,
        lastArrivalMs: 0,
        lastBulkArrivalMs: 0,
        deliveredCount: 0,
      };
      link = { from, to, dials, corked: [], held: [], wire, tcp: new SimTcp(), ...counts };
      this.#links.set(key, link);
    }
    return link;
  }
}

/**
 * Received bodies are pooled buffers, as on the real network. Here even short ones are pooled, so
 * that any message can expose a use after release.
 */
function received({ release, ...message }: Message, body: Buffer): Message {
  release?.();
  if (body.length === 0) return { ...message, body: [body] };
  const lent = lend(body.length);
  body.copy(lent);
  return { ...message, body: [lent], release: () => giveBack(lent) };
}

/** Processes that were given no secrets talk to all others. */
function shareSecret({ secretIds: ours }: Port, { secretIds: theirs }: Port): boolean {
  return ours.length === 0 || theirs.length === 0 || ours.some((id) => theirs.includes(id));
}

function isMadeOf(body: Buffer, parts: readonly Uint8Array[]): boolean {
  let at = 0;
  for (const part of parts) {
    if (body.compare(part, 0, part.length, at, at + part.length) !== 0) return false;
    at += part.length;
  }
  return at === body.length;
}

/**
 * Owns the messages in flight to a brick, so that they survive its crashes but wait in a freeze.
 */
class Wire implements EventOwner {
  readonly alive = true;
  readonly brick: BrickNumber;
  readonly #network: SimNetwork;

  constructor(network: SimNetwork, brick: BrickNumber) {
    this.#network = network;
    this.brick = brick;
  }

  get frozenUntilMs(): number {
    const owner = this.#network.ownerOf(this.brick);
    return owner?.alive ? owner.frozenUntilMs : 0;
  }

  failed(error: unknown): void {
    throw error;
  }
}
