import { crc32 } from "../../crc32.ts";
import type { Clock } from "../../host/host.ts";
import {
  type BackupStore,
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

/** What a backup server offers. */
export interface ServerAccess extends BackupStore {
  /** Like `list`, with the first bytes of each object. */
  listHeads(prefix: string, headBytes: number): AsyncIterable<StoredHead>;
  /** Like `get`, with the first bytes of the same object. */
  getWithHead(name: string, range: ObjectRange, headBytes: number): Promise<FoundHead | null>;
}

/**
 * A backup server that has not answered is left alone for a while, and each time for twice as long.
 */
const restMsMin = 60_000;
const restMsMax = 10 * 60_000;
/** How much the latest call counts in the mean. */
const latestShare = 0.2;

/** A backup server as its guest sees it: whether it answers, and how fast. */
export class ServerLink {
  readonly name: string;
  /** Chooses the backup server's objects, so it must never change. */
  readonly number: number;
  readonly sizeBytes: number;
  readonly #server: ServerAccess;
  readonly #clock: Clock;
  #meanMs = 0;
  #restsUntilMs = Number.NEGATIVE_INFINITY;
  #restMs = restMsMin;

  /** `id`: no other backup server has it. */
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

  /** Fast backup servers first, and last those that did not answer a moment ago. */
  static compareSpeed(a: ServerLink, b: ServerLink): number {
    return Number(a.isResting()) - Number(b.isResting()) || a.#meanMs - b.#meanMs;
  }

  /** What the backup server has, with the first bytes of each object. Read it through `call`. */
  objects(prefix: string, headBytes: number): AsyncIterator<StoredHead> {
    return this.#server.listHeads(prefix, headBytes)[Symbol.asyncIterator]();
  }

  /** Like `call`, and counts for the backup server's speed. */
  async read<T>(action: (server: ServerAccess) => Promise<T>): Promise<T> {
    const fromMs = this.#clock.nowMs();
    const result = await this.call(action);
    this.#meanMs += (this.#clock.nowMs() - fromMs - this.#meanMs) * latestShare;
    return result;
  }

  /** Asks the backup server at once, even if it did not answer a moment ago. */
  async try(): Promise<void> {
    this.#restsUntilMs = Number.NEGATIVE_INFINITY;
    await this.call((server) => server.get("repository.json", { lastBytes: 1 }));
  }

  async call<T>(action: (server: ServerAccess) => Promise<T>): Promise<T> {
    if (this.isResting()) {
      throw new StoreError("unreachable", `${this.name} did not answer a moment ago`);
    }
    try {
      const result = await action(this.#server);
      this.#restMs = restMsMin;
      return result;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      if (error.fault === "unreachable") this.#rest();
      throw new StoreError(error.fault, `${this.name}: ${error.message}`, { cause: error });
    }
  }
  #rest(): void {
    // Calls that began before it rested may fail later.
    if (this.isResting()) return;
    this.#restsUntilMs = this.#clock.nowMs() + this.#restMs;
    this.#restMs = Math.min(restMsMax, 2 * this.#restMs);
  }
}
