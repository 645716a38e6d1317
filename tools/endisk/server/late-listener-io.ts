import { setTimeout as sleep } from "node:timers/promises";
import type { Log } from "../../../brick/platform/log-levels.ts";
import { failureOf } from "../command-line/failure.ts";

const retryEveryMs = 2_000;
/** Errors that may be temporary at boot, before network addresses and DNS are up. */
const notYetCodes: ReadonlySet<unknown> = new Set(["EADDRNOTAVAIL", "ENOTFOUND", "EAI_AGAIN"]);

export function isNotYetThere(error: unknown): boolean {
  return notYetCodes.has((error as NodeJS.ErrnoException).code);
}

interface Closable {
  close(): Promise<void>;
}

/** A listener that retries until its address exists on this machine. */
export class LateListener<T extends Closable> {
  #open: T | null = null;
  #isStopped = false;

  /**
   * Resolves once the listener is open or has begun to retry; rejects on any other error. Calls
   * `opened` when the listener is open.
   */
  static async open<T extends Closable>(parts: {
    what: string;
    open: () => Promise<T>;
    opened?: (listener: T) => void;
    log: Log;
  }): Promise<LateListener<T>> {
    const late = new LateListener<T>();
    const attempt = async () => {
      const listener = await parts.open();
      // `close` was called while the listener was opening.
      if (late.#isStopped) return listener.close();
      late.#open = listener;
      parts.opened?.(listener);
    };
    try {
      await attempt();
    } catch (error) {
      if (!isNotYetThere(error)) throw error;
      parts.log(`${parts.what}: ${failureOf(error).text}; trying again every 2 s`, "warn");
      void late.#retry(parts, attempt);
    }
    return late;
  }

  async #retry(
    { what, log }: { what: string; log: Log },
    attempt: () => Promise<void>,
  ): Promise<void> {
    let lastLogged = "";
    while (this.#open === null && !this.#isStopped) {
      await sleep(retryEveryMs, null, { ref: false });
      if (this.#isStopped) return;
      try {
        await attempt();
        log(`${what}: its address is available now`, "info");
      } catch (error) {
        const { text } = failureOf(error);
        const isNews = !isNotYetThere(error) && text !== lastLogged;
        if (isNews) log(`${what}: ${text}`, "warn");
        lastLogged = text;
      }
    }
  }

  /** The listener, or null while its address is not available. */
  get opened(): T | null {
    return this.#open;
  }

  get isOpen(): boolean {
    return this.#open !== null;
  }

  async close(): Promise<void> {
    this.#isStopped = true;
    await this.#open?.close();
  }
}
