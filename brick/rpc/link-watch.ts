import type { Clock, TimerHandle } from "../platform/platform.ts";
import type { Trace } from "../platform/traces.ts";
import type { BrickNumber } from "../sizes.ts";
import type { LinkFault, LinkFinding, Paths } from "./paths.ts";

/**
 * A link that carries heartbeats may still be useless for data: its MTU is too small, or it loses
 * so many packets that TCP crawls. Delays do not prove that, since a full link and a starved
 * process cause them too. Only lost packets do, which the kernel counts.
 *
 * So a brick that suspects a link *probes* it: it sends a large inquiry, which the peer echoes. It
 * also probes some other bricks, and asks them to probe the suspect. That tells a bad link, which
 * the relay goes around, from a bad brick, which the leader keeps down. Sound links cost nothing.
 */

const tickMs = 250;
const probeEveryMs = 1000;
/** A probe begins with zero[2], and the number[2] of a brick to probe in turn, or 0. */
const probeHeadBytes = 4;
/** A link is bad after this many failed probes. A peer that dies fails at most one. */
const failuresToBegin = 2;
/** A link is sound again after this many sound probes without a failure between them. */
const soundProbesToEnd = 10;
/** A single failure is forgotten after this time. */
const failureKeptMs = 10_000;

export interface BadLink {
  readonly peer: BrickNumber;
  readonly fault: LinkFault;
}

interface Link {
  fault: LinkFault | null;
  /** The last failures, since the last sound probe. */
  failures: LinkFault[];
  failedMs: number;
  soundCount: number;
  soundMs: number;
  /** When the next probe may begin. Infinite while one is in flight. */
  nextMs: number;
}

interface LinkWatchDeps {
  readonly clock: Clock;
  readonly trace: Trace;
  readonly paths: Paths;
  /** Undefined if the brick is no peer, or may not be probed. */
  addressOf(peer: BrickNumber): string | undefined;
  /** A few running bricks whose links fail neither with this brick's nor with the suspect's. */
  bystanders(suspect: BrickNumber): readonly BrickNumber[];
  /** Bricks to probe although their connections show nothing. */
  watched(): readonly BrickNumber[];
}

export class LinkWatch {
  readonly #deps: LinkWatchDeps;
  readonly #links = new Map<BrickNumber, Link>();
  #timer: TimerHandle | null;

  constructor(deps: LinkWatchDeps) {
    this.#deps = deps;
    this.#timer = deps.clock.after(tickMs, () => this.#tick());
  }

  /** Sorted by peer. */
  badLinks(): BadLink[] {
    const bad = [...this.#links].flatMap(([peer, { fault }]) => (fault ? { peer, fault } : []));
    return bad.sort((a, b) => a.peer - b.peer);
  }

  /**
   * Examines a peer that has been silent since that time. Returns whether this brick's own links
   * are ruled out as the cause: a bystander has passed a probe since, or there is none.
   */
  examine(peer: BrickNumber, sinceMs: number): boolean {
    const bystanders = this.#suspect(peer);
    return bystanders.length === 0 || bystanders.some((it) => this.#link(it).soundMs > sinceMs);
  }

  /** The echo of a probe. Null for any other inquiry. */
  answer(question: Buffer): Buffer | null {
    if (question.length < probeHeadBytes || question.readUInt16BE(0) !== 0) return null;
    this.#probe(question.readUInt16BE(2));
    return question;
  }

  close(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }

  #tick(): void {
    const { clock, paths, addressOf, watched } = this.#deps;
    this.#timer = clock.after(tickMs, () => this.#tick());
    for (const [peer, link] of this.#links) {
      if (clock.nowMs() - link.failedMs > failureKeptMs) link.failures = [];
      if (addressOf(peer) === undefined) this.#links.delete(peer);
      else if (link.fault !== null) this.#probe(peer);
      else if (link.failures.length > 0) this.#suspect(peer);
    }
    for (const peer of paths.retransmitting()) {
      if (!this.#links.get(peer)?.fault) this.#suspect(peer);
    }
    for (const peer of watched()) this.#probe(peer);
  }

  #suspect(peer: BrickNumber): readonly BrickNumber[] {
    if (this.#deps.addressOf(peer) === undefined) return [];
    const bystanders = this.#deps.bystanders(peer);
    this.#probe(peer);
    for (const bystander of bystanders) this.#probe(bystander, peer);
    return bystanders;
  }

  #probe(peer: BrickNumber, suspect: BrickNumber = 0): void {
    const { clock, paths, addressOf } = this.#deps;
    const address = addressOf(peer);
    if (address === undefined || this.#timer === null) return;
    const [link, nowMs] = [this.#link(peer), clock.nowMs()];
    if (nowMs < link.nextMs) return;
    link.nextMs = Infinity;
    const question = Buffer.alloc(probeHeadBytes);
    question.writeUInt16BE(suspect, 2);
    void paths.probe(peer, address, question).then((finding) => {
      link.nextMs = nowMs + probeEveryMs;
      this.#note(peer, link, finding);
    });
  }

  #note(peer: BrickNumber, link: Link, finding: LinkFinding): void {
    if (finding === null) return;
    const { clock, trace } = this.#deps;
    const before = link.fault;
    if (finding === "sound") {
      link.failures = [];
      link.soundMs = clock.nowMs();
      link.soundCount += 1;
      if (link.soundCount >= soundProbesToEnd) link.fault = null;
    } else {
      link.failures = [...link.failures, finding].slice(-failuresToBegin);
      link.failedMs = clock.nowMs();
      link.soundCount = 0;
      // Heavy loss may swallow all large packets of one probe by chance.
      const isMtu = link.failures.every((failure) => failure === "mtu");
      if (link.failures.length === failuresToBegin) link.fault = isMtu ? "mtu" : "lossy";
    }
    if (link.fault !== before)
      trace("link.judged", { brick: peer, verdict: link.fault ?? "sound" });
  }

  #link(peer: BrickNumber): Link {
    let link = this.#links.get(peer);
    if (link === undefined) {
      const times = { failedMs: -Infinity, soundMs: -Infinity, nextMs: -Infinity };
      link = { fault: null, failures: [], soundCount: 0, ...times };
      this.#links.set(peer, link);
    }
    return link;
  }
}
