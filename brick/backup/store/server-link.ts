import { crc32 } from "../../crc32.ts";
import { backoffMs } from "../../platform/pause.ts";
import type { Clock } from "../../platform/platform.ts";
import {
  type BackupStore,
  DamagedObjectError,
  type FoundObject,
  type ObjectRange,
  type StoredObject,
  StoreError,
} from "./backup-store.ts";

export interface StoredHead extends StoredObject {
  /** The object's first bytes. */
  readonly head: Buffer;
}

export interface FoundHead extends FoundObject {
  readonly head: Buffer;
}

/** A backup server's interface: a store that can also return the first bytes of objects. */
export interface ServerAccess extends BackupStore {
  /** Like `list`, with the first bytes of each object. */
  listHeads(prefix: string, headBytes: number): AsyncIterable<StoredHead>;
  /** Like `get`, but also returns the object's first `headBytes` bytes. */
  getWithHead(name: string, range: ObjectRange, headBytes: number): Promise<FoundHead | null>;
}

/** The backoff for a server that did not answer. It doubles with each failure. */
const restMsMin = 60_000;
const restMsMax = 10 * 60_000;
/** A server that has sent a forged or damaged fragment is asked last for this long. */
const suspectMs = 3_600_000;
/** A server that has held up a read is asked last for this long. */
const slowMs = 10 * 60_000;
/** The most calls in flight to one server that a caller may stop waiting for. */
const turnsMax = 8;
/** The weight of the latest call in the moving average of the latency. */
const latestShare = 0.2;

/** The client's link to one backup server. It tracks the server's availability and latency. */
export class ServerLink {
  readonly name: string;
  /** The server's numeric id. Object placement depends on it, so it must never change. */
  readonly number: number;
  readonly sizeBytes: number;
  readonly #server: ServerAccess;
  readonly #clock: Clock;
  #meanMs = 0;
  #restsUntilMs = Number.NEGATIVE_INFINITY;
  #failures = 0;
  #avoidedUntilMs = Number.NEGATIVE_INFINITY;
  #damage = "";
  #turnCount = 0;
  #turnEnded = Promise.withResolvers<void>();

  /** `id` must be unique among the backup servers. */
  constructor(
    id: string,
    about: { name: string; sizeBytes: number },
    server: ServerAccess,
    clock: Clock,
  ) {
    this.name = about.name;
    this.sizeBytes = about.sizeBytes;
    this.number = crc32(id);
    this.#server = server;
    this.#clock = clock;
  }

  isResting(): boolean {
    return this.#clock.nowMs() < this.#restsUntilMs;
  }

  /** Whether reads should avoid this server: it is down, or was recently slow or wrong. */
  isAvoided(): boolean {
    return this.isResting() || this.#clock.nowMs() < this.#avoidedUntilMs;
  }

  /** Sorts servers by latency, with busy ones and then those to avoid last. */
  static compareSpeed(a: ServerLink, b: ServerLink): number {
    const rank = (link: ServerLink) => 2 * Number(link.isAvoided()) + Number(link.#isBusy);
    return rank(a) - rank(b) || a.#meanMs - b.#meanMs;
  }

  /** The median latency of these servers, which the slower half of them cannot raise. */
  static usualMs(links: readonly ServerLink[]): number {
    return links.map((link) => link.#meanMs).sort((a, b) => a - b)[(links.length - 1) >> 1]!;
  }

  noteSlow(): void {
    this.#avoidedUntilMs = Math.max(this.#avoidedUntilMs, this.#clock.nowMs() + slowMs);
  }

  get #isBusy(): boolean {
    return this.#turnCount >= turnsMax;
  }

  /**
   * Runs a call that goes on after its caller has heard from enough other servers. Each holds
   * megabytes, so only a few run at a time. One that still waits at `ended` is never sent.
   */
  async inTurn<T>(ended: Promise<unknown>, call: () => Promise<T>): Promise<T> {
    const isEnded = () => true;
    while (this.#isBusy) {
      if (await Promise.race([ended.then(isEnded, isEnded), this.#turnEnded.promise])) {
        throw new StoreError("unreachable", `${this.name} is too far behind`);
      }
    }
    this.#turnCount += 1;
    try {
      return await call();
    } finally {
      this.#turnCount -= 1;
      this.#turnEnded.resolve();
      this.#turnEnded = Promise.withResolvers();
    }
  }

  /** Records that the server sent something that is not authentic. Returns the error to throw. */
  noteDamage(what: string): StoreError {
    this.#avoidedUntilMs = this.#clock.nowMs() + suspectMs;
    this.#damage = what;
    return new DamagedObjectError(what);
  }

  takeDamage(): string {
    const damage = this.#damage;
    this.#damage = "";
    return damage;
  }

  /** Lists the server's objects with their first bytes. Wrap each `next()` in `this.call`. */
  objects(prefix: string, headBytes: number): AsyncIterator<StoredHead> {
    return this.#server.listHeads(prefix, headBytes)[Symbol.asyncIterator]();
  }

  /** Like `call`, but also updates the server's average latency. */
  async read<T>(action: (server: ServerAccess) => Promise<T>): Promise<T> {
    const fromMs = this.#clock.nowMs();
    const result = await this.call(action);
    this.#meanMs += (this.#clock.nowMs() - fromMs - this.#meanMs) * latestShare;
    return result;
  }

  /** Probes the server immediately, even during a backoff. */
  async try(): Promise<void> {
    this.#restsUntilMs = Number.NEGATIVE_INFINITY;
    await this.call((server) => server.get("repository.json", { lastBytes: 1 }));
  }

  async call<T>(action: (server: ServerAccess) => Promise<T>): Promise<T> {
    if (this.isResting()) {
      throw new StoreError("unreachable", `${this.name} did not answer a recent request`);
    }
    try {
      const result = await action(this.#server);
      this.#failures = 0;
      return result;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      if (error.fault === "unreachable") this.#rest();
      throw new StoreError(error.fault, `${this.name}: ${error.message}`, { cause: error });
    }
  }
  #rest(): void {
    // Calls that were already in flight may fail later, and must not extend the backoff.
    if (this.isResting()) return;
    this.#restsUntilMs = this.#clock.nowMs() + backoffMs(++this.#failures, restMsMin, restMsMax);
  }
}
