import type { Inquiries } from "../../../brick/platform/platform.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import type { LinkFinding, Paths } from "../../../brick/rpc/paths.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { type EventOwner, eventKind, type SimClock } from "./sim-clock.ts";

/** What TCP makes of a link that loses packets, and what the kernel's counts then show. */

/** The faults of one direction of a link, below TCP. */
export interface PacketDials {
  /** The path's MTU is too small: every full packet is lost. */
  losesLarge: boolean;
  /** The share of packets that are lost, and that TCP sends again. */
  packetLoss: number;
}

const packetBytes = 1448;
const retransmitMs = 200;
/** A connection that carries nothing for so long is replaced, and loses what it had queued. */
const silenceMsMax = 6000;
const failsAfterMs = 1250;
const probeMsMax = 4000;
/** On a link with heavy loss, these shares of the probes pass by luck, or show nothing. */
const luckyShare = 0.03;
const unclearShare = 0.3;

/** The sending side of one connection. */
export class SimTcp {
  #stalledUntilMs = 0;

  isStalled(nowMs: number): boolean {
    return nowMs < this.#stalledUntilMs;
  }

  /** What retransmissions add to a write that waits `queuedMs` for its turn. Null: it is lost. */
  delayMs(dials: PacketDials, prng: Prng, bytes: number, nowMs: number, queuedMs: number) {
    if (!dials.losesLarge) this.#stalledUntilMs = 0;
    else if (bytes >= packetBytes && !this.isStalled(nowMs)) {
      this.#stalledUntilMs = nowMs + silenceMsMax;
    }
    if (this.isStalled(nowMs)) return null;
    if (dials.packetLoss === 0) return 0;
    if (queuedMs > silenceMsMax) return null;
    let delayMs = 0;
    for (let left = Math.ceil(bytes / packetBytes); left > 0; left -= 1) {
      // Later packets reveal the first loss of a packet at once. All else takes a timeout.
      const isLast = left === 1 && queuedMs <= 0;
      if (!isLast && !prng.chance(dials.packetLoss)) continue;
      for (let waitMs = retransmitMs; waitMs < silenceMsMax; waitMs *= 2) {
        if (!prng.chance(dials.packetLoss)) break;
        delayMs += waitMs;
      }
    }
    return Math.min(delayMs, silenceMsMax);
  }
}

interface PathDeps extends Pick<Paths, "retransmitting">, Pick<Inquiries, "ask"> {
  readonly clock: SimClock;
  readonly prng: Prng;
  readonly owner: EventOwner;
  readonly closedAddresses: ReadonlySet<string>;
  /** Both directions of the link. Null if the peer does not answer at all. */
  linkTo(peer: BrickNumber): readonly [there: PacketDials, back: PacketDials] | null;
}

/** The findings and times of tools/endisk/server/paths-io.ts. */
export function simPaths(deps: PathDeps): Paths {
  const { clock, prng, owner, retransmitting, closedAddresses } = deps;
  const after = <const Value>(delayMs: number, value: Value) =>
    new Promise<Value>((resolve) => {
      clock.schedule(delayMs, owner, eventKind.message, 0, () => resolve(value));
    });
  const probe: Paths["probe"] = async (peer, address, question): Promise<LinkFinding> => {
    const link = deps.linkTo(peer);
    if (link === null) return after(probeMsMax, null);
    const [there, back] = link;
    if (there.losesLarge) return after(failsAfterMs, "mtu");
    if (there.packetLoss > 0 && !prng.chance(luckyShare)) {
      return after(failsAfterMs, prng.chance(unclearShare) ? null : "lossy");
    }
    if ((await deps.ask(peer, address, question, probeMsMax)) === null) return null;
    if (back.losesLarge) return after(probeMsMax, null);
    return after(back.packetLoss > 0 ? failsAfterMs : 0, "sound");
  };
  return { retransmitting, probe, isOpen: (address) => after(1, !closedAddresses.has(address)) };
}
