import type { ServerResponse } from "node:http";
import { threadCpuMs } from "../../../brick/rpc/turns-io.ts";

/**
 * A call such as the status of a thousand volumes keeps the thread that serves the volumes busy for
 * a while. So each account pays for its calls with rest: beyond a burst, its next call waits until
 * the account is within its share of the thread's time. Other accounts do not wait for it.
 *
 * A call's work is spread over many callbacks. Its cost is therefore taken to be all CPU time of
 * the thread while it ran, which also slows the API down when hosts keep the brick busy.
 */

/** The share of the thread's time that the busy accounts divide among themselves. */
const threadShare = 1 / 5;
/** An account may owe this much rest before its calls wait. */
const burstMs = 2500;
/** A call that waits long for other bricks or a repository is charged no more than this. */
const costMsMax = 1000;
/** The most calls of one account that run at once. While it owes rest, only one does. */
export const runningCallsMax = 4;

interface Share {
  /** Calls that have not begun. Each has a connection, and leaves when that closes. */
  readonly waiting: Set<() => void>;
  running: number;
  /** When the account will have had the rest that it owes. */
  paidMs: number;
  /** The thread's CPU time up to which the account was charged, so that none counts twice. */
  chargedCpuMs: number;
  timer?: NodeJS.Timeout;
}

export interface Call {
  readonly account: string;
  readonly reply: Pick<ServerResponse, "destroyed"> & { once(on: "close", act: () => void): void };
  /** Set if the call moves a volume's data, as a host does. It takes a place, but costs no rest. */
  readonly isFree?: boolean;
}

export class CallShares {
  /** The accounts that have calls or owe rest. */
  readonly #shares = new Map<string, Share>();
  readonly #cpuMs: () => number;

  constructor(cpuMs = threadCpuMs) {
    this.#cpuMs = cpuMs;
  }

  /** Runs `work` when the account may, unless the caller has hung up by then. */
  async run({ account, reply, isFree }: Call, work: () => Promise<void>): Promise<void> {
    if (reply.destroyed) return;
    const share = this.#shareOf(account);
    const isAdmitted = await new Promise<boolean>((resolve) => {
      const admit = () => resolve(true);
      share.waiting.add(admit);
      reply.once("close", () => {
        if (share.waiting.delete(admit)) resolve(false);
      });
      this.#admit(share);
    });
    if (!isAdmitted) return;
    const startCpuMs = this.#cpuMs();
    try {
      await work();
    } finally {
      share.running -= 1;
      if (!isFree) this.#charge(share, startCpuMs);
      this.#admit(share);
    }
  }

  #shareOf(account: string): Share {
    const nowMs = performance.now();
    for (const [known, { waiting, running, paidMs }] of this.#shares) {
      if (waiting.size + running === 0 && paidMs <= nowMs) this.#shares.delete(known);
    }
    const unused = { waiting: new Set<() => void>(), running: 0, paidMs: 0, chargedCpuMs: 0 };
    const share = this.#shares.get(account) ?? unused;
    this.#shares.set(account, share);
    return share;
  }

  #charge(share: Share, startCpuMs: number): void {
    const [nowMs, cpuMs] = [performance.now(), this.#cpuMs()];
    const costMs = Math.min(costMsMax, cpuMs - Math.max(startCpuMs, share.chargedCpuMs));
    const others = [...this.#shares.values()].filter(
      (other) => other !== share && other.waiting.size > 0,
    );
    share.chargedCpuMs = cpuMs;
    share.paidMs = Math.max(share.paidMs, nowMs) + (costMs * (1 + others.length)) / threadShare;
  }

  #admit(share: Share): void {
    clearTimeout(share.timer);
    for (const admit of share.waiting) {
      if (share.running >= runningCallsMax) return;
      const waitMs = share.paidMs - performance.now() - (share.running === 0 ? burstMs : 0);
      if (waitMs > 0) {
        share.timer = setTimeout(() => this.#admit(share), waitMs).unref();
        return;
      }
      share.waiting.delete(admit);
      share.running += 1;
      admit();
    }
  }
}
