import net from "node:net";
import { assert } from "../assert.ts";
import { sendQueueBytesMax } from "../memory/memory-budget.ts";
import type { Log } from "../platform/log-levels.ts";
import { backoffMs } from "../platform/pause.ts";
import type { Inquiries, Message, Network } from "../platform/platform.ts";
import type { BrickNumber } from "../sizes.ts";
import { parseAddress } from "./address.ts";
import { BulkConnections } from "./bulk-connections-io.ts";
import { type CloseReason, Connection, keepaliveEveryMs, silenceMsMax } from "./connection-io.ts";
import { oldestOfBusiest } from "./eviction.ts";
import { frameBodyBytesMax, frameHeaderBytes, messageBodyBytes, messageTypeMax } from "./frame.ts";
import { type HandshakeIdentity, refusalTexts } from "./handshake.ts";
import { inquire } from "./inquiry-io.ts";
import { listenHost } from "./listen-host-io.ts";
import { inquiryMessage } from "./message.ts";

/**
 * The network between bricks: one regular TCP connection for each pair, used in both directions.
 * Bulk messages go beside it (bulk-connections-io.ts).
 *
 * The brick with the lower number dials as soon as it knows the address, and keeps retrying. The
 * other dials only if it has something to send and no connection has arrived for a while. If a pair
 * ends up with two connections, both sides send on the one that the lower number dialed.
 *
 * A brick also answers peers that it has no address for: the handshake has proved cluster, number
 * and secret. A brick that was down may not know the address of the current leader.
 */

/** The most accepted connections still in their handshake. A further one evicts one of them. */
export const strangersMax = 64;
/** The most connections per peer. There are several only until dead ones are detected. */
const connectionsPerPeerMax = 4;
const redialDelayMsMin = 40;
const redialDelayMsMax = 2000;
/** How long the brick with the higher number waits for the other to connect. */
const higherDialDelayMs = 100;
const refusalLogEveryMs = 1000;
/** Messages wait at most this many turns of the event loop for further messages. */
const lingerTurnsMax = 3;
/** Sends are delayed for batching only if recent flushes averaged at least this many messages. */
const lingerMessagesMin = 1.5;
/**
 * This many queued messages for one peer are sent at once, even within a turn. Otherwise two bricks
 * would alternate, each idle while the other works through a long batch.
 */
const flushAtMessages = 8;
/** The moving average of messages per flush covers about this many flushes. */
const flushesAveraged = 16;

export interface NetworkOptions extends HandshakeIdentity {
  /** This boot's number, sent with every message. */
  boot: number;
  /** "HOST:PORT"; port 0 takes a free one. */
  listen: string;
  log: Log;
  /** Limit of the queue for each peer; `sendQueueBytesMax` by default. */
  sendQueueBytes?: number;
}

export interface NetworkStats {
  sentMessages: number;
  sentBytes: number;
  receivedBytes: number;
  /** Messages not sent: unknown peer, no connection, or a full queue. */
  droppedMessages: number;
  droppedBytes: number;
  /** Handshakes that failed or timed out, and connections above `strangersMax`. */
  refusedConnections: number;
  /** Connections closed because of what they sent. */
  faultyConnections: number;
  dials: number;
  connections: number;
  encryptedConnections: number;
}

type Secrets = Required<Pick<HandshakeIdentity, "secret" | "nextSecret">>;

export interface RealNetwork extends Network, Inquiries {
  /** Where this brick listens, with the actual port. */
  readonly address: string;
  readonly stats: Readonly<NetworkStats>;
  /** What this brick proves in a handshake now. */
  identity(): HandshakeIdentity;
  /** The connections on which messages are sent or received. */
  connections(): Connection[];
  /** Accepts only these secrets from now on, and closes the connections that proved another. */
  useSecrets(secrets: Secrets): void;
  close(): Promise<void>;
}

interface Peer {
  readonly number: BrickNumber;
  /** null for a peer without a known address: it can be sent to only while it is connected. */
  address: string | null;
  connections: Connection[];
  dialing: Connection | null;
  /** The connection that messages are sent on; one of `connections`. */
  current: Connection | null;
  queue: Message[];
  queuedBytes: number;
  /** The dials since the last connection. */
  dials: number;
  redialTimer: NodeJS.Timeout | null;
}

/** Resolves once the brick listens; rejects with Node's error if the address is in use. */
export async function openNetwork(options: NetworkOptions): Promise<RealNetwork> {
  const boundHost = await listenHost(parseAddress(options.listen).host);
  const network = new TcpNetwork(options);
  await network.listen(boundHost);
  return network;
}

class TcpNetwork implements RealNetwork {
  address: string;
  readonly stats: NetworkStats = {
    sentMessages: 0,
    sentBytes: 0,
    receivedBytes: 0,
    droppedMessages: 0,
    droppedBytes: 0,
    refusedConnections: 0,
    faultyConnections: 0,
    dials: 0,
    connections: 0,
    encryptedConnections: 0,
  };
  #options: NetworkOptions;
  readonly #peers = new Map<BrickNumber, Peer>();
  readonly #strangers = new Set<Connection>();
  readonly #bulk = new BulkConnections((peer) => {
    const { address } = this.#peers.get(peer)!;
    const identity = { ...this.#options, isBulk: true };
    if (address === null) return null;
    return new Connection(identity, this.#events, { peer, ...parseAddress(address) });
  });
  readonly #server: net.Server;
  readonly #keepaliveTimer: NodeJS.Timeout;
  #receiver: ((from: BrickNumber, message: Message) => void) | null = null;
  #answer: ((from: BrickNumber, question: Buffer) => Buffer) | null = null;
  /** Messages to this brick itself, not delivered yet. */
  #toSelf: Message[] = [];
  /** Peers with queued messages and a connection, to be flushed soon. */
  #unflushed: Peer[] = [];
  #flushAsked = false;
  /** The total number of messages queued, now and at the last call of `#mayLinger`. */
  #queuedCount = 0;
  #queuedAtLastCheck = 0;
  #lingered = 0;
  /** Average number of messages in a flush. */
  #flushMessagesMean = 1;
  #checkedAtMs = performance.now();
  #refusalLoggedAtMs = Number.NEGATIVE_INFINITY;
  #open = true;

  constructor(options: NetworkOptions) {
    assert(options.self > 0 && options.self <= 0xffff);
    assert(Number.isSafeInteger(options.boot) && options.boot >= 0);
    this.#options = options;
    this.address = options.listen;
    this.#server = net.createServer({ pauseOnConnect: true }, (socket) => this.#accept(socket));
    this.#keepaliveTimer = setInterval(() => this.#checkConnections(), keepaliveEveryMs);
  }

  listen(boundHost: string): Promise<void> {
    const { host, port } = parseAddress(this.#options.listen);
    return new Promise((resolve, reject) => {
      const refused = (error: Error) => {
        clearInterval(this.#keepaliveTimer);
        reject(error);
      };
      this.#server.once("error", refused);
      this.#server.listen({ host: boundHost, port }, () => {
        this.#server.off("error", refused);
        this.#server.on("error", (error) => this.#options.log(`network: ${error.message}`, "warn"));
        const bound = this.#server.address() as net.AddressInfo;
        this.address = `${host.includes(":") ? `[${host}]` : host}:${bound.port}`;
        resolve();
      });
    });
  }

  send(to: BrickNumber, message: Message): void {
    const bodyBytes = messageBodyBytes(message);
    assert(bodyBytes <= frameBodyBytesMax, "the message is too long");
    assert(message.type > 0 && message.type <= messageTypeMax, "type 0 is the network's own");
    if (!this.#open) {
      message.release?.();
      return;
    }
    message.boot = this.#options.boot;
    if (to === this.#options.self) {
      // Deliver right after this callback, so that any messages it triggers go out in this turn.
      if (this.#toSelf.length === 0) queueMicrotask(() => this.#deliverToSelf());
      this.#toSelf.push(message);
      return;
    }
    const bytes = frameHeaderBytes + bodyBytes;
    const peer = this.#peers.get(to);
    const written = (peer?.current?.waitingBytes ?? 0) + this.#bulk.waitingBytes(to);
    const waiting = (peer?.queuedBytes ?? 0) + written;
    const queueBytesMax = this.#options.sendQueueBytes ?? sendQueueBytesMax;
    const unknown = peer === undefined || (peer.address === null && peer.current === null);
    if (unknown || waiting + bytes > queueBytesMax) {
      this.stats.droppedMessages += 1;
      this.stats.droppedBytes += bytes;
      message.release?.();
      return;
    }
    const bulk = message.isBulk && peer.current !== null ? this.#bulk.use(to) : null;
    if (bulk !== null) {
      this.stats.sentMessages += 1;
      this.stats.sentBytes += bytes;
      bulk.send([message]);
      return;
    }
    this.#queuedCount += 1;
    peer.queue.push(message);
    peer.queuedBytes += bytes;
    if (peer.current === null) {
      this.#dialSoon(peer);
    } else if (peer.queue.length === flushAtMessages) {
      this.#flushPeer(peer);
    } else if (peer.queue.length === 1) {
      if (!this.#unflushed.includes(peer)) this.#unflushed.push(peer);
      this.#askForFlush();
    }
  }

  flush(): void {
    for (const peer of this.#unflushed) this.#flushPeer(peer);
  }

  onMessage(receiver: (from: BrickNumber, message: Message) => void): void {
    assert(this.#receiver === null, "the receiver is set once");
    this.#receiver = receiver;
  }

  ask(
    peer: BrickNumber,
    address: string,
    question: Buffer,
    timeoutMs: number,
  ): Promise<Buffer | null> {
    return inquire(this.#options, { peer, address, timeoutMs }, question);
  }

  onQuestion(answer: (from: BrickNumber, question: Buffer) => Buffer): void {
    this.#answer = answer;
  }

  setPeers(addresses: ReadonlyMap<BrickNumber, string>): void {
    for (const peer of this.#peers.values()) {
      if (peer.address !== null && !addresses.has(peer.number)) this.#removePeer(peer);
    }
    for (const [number, address] of addresses) {
      if (number === this.#options.self) continue;
      assert(number > 0 && number <= 0xffff);
      parseAddress(address);
      const peer = this.#findOrAddPeer(number);
      if (peer.address !== address) this.#changeAddress(peer, address);
    }
  }

  isDisconnected(peer: BrickNumber): boolean {
    return this.#peers.get(peer)?.current === null;
  }

  identity(): HandshakeIdentity {
    return this.#options;
  }

  connections(): Connection[] {
    const regular = [...this.#peers.values()].flatMap(({ current }) => current ?? []);
    return [...regular, ...this.#bulk.all().filter(({ usable }) => usable)];
  }

  useSecrets(secrets: Secrets): void {
    this.#options = { ...this.#options, ...secrets };
    const ofPeers = [...this.#peers.values()].flatMap((peer) => [
      peer.dialing,
      ...peer.connections,
    ]);
    for (const connection of [...this.#strangers, ...ofPeers, ...this.#bulk.all()]) {
      // A handshake in progress is closed too, because it would still accept the old secrets.
      const proved = connection?.secret;
      if (proved?.equals(secrets.secret) || (proved && secrets.nextSecret?.equals(proved)))
        continue;
      connection?.close({ code: "closed", detail: "the cluster secret has changed" });
    }
  }

  async close(): Promise<void> {
    if (!this.#open) return;
    this.#open = false;
    clearInterval(this.#keepaliveTimer);
    const closed = new Promise((resolve) => this.#server.close(resolve));
    for (const peer of this.#peers.values()) this.#removePeer(peer);
    for (const connection of [...this.#strangers, ...this.#bulk.all()])
      connection.close({ code: "closed", detail: "shutting down" });
    await closed;
  }

  #findOrAddPeer(number: BrickNumber): Peer {
    let peer = this.#peers.get(number);
    if (peer === undefined) {
      peer = {
        number,
        address: null,
        connections: [],
        dialing: null,
        current: null,
        queue: [],
        queuedBytes: 0,
        dials: 0,
        redialTimer: null,
      };
      this.#peers.set(number, peer);
    }
    return peer;
  }

  /**
   * Closes connections dialed to the old address. Connections that the peer made stay open: the new
   * address may have been learned through them.
   */
  #changeAddress(peer: Peer, address: string): void {
    peer.address = address;
    this.#stopRedial(peer);
    this.#bulk.hangUp(peer.number);
    const why: CloseReason = { code: "closed", detail: `it is at ${address} now` };
    peer.dialing?.close(why);
    for (const connection of peer.connections.filter(({ dialed }) => dialed)) connection.close(why);
    const isWanted = this.#options.self < peer.number || peer.queue.length > 0;
    if (isWanted && peer.current === null) this.#dialSoon(peer);
  }

  #stopRedial(peer: Peer): void {
    if (peer.redialTimer !== null) clearTimeout(peer.redialTimer);
    peer.redialTimer = null;
    peer.dials = 0;
  }

  #removePeer(peer: Peer): void {
    peer.address = null;
    this.#stopRedial(peer);
    this.#dropQueue(peer);
    const why: CloseReason = { code: "closed", detail: "no longer a peer" };
    peer.dialing?.close(why);
    const bulk = this.#bulk.all().filter((connection) => connection.peer === peer.number);
    for (const connection of [...peer.connections, ...bulk]) connection.close(why);
  }

  #dropQueue(peer: Peer): void {
    this.stats.droppedMessages += peer.queue.length;
    this.stats.droppedBytes += peer.queuedBytes;
    const dropped = peer.queue;
    peer.queue = [];
    peer.queuedBytes = 0;
    for (const message of dropped) message.release?.();
  }

  /** True if recent flushes mostly sent a single message. */
  get #isTrafficSparse(): boolean {
    return this.#flushMessagesMean < lingerMessagesMin;
  }

  /** Flushes after the current callback if traffic is sparse, else at the end of the turn. */
  #askForFlush(): void {
    if (this.#flushAsked) return;
    this.#flushAsked = true;
    const flush = () => this.#flush();
    if (this.#isTrafficSparse) queueMicrotask(flush);
    else setImmediate(flush);
  }

  #flush(): void {
    this.#flushAsked = false;
    if (this.#mayLinger()) this.#askForFlush();
    else {
      const peers = this.#unflushed;
      this.#unflushed = [];
      this.#lingered = 0;
      const sentBefore = this.stats.sentMessages;
      for (const peer of peers) this.#flushPeer(peer);
      const sent = this.stats.sentMessages - sentBefore;
      this.#flushMessagesMean += (sent - this.#flushMessagesMean) / flushesAveraged;
    }
  }

  #deliverToSelf(): void {
    const own = this.#toSelf;
    this.#toSelf = [];
    for (const message of own) this.#receiver?.(this.#options.self, message);
  }

  /**
   * Under load, a flush waits a few more event-loop turns while each adds messages: the socket
   * write costs more than all other work for a message. A single message does not wait.
   */
  #mayLinger(): boolean {
    const grew = this.#queuedCount !== this.#queuedAtLastCheck;
    this.#queuedAtLastCheck = this.#queuedCount;
    if (this.#isTrafficSparse) return false;
    if (!grew || this.#unflushed.length === 0 || this.#lingered >= lingerTurnsMax) return false;
    this.#lingered += 1;
    return true;
  }

  #flushPeer(peer: Peer): void {
    if (peer.current === null || peer.queue.length === 0) return;
    const messages = peer.queue;
    this.stats.sentMessages += messages.length;
    this.stats.sentBytes += peer.queuedBytes;
    peer.queue = [];
    peer.queuedBytes = 0;
    peer.current.send(messages);
  }

  /** Dials now or after the delay, unless a dial is in progress or due. */
  #dialSoon(peer: Peer): void {
    if (!this.#open || peer.address === null) return;
    if (peer.dialing !== null || peer.redialTimer !== null) return;
    const wait = this.#options.self < peer.number ? 0 : higherDialDelayMs;
    const delayMs = backoffMs(peer.dials, redialDelayMsMin, redialDelayMsMax) || wait;
    peer.redialTimer = setTimeout(() => {
      peer.redialTimer = null;
      this.#dial(peer);
    }, delayMs);
  }

  #dial(peer: Peer): void {
    if (peer.address === null || peer.current !== null || peer.dialing !== null) return;
    this.stats.dials += 1;
    peer.dials += 1;
    const end = { peer: peer.number, ...parseAddress(peer.address) };
    peer.dialing = new Connection(this.#options, this.#events, end);
  }

  #accept(socket: net.Socket): void {
    if (!this.#open) {
      socket.destroy();
      return;
    }
    if (this.#strangers.size >= strangersMax) {
      this.stats.refusedConnections += 1;
      const evicted = oldestOfBusiest(this.#strangers)!;
      evicted.close({ code: "closed", detail: "too many handshakes at once" });
    }
    this.#strangers.add(new Connection(this.#options, this.#events, { accepted: socket }));
  }

  readonly #events = {
    authenticated: (connection: Connection) => this.#noteAuthenticated(connection),
    message: (connection: Connection, message: Message) => {
      if (connection.isInquiry) return this.#answerInquiry(connection, message);
      this.stats.receivedBytes += frameHeaderBytes + message.body[0]!.length;
      this.#receiver?.(connection.peer, message);
    },
    closed: (connection: Connection, why: CloseReason) => this.#noteClosed(connection, why),
  };

  #answerInquiry(connection: Connection, { body }: Message): void {
    const answer = this.#answer?.(connection.peer, Buffer.concat(body));
    if (answer !== undefined && connection.usable) connection.send([inquiryMessage(answer)]);
    connection.end();
  }

  #noteAuthenticated(connection: Connection): void {
    // A one-off request connection counts against `strangersMax` until it is closed.
    if (connection.isInquiry) return;
    this.#strangers.delete(connection);
    if (connection.isBulk) {
      if (!connection.dialed) this.#bulk.accept(connection);
      return;
    }
    const peer = this.#findOrAddPeer(connection.peer);
    if (peer.dialing === connection) peer.dialing = null;
    peer.dials = 0;
    peer.connections.push(connection);
    this.#countConnection(connection, 1);
    if (peer.connections.length > connectionsPerPeerMax) {
      peer.connections[0]!.close({ code: "closed", detail: "too many connections" });
    }
    this.#chooseConnection(peer);
    for (const duplicate of [...peer.connections]) {
      if (duplicate === peer.current) continue;
      // Only its dialer closes a duplicate connection. Of two accepted ones, the newer is kept.
      if (duplicate.dialed) duplicate.end();
      else if (duplicate.dialed === connection.dialed && duplicate !== connection) {
        duplicate.close({ code: "closed", detail: "the peer called again" });
      }
    }
  }

  #countConnection({ encrypted }: Connection, by: number): void {
    this.stats.connections += by;
    if (encrypted) this.stats.encryptedConnections += by;
  }

  /** Prefers the connection dialed by the lower-numbered brick, and otherwise the newest. */
  #chooseConnection(peer: Peer): void {
    const lowerDials = this.#options.self < peer.number;
    let best: Connection | null = null;
    for (const connection of peer.connections) {
      if (!connection.usable) continue;
      if (best === null || connection.dialed === lowerDials || best.dialed !== lowerDials) {
        best = connection;
      }
    }
    if (best !== peer.current) this.#bulk.hangUp(peer.number);
    peer.current = best;
    if (best !== null) this.#flushPeer(peer);
  }

  #noteClosed(connection: Connection, why: CloseReason): void {
    const wasStranger = this.#strangers.delete(connection);
    if (why.code === "fault") this.stats.faultyConnections += 1;
    // On a bad link, every probe runs out of time.
    const isLate = why.code === "deadline" && wasStranger && !connection.isInquiry;
    if (why.code === "refused" || isLate) {
      this.stats.refusedConnections += 1;
      this.#logRefusal(connection, why);
    }
    const peer = this.#peers.get(connection.peer);
    if (peer === undefined || connection.isInquiry || connection.isBulk) return;
    if (peer.dialing === connection) {
      peer.dialing = null;
      // The peer cannot be reached. What was queued is lost; the senders retry.
      if (peer.current === null) this.#dropQueue(peer);
    }
    const at = peer.connections.indexOf(connection);
    if (at >= 0) {
      peer.connections.splice(at, 1);
      this.#countConnection(connection, -1);
    }
    this.#chooseConnection(peer);
    // Another connection remains, as when two bricks dial each other at once. Nothing is lost.
    if (peer.current !== null) return;
    if (at >= 0 && this.#open) {
      this.#options.log(`network: lost brick ${peer.number}: ${describe(why)}`, "warn");
    }
    if (peer.address === null) this.#dropQueue(peer);
    else if (this.#options.self < peer.number || peer.queue.length > 0) this.#dialSoon(peer);
  }

  /** Rate-limited, so that unauthenticated peers cannot flood the log. */
  #logRefusal(connection: Connection, why: CloseReason): void {
    const nowMs = performance.now();
    if (nowMs - this.#refusalLoggedAtMs < refusalLogEveryMs) return;
    this.#refusalLoggedAtMs = nowMs;
    const whom = connection.dialed ? `by brick ${connection.peer}` : connection.remoteAddress;
    this.#options.log(
      `network: refused ${whom}: ${describe(why)} (${this.stats.refusedConnections} so far)`,
      "warn",
    );
  }

  /** Once a second: sends keepalives on quiet connections and closes dead ones. */
  #checkConnections(): void {
    const nowMs = performance.now();
    // If this process was stalled, keepalives may be waiting unread, so no peer is timed out now.
    const stoodStill = nowMs - this.#checkedAtMs > 2 * keepaliveEveryMs;
    this.#checkedAtMs = nowMs;
    for (const stranger of this.#strangers) {
      if (nowMs - stranger.lastReceivedMs > silenceMsMax)
        stranger.close({ code: "closed", detail: "silence" });
    }
    this.#bulk.prune(nowMs);
    const regular = [...this.#peers.values()].flatMap((peer) => peer.connections);
    for (const connection of [...regular, ...this.#bulk.all()])
      connection.check(nowMs, !stoodStill);
  }
}

function describe(why: CloseReason): string {
  switch (why.code) {
    case "closed":
      return why.detail;
    case "deadline":
      return "no handshake in time";
    case "refused":
      if (why.tlsError === undefined) return refusalTexts[why.reason];
      return `${refusalTexts[why.reason]}, or OpenSSL's settings forbid the cipher (${why.tlsError})`;
    case "fault":
      return why.fault.code === "tls_record"
        ? "bytes were changed on their way"
        : `it sent bytes that no brick sends (${why.fault.code})`;
  }
}
