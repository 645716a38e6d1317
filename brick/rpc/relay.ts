import { NumberMap } from "../memory/number-map.ts";
import type { Clock, Message, Network, TimerHandle } from "../platform/platform.ts";
import type { Trace } from "../platform/traces.ts";
import type { BrickNumber } from "../sizes.ts";
import type { LinkWatch } from "./link-watch.ts";
import {
  decodeHeartbeat,
  encodeHeartbeat,
  heartbeatMessage,
  relayedMessage,
  unwrap,
  wrap,
} from "./relay-messages.ts";

/**
 * A firewall rule or a bad switch port can partition two bricks that both still reach the leader.
 * Both stay up, so there is no failover, and anything that needs both would hang: a forwarded
 * command, a shard's replication, garbage collection.
 *
 * So messages are relayed around a broken link, through a third brick. A brick watches a link by
 * sending a heartbeat every second, which says whether it hears that peer and lists its own broken
 * links. A link is broken if either direction is, or if it loses packets (link-watch.ts). Its
 * messages then go through a brick with working links to both ends, until it works again. The
 * layers above tolerate lost and reordered messages.
 *
 * A small cluster watches all links. In a large one that would be quadratic, so a brick watches the
 * links that are in use or in doubt, and probes the others in turn.
 *
 * Declaring one end down would discard a healthy brick's copies and vote, and it would return with
 * its next keepalive (Ceph calls this flapping). Relaying is the remedy of Alfatafta et al.,
 * "Toward a Generic Fault Tolerance Technique for Partial Network Partitioning", OSDI 2020, here
 * with one hop at most.
 */

const heartbeatEveryMs = 1000;
/** A peer counts as silent once we have sent this many heartbeats since its last message. */
const silentBeatsMax = 3;
/** A link is reported once it has been broken for so many heartbeats while both ends were up. */
const reportAfterBeats = 3;
/** The longest time from the break of a link to its report. */
export const linkReportMsMax = (silentBeatsMax + 1 + reportAfterBeats) * heartbeatEveryMs;
/** In a cluster of up to this many bricks, each one sends its periodic messages to all others. */
export const smallClusterBricksMax = 16;
/** A link is in use for so many heartbeats after its last message. A break shows within them. */
const usedBeatsMax = silentBeatsMax + 2;
/** How many unused links a brick probes with each heartbeat. */
const probesPerBeat = 2;

interface Link {
  readonly peer: BrickNumber;
  /** Heartbeats since the peer's last message. A timer would misfire after we were paused. */
  silentBeats: number;
  /** Consecutive heartbeats that were sent on this link; 0 while it is not watched. */
  watchedBeats: number;
  /** The link is in use until the heartbeat with this number. */
  usedUntilBeat: number;
  /** From the peer's last heartbeat: whether it receives our messages, and its broken links. */
  hearsUs: boolean;
  unreached: readonly BrickNumber[];
  /** The link loses large or many packets, so whatever arrives on it proves nothing. */
  isBad: boolean;
  /** Heartbeats for which the link has been broken while both ends were up. */
  brokenBeats: number;
}

interface RelayDeps {
  readonly clock: Clock;
  readonly trace: Trace;
  readonly network: Network;
  readonly links: Pick<LinkWatch, "badLinks">;
  readonly self: BrickNumber;
  /** Whether the cluster considers both this brick and `peer` up. */
  areBothUp(peer: BrickNumber): boolean;
}

/** The network, with detours around broken links. */
export class Relay implements Network {
  /** Messages that this brick has passed on between two others. */
  relayedCount = 0;
  readonly #deps: RelayDeps;
  readonly #byPeer = new NumberMap<Link>();
  #links: Link[] = [];
  /** The peers whose links were broken at the last heartbeat. */
  #unreached: readonly BrickNumber[] = [];
  #beats = 0;
  #timer: TimerHandle;

  constructor(deps: RelayDeps) {
    this.#deps = deps;
    this.#timer = deps.clock.after(heartbeatEveryMs, () => this.#beat());
  }

  send(to: BrickNumber, message: Message): void {
    const { network, self } = this.#deps;
    const link = this.#byPeer.get(to);
    const detour =
      link === undefined || works(link)
        ? undefined
        : this.#links.find((via) => isProven(via) && !via.unreached.includes(to));
    this.#noteUse(link);
    this.#noteUse(detour);
    if (detour === undefined) network.send(to, message);
    else network.send(detour.peer, wrap(message, { from: self, to }));
  }

  onMessage(receiver: (from: BrickNumber, message: Message) => void): void {
    this.#deps.network.onMessage((from, message) => {
      const link = this.#byPeer.get(from);
      if (link !== undefined) link.silentBeats = 0;
      if (message.type !== heartbeatMessage.type) this.#noteUse(link);
      if (message.type === relayedMessage.type) this.#receiveRelayed(from, message, receiver);
      else if (message.type !== heartbeatMessage.type) receiver(from, message);
      else if (link !== undefined) this.#receiveHeartbeat(link, message);
    });
  }

  /** A new peer's link counts as working until the peer has been silent for the usual time. */
  setPeers(peers: ReadonlyMap<BrickNumber, string>): void {
    this.#deps.network.setPeers(peers);
    const links = [...peers.keys()].map(
      (peer): Link =>
        this.#byPeer.get(peer) ?? {
          peer,
          silentBeats: 0,
          watchedBeats: 0,
          usedUntilBeat: 0,
          hearsUs: true,
          unreached: [],
          isBad: false,
          brokenBeats: 0,
        },
    );
    for (const { peer } of this.#links) this.#byPeer.delete(peer);
    for (const link of links) this.#byPeer.set(link.peer, link);
    this.#links = links;
  }

  /** The bricks that are up, but that this one has not reached directly for some seconds. */
  brokenLinks(): BrickNumber[] {
    const broken = this.#links.filter((link) => link.brokenBeats >= reportAfterBeats);
    return broken.map(({ peer }) => peer).sort((a, b) => a - b);
  }

  close(): void {
    this.#timer.cancel();
  }

  #isSmall(): boolean {
    return this.#links.length < smallClusterBricksMax;
  }

  #noteUse(link: Link | undefined): void {
    if (link !== undefined) link.usedUntilBeat = this.#beats + usedBeatsMax;
  }

  #isUsed(link: Link): boolean {
    return this.#isSmall() || this.#beats < link.usedUntilBeat;
  }

  #receiveHeartbeat(link: Link, { body, reply }: Message): void {
    Object.assign(link, decodeHeartbeat(body[0]));
    if (!reply && !this.#isUsed(link)) this.#sendHeartbeat(link, true);
    // The sender may want to go through this brick, and must learn whether that would work.
    for (const peer of link.unreached) {
      if (this.#deps.areBothUp(peer)) this.#noteUse(this.#byPeer.get(peer));
    }
  }

  #receiveRelayed(
    sender: BrickNumber,
    outer: Message,
    receiver: (from: BrickNumber, message: Message) => void,
  ): void {
    const { network, self } = this.#deps;
    const relayed = unwrap(outer);
    if (relayed === null) return;
    const { from, to, message } = relayed;
    if (to === self) {
      const link = this.#byPeer.get(from);
      // The sender found the link broken while it was unused here. The reply needs the detour, too.
      if (link !== undefined && !this.#isUsed(link)) link.hearsUs = false;
      this.#noteUse(link);
      receiver(from, message);
    } else if (from === sender) {
      this.relayedCount += 1;
      this.#noteUse(this.#byPeer.get(to));
      // The original sender's boot number is known only from the first hop's frame.
      network.send(to, wrap({ ...message, boot: outer.boot }, { from, to }));
    }
  }

  #beat(): void {
    const { clock, areBothUp } = this.#deps;
    this.#timer = clock.after(heartbeatEveryMs, () => this.#beat());
    this.#beats += 1;
    const isSearching = this.#unreached.length > 0;
    const bad = this.#deps.links.badLinks();
    for (const [at, link] of this.#links.entries()) {
      link.isBad = bad.some(({ peer }) => peer === link.peer);
      const isWatched = this.#isUsed(link) || this.#isProbed(link, at, isSearching);
      link.silentBeats += 1;
      link.watchedBeats = isWatched ? link.watchedBeats + 1 : 0;
      link.hearsUs ||= !isWatched;
      link.brokenBeats = works(link) || !areBothUp(link.peer) ? 0 : link.brokenBeats + 1;
    }
    const before = this.#unreached.join();
    this.#unreached = this.#links.filter((link) => !works(link)).map(({ peer }) => peer);
    if (this.#unreached.join() !== before) {
      this.#deps.trace("link.changed", { unreached: this.#unreached });
    }
    for (const link of this.#links) if (link.watchedBeats > 0) this.#sendHeartbeat(link, false);
  }

  /** Whether an unused link gets a heartbeat: it is in doubt, may be a detour, or has its turn. */
  #isProbed(link: Link, at: number, isSearching: boolean): boolean {
    const { self, areBothUp } = this.#deps;
    const count = this.#links.length;
    const isInDoubt = !link.hearsUs || (link.watchedBeats > 0 && link.silentBeats > 0);
    if (isInDoubt && areBothUp(link.peer)) return true;
    if (isSearching && (at + self) % Math.ceil(count / smallClusterBricksMax) === 0) return true;
    return (at + self + this.#beats * probesPerBeat) % count < probesPerBeat;
  }

  #sendHeartbeat(link: Link, reply: boolean): void {
    const body = encodeHeartbeat({ hearsUs: isHeard(link), unreached: this.#unreached });
    const { type } = heartbeatMessage;
    this.#deps.network.send(link.peer, { type, request: 0, reply, boot: 0, body });
  }
}

/** Silence counts only while the link is watched. */
function isHeard({ silentBeats, watchedBeats, isBad }: Link): boolean {
  return !isBad && Math.min(silentBeats, watchedBeats) < silentBeatsMax;
}

function works(link: Link): boolean {
  return isHeard(link) && link.hearsUs;
}

/** Whether the link is known to work. An unwatched one is only assumed to. */
function isProven(link: Link): boolean {
  return works(link) && link.silentBeats < silentBeatsMax;
}
