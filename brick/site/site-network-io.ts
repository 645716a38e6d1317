import { randomBytes } from "node:crypto";
import { once } from "node:events";
import type net from "node:net";
import { createTcpServer } from "../platform/linux/tcp-server-io.ts";
import type { Pairing, SiteConnection, SiteNetwork } from "../platform/site-network.ts";
import { addressText, parseAddress } from "../rpc/address.ts";
import { type CloseReason, Connection, type ConnectionEvents } from "../rpc/connection-io.ts";
import { addressGroups, type Grouped, oldestOfBusiest } from "../rpc/eviction.ts";
import { type HandshakeIdentity, isHelloWith, type RefusalReason } from "../rpc/handshake.ts";
import { listenHost } from "../rpc/listen-host-io.ts";
import { strangersMax } from "../rpc/network-io.ts";
import { Turns } from "../rpc/turns-io.ts";
import { ProvenConnection } from "./site-connection-io.ts";
import { SitePackets } from "./site-packets-io.ts";

/**
 * The site port may be open to the internet, and other sites must not learn the cluster's secret.
 * So sites use the handshake and frames of bricks (rpc/), but as a cluster of their own: its id and
 * secret are the pairing's, and its two bricks are the sides. TLS is always on.
 */

/** A handshake takes four round trips, and a lost packet costs a second. */
const handshakeMsMax = 5000;
/** The most connections that one site may have made to a brick. Each mirror needs one. */
export const connectionsPerSiteMax = 160;

interface Stranger extends Grouped {
  evict(): void;
}

export class RealSiteNetwork extends SitePackets implements SiteNetwork {
  address: string | null;
  readonly #turns = new Turns();
  readonly #strangers = new Set<Stranger>();
  /** All connections. An accepted one has the id of its pairing, once it has proved that. */
  readonly #connections = new Map<Connection, string | null>();
  /** Callers that fit no pairing meet this one, which nobody can prove. */
  readonly #nobody = identityOf({ id: "", secret: randomBytes(32), side: 1 });
  #listener: Parameters<SiteNetwork["listen"]> | null = null;
  #server: net.Server | null = null;

  /** `address` is what other sites are told, or null if `openPort` will not be called. */
  constructor(address: string | null) {
    super();
    this.address = address;
  }

  /** Listens for TCP and UDP. Rejects with Node's error, and may then be called again. */
  async openPort(listen: string): Promise<this> {
    const server = createTcpServer((socket) => this.#admit(socket));
    const given = parseAddress(listen);
    await once(server.listen(given.port, await listenHost(given.host)), "listening");
    const { address: host, port } = server.address() as net.AddressInfo;
    await this.bind({ host, port }).catch((error: unknown) => {
      server.close();
      throw error;
    });
    // A failed accept, as for want of file descriptors, leaves the port open.
    this.#server = server.on("error", () => {});
    this.address ??= addressText({ host, port });
    return this;
  }

  dial(address: string, pairing: Pairing): Promise<SiteConnection> {
    return new Promise((resolve, reject) => {
      const events = this.#eventsFor(
        (proven, connection) => {
          if (connection.remoteIp !== undefined) this.noteIp(address, connection.remoteIp);
          resolve(proven);
        },
        (why) => reject(new Error(`cannot connect to ${address}: ${why}`)),
      );
      const end = { peer: 3 - pairing.side, ...parseAddress(address) };
      this.#connections.set(new Connection(identityOf(pairing), events, end), null);
    });
  }

  listen(...listener: Parameters<SiteNetwork["listen"]>): void {
    this.#listener = listener;
  }

  async close(): Promise<void> {
    this.#server?.close();
    this.closePackets();
    for (const stranger of this.#strangers) stranger.evict();
    for (const connection of this.#connections.keys()) {
      connection.close({ code: "closed", detail: "this brick is stopping" });
    }
  }

  /** Lets a caller wait for its turn. If too many have proved nothing, the busiest loses one. */
  #admit(socket: net.Socket): void {
    if (this.#strangers.size >= strangersMax) oldestOfBusiest(this.#strangers)!.evict();
    const from = socket.on("error", () => {}).remoteAddress ?? "";
    const leave = () => void this.#strangers.delete(stranger);
    let connection: Connection | null = null;
    const withdraw = this.#turns.take(from, () => {
      connection = socket.destroyed ? null : this.#shakeHands(socket, leave);
    });
    const evict = () => {
      leave();
      withdraw();
      socket.destroy();
      connection?.close({ code: "closed", detail: "too many handshakes at once" });
    };
    const stranger = { groups: addressGroups(from), evict };
    this.#strangers.add(stranger);
  }

  #shakeHands(accepted: net.Socket, ended: () => void): Connection {
    let pairing: Pairing | undefined;
    const identityFor = (hello: Buffer) => {
      pairing = this.#listener?.[0]().find(({ secret }) => isHelloWith(secret, hello));
      return pairing === undefined ? null : identityOf(pairing);
    };
    const events = this.#eventsFor((proven) => {
      ended();
      const { id } = pairing!;
      const count = [...this.#connections.values()].filter((other) => other === id).length;
      if (count >= connectionsPerSiteMax)
        return connection.close({ code: "closed", detail: "too many" });
      this.#connections.set(connection, id);
      this.#listener![1](proven, pairing!);
    }, ended);
    const connection: Connection = new Connection(this.#nobody, events, { accepted, identityFor });
    this.#connections.set(connection, null);
    return connection;
  }

  #queuedBytesWith(connection: Connection): number {
    const id = this.#connections.get(connection);
    let bytes = 0;
    for (const [other, otherId] of this.#connections) {
      if (other === connection || (id !== null && otherId === id)) bytes += other.waitingBytes;
    }
    return bytes;
  }

  #eventsFor(
    begun: (proven: SiteConnection, connection: Connection) => void,
    failed: (why: string) => void,
  ): ConnectionEvents {
    let proven: ProvenConnection | null = null;
    return {
      authenticated: (connection) => {
        proven = new ProvenConnection(connection, () => this.#queuedBytesWith(connection));
        begun(proven, connection);
      },
      message: (_connection, message) => proven!.takeMessage(message),
      closed: (connection, why) => {
        this.#connections.delete(connection);
        if (proven === null) failed(describe(why));
        else proven.noteClosed(describe(why));
      },
    };
  }
}

function identityOf({ id, secret, side }: Pairing): HandshakeIdentity {
  return { self: side, clusterId: `site ${id}`, secret, encrypt: true, deadlineMs: handshakeMsMax };
}

const unknownPairing =
  "it does not know this pairing: the token is wrong or used, the site was removed there, the brick is still starting, or this is not its site port";
const refusals: Readonly<Record<RefusalReason, string>> = {
  malformed: "it is not a site port of END",
  version: "it runs a version of END that this one cannot talk to",
  cluster: unknownPairing,
  brick: unknownPairing,
  proof: unknownPairing,
};

function describe(why: CloseReason): string {
  if (why.code === "deadline") return "no answer in time; check the address and the firewalls";
  if (why.code === "refused") return refusals[why.reason];
  if (why.code === "fault") return `the other site's bytes are damaged (${why.fault.code})`;
  if (why.detail.includes("ECONNREFUSED")) return "nothing listens there; see --site-listen";
  return why.detail === "by the peer" ? "the other site has closed the connection" : why.detail;
}
