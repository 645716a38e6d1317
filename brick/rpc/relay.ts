import type { Clock, Message, Network, TimerHandle } from "../host/host.ts";
import { NumberMap } from "../memory/number-map.ts";
import type { BrickNumber } from "../sizes.ts";
import { messageType } from "./message-types.ts";
import { decodeHeartbeat, encodeHeartbeat, unwrap, wrap } from "./relay-messages.ts";

/**
 * A firewall rule or a bad switch port can partition two bricks that both still reach the leader.
 * Both stay up, so there is no failover, and anything that needs both would hang: a forwarded
 * command, a shard's replication, garbage collection.
 *
 * So messages are relayed around a broken link, through a third brick. Each brick sends each peer a
 * heartbeat every second, which says whether it hears that peer and lists its own broken links. A
 * link is broken if either direction is. Its messages then go through a brick with working links to
 * both ends, until heartbeats cross it again. The layers above tolerate lost and reordered
 * messages.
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

interface Link {
  readonly peer: BrickNumber;
  /** Heartbeats sent since the peer's last message. A timer would misfire after we were paused. */
  silentBeats: number;
  /** From the peer's last heartbeat: whether it receives our messages, and its broken links. */
  hearsUs: boolean;
  unreached: readonly BrickNumber[];
  /** Heartbeats for which the link has been broken while both ends were up. */
  brokenBeats: number;
}

interface RelayDeps {
  readonly clock: Clock;
  readonly network: Network;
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
        : this.#links.find((via) => works(via) && !via.unreached.includes(to));
    if (detour === undefined) network.send(to, message);
    else network.send(detour.peer, wrap(message, { from: self, to }));
  }

  onMessage(receiver: (from: BrickNumber, message: Message) => void): void {
    this.#deps.network.onMessage((from, message) => {
      const link = this.#byPeer.get(from);
      if (link !== undefined) link.silentBeats = 0;
      if (message.type === messageType.relayed) this.#receiveRelayed(from, message, receiver);
      else if (message.type !== messageType.heartbeat) receiver(from, message);
      else if (link !== undefined) Object.assign(link, decodeHeartbeat(message.body[0]));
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
          hearsUs: true,
          unreached: [],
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

  #receiveRelayed(
    sender: BrickNumber,
    outer: Message,
    receiver: (from: BrickNumber, message: Message) => void,
  ): void {
    const { network, self } = this.#deps;
    const relayed = unwrap(outer);
    if (relayed === null) return;
    const { from, to, message } = relayed;
    if (to === self) receiver(from, message);
    else if (from === sender) {
      this.relayedCount += 1;
      // The original sender's boot number is known only from the first hop's frame.
      network.send(to, wrap({ ...message, boot: outer.boot }, { from, to }));
    }
  }

  #beat(): void {
    const { clock, network, areBothUp } = this.#deps;
    this.#timer = clock.after(heartbeatEveryMs, () => this.#beat());
    for (const link of this.#links) {
      link.silentBeats += 1;
      link.brokenBeats = works(link) || !areBothUp(link.peer) ? 0 : link.brokenBeats + 1;
    }
    const unreached = this.#links.filter((link) => !works(link)).map(({ peer }) => peer);
    for (const link of this.#links) {
      const body = encodeHeartbeat({ hearsUs: isHeard(link), unreached });
      const { heartbeat: type } = messageType;
      network.send(link.peer, { type, request: 0, reply: false, boot: 0, body });
    }
  }
}

function isHeard({ silentBeats }: Link): boolean {
  return silentBeats < silentBeatsMax;
}

function works(link: Link): boolean {
  return isHeard(link) && link.hearsUs;
}
