import { isDeepStrictEqual } from "node:util";
import { brickOf, type ClusterState, isReachable } from "../../brick/cluster/cluster-state.ts";
import type { ExpulsionNotice } from "../../brick/cluster/records/sites.ts";
import type {
  Pairing,
  SiteConnection,
  SiteHandlers,
  SiteNetwork,
} from "../../brick/platform/site-network.ts";
import type { Worker, Workers } from "../../brick/platform/workers.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { secretInForce } from "../api/secret-seal.ts";
import type { CommandFault } from "../state/command-result.ts";
import { type Dialed, dialAny } from "./dial-any.ts";
import { awaitOffer, ownAddresses, type PairingDeps, pairingOf, pairWith } from "./pairing.ts";
import { keepNotice, obeyNotice, ownNotice, refusingNotice } from "./site-fence.ts";
import { askOnce, siteGreetingMessage, siteRefusalMessage } from "./site-messages.ts";
import { type SiteToken, tokenPairing } from "./site-token.ts";

/**
 * A brick's connections to the paired sites. It decides who may connect, and ends the connections
 * of a site that is removed, or of bricks that have lost a forced quorum. Bricks come and go at
 * both sites, so the leader greets each site now and then, and both learn the other's addresses.
 */

const stepEveryMs = 1000;
const greetEveryMs = 30_000;
/** A site can make a brick commit new addresses only this often. */
const learnEveryMs = 5000;

const refusedText = "it is a brick that has lost a forced quorum there";
const refusedHereText =
  "it refuses this cluster, because other bricks have forced a quorum; if this side is the right one, pair the sites anew";

/** A connection with a paired site. Nothing that it brings counts before `admit` has passed it. */
export interface PairedConnection extends SiteConnection {
  /** Takes the notice in the other end's first message. Returns why it is refused, or null. */
  admit(expelled: ExpulsionNotice | undefined): Promise<string | null>;
  /** Why the rules of its site have ended it, or null. */
  endReason(): string | null;
}

interface OpenConnection {
  end(why: string): void;
  /** Ends the connection, and returns true, if its other end has lost a forced quorum. */
  endIfRefused(): boolean;
}

/** What this brick remembers about a site. */
interface Contact {
  /** The address that answered last, which is tried first. */
  address?: string;
  greeting?: Promise<string | null>;
  nextGreeting?: Promise<string | null>;
  learnedMs: number;
  greetedMs: number;
  /** This cluster's addresses at the last greeting, unless that has failed. */
  told: readonly string[] | null;
  readonly connections: Set<OpenConnection>;
}

export class Sites {
  readonly network: SiteNetwork;
  readonly #deps: PairingDeps;
  readonly #self: BrickNumber;
  readonly #contacts = new Map<string, Contact>();
  #accept = (_siteId: string, connection: PairedConnection) => {
    connection.handle({ message: () => connection.close(), closed: () => {} });
  };
  #pairings: { readonly state: ClusterState; readonly all: readonly Pairing[] } | null = null;
  readonly #worker: Worker;

  constructor(deps: PairingDeps & { readonly self: BrickNumber; readonly workers: Workers }) {
    this.#deps = deps;
    this.#self = deps.self;
    this.#worker = deps.workers.add("sites", () => (this.#hasWork() ? this.#step() : null), null);
    this.network = deps.network;
    this.network.listen(
      () => this.#acceptedPairings(),
      (connection, pairing) => this.#takeConnection(connection, pairing),
    );
  }

  /** Tries `address`, or else the site's addresses in turn. Errors are worded for operators. */
  async connect(
    siteId: string,
    address?: string,
  ): Promise<Dialed & { connection: PairedConnection }> {
    const pairing = pairingOf(this.#deps, siteId);
    if (pairing === null) throw new Error("this cluster is not paired with the site");
    const { addresses } = this.#deps.control.state().sites[siteId]!;
    const contact = this.#contactOf(siteId);
    const isLast = (known: string) => Number(known === contact.address);
    const inTurn = addresses.toSorted((a, b) => isLast(b) - isLast(a));
    const dialed = await dialAny(this.#deps, address === undefined ? inTurn : [address], pairing);
    if (this.#worker.isStopped || this.#contacts.get(siteId) !== contact) {
      dialed.connection.close();
      throw new Error("the site has been removed, or this brick is stopping");
    }
    contact.address = dialed.address;
    return { ...dialed, connection: this.#watched(siteId, dialed.connection, false) };
  }

  /** Sets the receiver of paired sites' connections. Some close without sending it a message. */
  onConnection(accept: (siteId: string, connection: PairedConnection) => void): void {
    this.#accept = accept;
  }

  /** The fields that the first request on a connection must have, and its answer too. */
  introduction(): { expelled?: ExpulsionNotice } {
    const expelled = ownNotice(this.#deps);
    return expelled === undefined ? {} : { expelled };
  }

  /** A brick's site port. Null if the brick is not up, or other sites are not told of its port. */
  addressOf(number: BrickNumber): string | null {
    const state = this.#deps.control.state();
    const brick = brickOf(state, number);
    if (!isReachable(brick)) return null;
    return ownAddresses(state)?.find((address) => address === brick?.siteAddress) ?? null;
  }

  /** Uses another site's token, and returns the fault, if any. It is safe to repeat. */
  async pair(name: string, token: SiteToken, by?: string): Promise<CommandFault | null> {
    const isKnown = this.#deps.control.state().sites[token.id]?.name === name;
    if (isKnown && (await this.greet(token.id)) === null) return null;
    return pairWith(this.#deps, { name, token, by });
  }

  /** Exchanges addresses with the site. Returns why that has failed, or null. */
  greet(siteId: string): Promise<string | null> {
    // Callers share a greeting, or a viewer could use up this cluster's connections at the site.
    // It is the next one, since a greeting that is under way may fail for an outdated reason.
    const contact = this.#contactOf(siteId);
    contact.nextGreeting ??= Promise.resolve(contact.greeting).then(() => {
      delete contact.nextGreeting;
      contact.greeting = this.#greet(siteId);
      return contact.greeting;
    });
    return contact.nextGreeting;
  }

  async #greet(siteId: string): Promise<string | null> {
    const { clock, control } = this.#deps;
    const dialed = await this.connect(siteId).catch((error: Error) => error.message);
    if (typeof dialed === "string") return dialed;
    const { connection, address } = dialed;
    const request = { addresses: ownAddresses(control.state()), ...this.introduction() };
    // The connection must stay open until the reply is admitted, to carry a refusal.
    const asked = askOnce(clock, { ...connection, close() {} }, siteGreetingMessage, request);
    try {
      const reply = await asked.catch((error: Error) => error.message);
      if (typeof reply === "string") return reply;
      if (connection.endReason() === refusedHereText) return `${address}: ${refusedHereText}`;
      if (reply === null) return `${address} accepts connections, but does not answer`;
      const why = await connection.admit(reply.expelled);
      if (why !== null) return `${address} is refused: ${why}`;
      this.#learn(siteId, reply.addresses);
      return null;
    } finally {
      connection.close();
    }
  }

  onState(state: ClusterState): void {
    for (const [siteId, { connections }] of this.#contacts) {
      if (!(siteId in state.sites)) this.#forget(siteId);
      for (const connection of connections) connection.endIfRefused();
    }
    this.#worker.start();
  }

  close(): void {
    this.#worker.stop();
    for (const siteId of this.#contacts.keys()) this.#forget(siteId);
  }

  #isRecorded(): boolean {
    const recorded = brickOf(this.#deps.control.state(), this.#self)?.siteAddress ?? null;
    return recorded === this.network.address;
  }

  #hasWork(): boolean {
    return !this.#isRecorded() || Object.keys(this.#deps.control.state().sites).length > 0;
  }

  async #step(): Promise<number> {
    const { control } = this.#deps;
    const [number, siteAddress] = [this.#self, this.network.address];
    if (!this.#isRecorded() && control.isStateKnown()) {
      await control.submit({ type: "setSiteAddress", number, siteAddress });
    }
    if (control.leader() === number) this.#greetDueSites();
    return control.isStateKnown() ? stepEveryMs : stepEveryMs / 10;
  }

  #greetDueSites(): void {
    const [state, nowMs] = [this.#deps.control.state(), this.#deps.clock.nowMs()];
    const told = ownAddresses(state);
    for (const siteId of Object.keys(state.sites)) {
      const contact = this.#contactOf(siteId);
      const everyMs = isDeepStrictEqual(contact.told, told) ? greetEveryMs : learnEveryMs;
      if (nowMs - contact.greetedMs < everyMs) continue;
      // Side 2 commits a pairing first, so its first greeting may come before the other site has.
      const { name, side } = state.sites[siteId]!;
      const mayBeEarly = side === 2 && !Number.isFinite(contact.greetedMs);
      Object.assign(contact, { greetedMs: nowMs, told });
      void this.greet(siteId).then((why) => {
        // A greeting may carry the news of a forced quorum, so a failed one is repeated soon.
        if (why !== null) contact.told = null;
        if (why === null) this.#worker.noteProgress(siteId);
        else if (!mayBeEarly) this.#worker.noteError(`${name}: ${why}`, null, siteId);
      });
    }
  }

  #learn(siteId: string, addresses: readonly string[] | null): void {
    const { clock, control } = this.#deps;
    const site = control.state().sites[siteId];
    if (site === undefined || addresses === null || isDeepStrictEqual(site.addresses, addresses))
      return;
    const contact = this.#contactOf(siteId);
    if (clock.nowMs() - contact.learnedMs < learnEveryMs) return;
    contact.learnedMs = clock.nowMs();
    void control.submit({ type: "changeSite", id: siteId, addresses });
  }

  /** A brick that has just started replays old states, whose tokens and sites may be gone. */
  #acceptedPairings(): readonly Pairing[] {
    const { clock, control, secrets } = this.#deps;
    const state = control.state();
    if (this.#worker.isStopped || !control.isStateKnown()) return [];
    if (this.#pairings?.state !== state) {
      const sites = Object.keys(state.sites).flatMap((id) => pairingOf(this.#deps, id) ?? []);
      const tokens = Object.keys(state.siteTokens).map((id) =>
        tokenPairing(secretInForce(secrets, state), id),
      );
      this.#pairings = { state, all: [...sites, ...tokens] };
    }
    // The state drops an expired token only with its next command.
    const clusterNowMs = state.clusterTimeMs + clock.wallMs() - state.wallTimeMs;
    const hasExpired = (id: string) =>
      id in state.siteTokens && state.siteTokens[id]!.expiresMs <= clusterNowMs;
    return this.#pairings.all.filter(({ id }) => !hasExpired(id));
  }

  #takeConnection(connection: SiteConnection, { id, secret }: Pairing): void {
    // A token has the id of its pairing, and may have been used during this very handshake.
    const isPaired = pairingOf(this.#deps, id)?.secret.equals(secret) === true;
    if (this.#worker.isStopped) connection.close();
    else if (isPaired) this.#accept(id, this.#watched(id, connection, true));
    else if (id in this.#deps.control.state().siteTokens) awaitOffer(this.#deps, id, connection);
    else connection.close();
  }

  /** Puts the connection under the rules of its site. An accepted one also answers a greeting. */
  #watched(siteId: string, connection: SiteConnection, isAccepted: boolean): PairedConnection {
    const deps = this.#deps;
    const { connections } = this.#contactOf(siteId);
    let handlers: SiteHandlers | null = null;
    let endReason: string | null = null;
    let introduced: { readonly expelled: ExpulsionNotice | undefined } | null = null;
    let hasGreeted = false;
    const close = () => {
      connections.delete(open);
      connection.close();
    };
    const end = (why: string) => {
      if (!connections.has(open)) return;
      endReason = why;
      close();
      if (!this.#worker.isStopped) handlers?.closed(why);
    };
    const endIfRefused = () => {
      const notice = introduced && refusingNotice(deps, siteId, introduced.expelled);
      if (!notice) return false;
      connection.send(siteRefusalMessage.type, siteRefusalMessage.request.encode(notice));
      end(refusedText);
      return true;
    };
    const open = { end, endIfRefused };
    connections.add(open);
    const filter: SiteHandlers = {
      message: (type, body) => {
        if (hasGreeted) return;
        if (type === siteRefusalMessage.type) {
          const notice = siteRefusalMessage.request.decode(body);
          if (notice) obeyNotice(deps, notice);
          end(refusedHereText);
        } else if (isAccepted && type === siteGreetingMessage.type) {
          hasGreeted = true;
          const answered = this.#answerGreeting(siteId, paired, body);
          void answered.then(() => end("the other site has only greeted"));
        } else handlers?.message(type, body);
      },
      closed: (why) => {
        connections.delete(open);
        handlers?.closed(why);
      },
    };
    const paired: PairedConnection = {
      send: (type, body) => connection.send(type, body),
      close,
      endReason: () => endReason,
      handle: (given) => {
        if (endReason !== null && handlers === null)
          deps.clock.soon(() => given.closed(endReason!));
        handlers = given;
        connection.handle(filter);
      },
      admit: async (expelled) => {
        introduced = { expelled };
        const isKept = await keepNotice(deps, siteId, expelled);
        if (endIfRefused()) return refusedText;
        return isKept ? null : "the cluster has no quorum";
      },
    };
    return paired;
  }

  async #answerGreeting(siteId: string, connection: PairedConnection, body: Buffer): Promise<void> {
    const { request, reply, type } = siteGreetingMessage;
    const greeting = request.decode(body);
    // A greeting of another version is answered, so that its sender learns this one's.
    if (greeting && (await connection.admit(greeting.expelled)) !== null) return;
    this.#learn(siteId, greeting?.addresses ?? null);
    const addresses = ownAddresses(this.#deps.control.state());
    connection.send(type, reply.encode({ addresses, ...this.introduction() }));
  }

  #contactOf(siteId: string): Contact {
    const never = Number.NEGATIVE_INFINITY;
    const contact = this.#contacts.get(siteId) ?? {
      learnedMs: never,
      greetedMs: never,
      told: null,
      connections: new Set(),
    };
    this.#contacts.set(siteId, contact);
    return contact;
  }

  #forget(siteId: string): void {
    const { connections } = this.#contactOf(siteId);
    this.#contacts.delete(siteId);
    for (const { end } of connections) end("the site has been removed");
  }
}
