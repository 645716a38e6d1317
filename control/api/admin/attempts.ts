import { ipv6Groups } from "../ipv6-groups.ts";

/**
 * Throttles password guessing. After a few failures, further attempts for that user from that
 * address must wait, with exponential backoff. So must an address that tries many users. Other
 * addresses are not affected.
 */

const userAttemptsFree = 5;
const addressAttemptsFree = 30;
const waitMsMin = 1000;
const waitMsMax = 60_000;
/** Failed attempts are forgotten after this long without another one. */
const forgetAfterMs = 15 * 60_000;
const countsMax = 10_000;

interface Wrong {
  readonly count: number;
  readonly lastMs: number;
}

export class Attempts {
  /** Failures by address, and by user and address, with the most recently changed last. */
  readonly #wrong = new Map<string, Wrong>();

  /** How long the caller must wait before the next attempt; 0 if it is allowed now. */
  waitMs(user: string, address: string, nowMs: number): number {
    const waits = keysOf(user, address).map(([key, free]) => {
      const { count, lastMs } = this.#recent(key, nowMs);
      if (count < free) return 0;
      return lastMs + Math.min(waitMsMax, waitMsMin * 2 ** (count - free)) - nowMs;
    });
    return Math.max(0, ...waits);
  }

  /** Call this before checking the password, so that concurrent attempts are counted, too. */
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

/** The failure counters that a sign-in increments, each with its limit before throttling. */
function keysOf(user: string, address: string): [key: string, free: number][] {
  const network = networkOf(address);
  return [
    [network, addressAttemptsFree],
    [`${network} ${user}`, userAttemptsFree],
  ];
}

/** An IPv4 address, or the /64 prefix of an IPv6 address, because one machine may own a /64. */
function networkOf(address: string): string {
  if (!address.includes(":")) return address;
  return ipv6Groups(address).slice(0, 4).join(":");
}
