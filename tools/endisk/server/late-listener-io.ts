import { setTimeout as sleep } from "node:timers/promises";
import { failureOf } from "../command-line/failure.ts";

const askEveryMs = 2_000;
/** At boot, network addresses and the name server may come up after the brick. */
const notYetCodes: ReadonlySet<unknown> = new Set(["EADDRNOTAVAIL", "ENOTFOUND", "EAI_AGAIN"]);

export function isNotYetThere(error: unknown): boolean {
  return notYetCodes.has((error as NodeJS.ErrnoException).code);
}

interface Closable {
  close(): Promise<void>;
}

/** A listener that waits until this machine has its address. */
export class LateListener<T extends Closable> {
  #open: T | null = null;
  #isStopped = false;

  /**
   * Resolves once it listens or waits for its address; rejects on other errors. Calls `opened` when
   * it listens.
   */
  static async open<T extends Closable>(parts: {
    what: string;
    open: () => Promise<T>;
    opened?: (listener: T) => void;
    log: (line: string) => void;
  }): Promise<LateListener<T>> {
    const late = new LateListener<T>();
    const attempt = async () => {
      const listener = await parts.open();
      // It was stopped while it was opening.
      if (late.#isStopped) return listener.close();
      late.#open = listener;
      parts.opened?.(listener);
    };
    try {
      await attempt();
    } catch (error) {
      if (!isNotYetThere(error)) throw error;
      parts.log(`${parts.what}: ${failureOf(error).text}; trying again every 2 s`);
      void late.#askAgain(parts, attempt);
    }
    return late;
  }

  async #askAgain(
    { what, log }: { what: string; log: (line: string) => void },
    attempt: () => Promise<void>,
  ): Promise<void> {
    let said = "";
    while (this.#open === null && !this.#isStopped) {
      await sleep(askEveryMs, null, { ref: false });
      if (this.#isStopped) return;
      try {
        await attempt();
        log(`${what}: its address is available now`);
      } catch (error) {
        const { text } = failureOf(error);
        const isNews = !isNotYetThere(error) && text !== said;
        if (isNews) log(`${what}: ${text}`);
        said = text;
      }
    }
  }

  /** null while it waits for its address. */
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
