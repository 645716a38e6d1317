import { ipv6Groups } from "../ipv6-groups.ts";

/**
 * Slows down those who guess passwords. After some wrong ones, each further attempt for that user
 * from that address has to wait, longer each time; so has each one from an address that tries many
 * users. People at other addresses can still sign in.
 */

const userAttemptsFree = 5;
const addressAttemptsFree = 30;
const waitMsMin = 1000;
const waitMsMax = 60_000;
/** Afterwards the wrong attempts are forgotten. */
const forgetAfterMs = 15 * 60_000;
const countsMax = 10_000;

interface Wrong {
  readonly count: number;
  readonly lastMs: number;
}

export class Attempts {
  /** By address, and by user and address; the ones that changed last are at the end. */
  readonly #wrong = new Map<string, Wrong>();

  /** How long to wait before the next attempt; 0: it may be made now. */
  waitMs(user: string, address: string, nowMs: number): number {
    const waits = keysOf(user, address).map(([key, free]) => {
      const { count, lastMs } = this.#recent(key, nowMs);
      if (count < free) return 0;
      return lastMs + Math.min(waitMsMax, waitMsMin * 2 ** (count - free)) - nowMs;
    });
    return Math.max(0, ...waits);
  }

  /** Call it before the password is checked, so that attempts at the same time count, too. */
  begin(user: string, address: string, nowMs: number): void {
    for (const [key] of keysOf(user, address)) {
      const { count } = this.#recent(key, nowMs);
      this.#wrong.delete(key);
      this.#wrong.set(key, { count: count + 1, lastMs: nowMs });
    }
    while (this.#wrong.size > countsMax) this.#wrong.delete(this.#wrong.keys().next().value!);
  }

  succeeded(user: string, address: string): void {
    for (const [key] of keysOf(user, address)) this.#wrong.delete(key);
  }

  #recent(key: string, nowMs: number): Wrong {
    const known = this.#wrong.get(key);
    return known !== undefined && nowMs - known.lastMs <= forgetAfterMs
      ? known
      : { count: 0, lastMs: nowMs };
  }
}

/** The keys under which an attempt counts, and how many are free. */
function keysOf(user: string, address: string): [key: string, free: number][] {
  const network = networkOf(address);
  return [
    [network, addressAttemptsFree],
    [`${network} ${user}`, userAttemptsFree],
  ];
}

/** An IPv4 address, or the first 64 bits of an IPv6 one: a single machine has all the others. */
function networkOf(address: string): string {
  if (!address.includes(":")) return address;
  return ipv6Groups(address).slice(0, 4).join(":");
}
