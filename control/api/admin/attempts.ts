import { backoffMs } from "../../../brick/platform/pause.ts";
import { networkOf, siteOf } from "../../../brick/rpc/ip-address.ts";
import { Refusal } from "./refusal.ts";

/**
 * Throttles password guessing. After a few failures, further attempts for that user from that
 * address must wait, with exponential backoff. So must an address that tries many users. Other
 * addresses are not affected.
 *
 * Hashing a password takes a third of a second, so one is hashed at a time. The queue for that is
 * short, and serves first the caller whose network has recently asked the least.
 */

const userAttemptsFree = 5;
const addressAttemptsFree = 30;
const waitMsMin = 1000;
const waitMsMax = 60_000;
/** Failed attempts are forgotten after this long without another one. */
const forgetAfterMs = 15 * 60_000;
const countsMax = 10_000;
/** The most passwords that wait to be hashed. Beyond it, the busiest caller is refused. */
export const hashesWaitingMax = 8;

interface Waiting {
  readonly address: string;
  admit(isAdmitted: boolean): void;
}

interface Counter {
  readonly count: number;
  readonly lastMs: number;
}

export class Attempts {
  /** The counters of `keysOf` and `askedKeysOf`, with the most recently changed last. */
  readonly #counters = new Map<string, Counter>();
  readonly #waiting: Waiting[] = [];
  #isHashing = false;

  /** How long the caller must wait before the next attempt; 0 if it is allowed now. */
  waitMs(user: string, address: string, nowMs: number): number {
    const waits = keysOf(user, address).map(([key, free]) => {
      const { count, lastMs } = this.#recent(key, nowMs);
      if (count < free) return 0;
      return lastMs + backoffMs(count - free + 1, waitMsMin, waitMsMax) - nowMs;
    });
    return Math.max(0, ...waits);
  }

  /** Call this before checking the password, so that concurrent attempts are counted, too. */
  begin(user: string, address: string, nowMs: number): void {
    for (const [key] of keysOf(user, address)) this.#count(key, nowMs);
  }

  /** The address keeps its other failures, or one known password would pay for guessing others. */
  succeeded(user: string, address: string): void {
    const [[addressKey], [userKey]] = keysOf(user, address);
    this.#counters.delete(userKey);
    const known = this.#counters.get(addressKey);
    if (known !== undefined) this.#counters.set(addressKey, { ...known, count: known.count - 1 });
  }

  /** Runs `hash` when it is the turn of the caller at `address`, or throws a `Refusal`. */
  async inTurn<Value>(address: string, nowMs: number, hash: () => Promise<Value>): Promise<Value> {
    for (const key of askedKeysOf(address)) this.#count(key, nowMs);
    if (this.#isHashing && !(await this.#wait(address, nowMs))) {
      const message = `more than ${hashesWaitingMax} sign-ins are waiting: try again in a few seconds`;
      throw new Refusal("too_many", message);
    }
    this.#isHashing = true;
    try {
      return await hash();
    } finally {
      const next = this.#waiting.shift();
      this.#isHashing = next !== undefined;
      next?.admit(true);
    }
  }

  #wait(address: string, nowMs: number): Promise<boolean> {
    const asked = (waiting: Waiting) =>
      askedKeysOf(waiting.address).reduce((sum, key) => sum + this.#recent(key, nowMs).count, 0);
    return new Promise((admit) => {
      this.#waiting.push({ address, admit });
      this.#waiting.sort((a, b) => asked(a) - asked(b));
      if (this.#waiting.length > hashesWaitingMax) this.#waiting.pop()!.admit(false);
    });
  }

  #count(key: string, nowMs: number): void {
    const counters = this.#counters;
    const { count } = this.#recent(key, nowMs);
    counters.delete(key);
    counters.set(key, { count: count + 1, lastMs: nowMs });
    if (counters.size > countsMax) counters.delete(counters.keys().next().value!);
  }

  #recent(key: string, nowMs: number): Counter {
    const known = this.#counters.get(key);
    return known !== undefined && nowMs - known.lastMs <= forgetAfterMs
      ? known
      : { count: 0, lastMs: nowMs };
  }
}

/** The failure counters that a sign-in increments, each with its limit before throttling. */
function keysOf(user: string, address: string) {
  const network = networkOf(address);
  return [
    [network, addressAttemptsFree],
    [`${network} ${user}`, userAttemptsFree],
  ] as const;
}

/** The counters of all requests for a hash, right or wrong. They decide the order of the queue. */
function askedKeysOf(address: string): string[] {
  return [`asked/${siteOf(address)}`, `asked/${networkOf(address)}`];
}
