import { pauseFor } from "../../platform/pause.ts";
import type { Clock } from "../../platform/platform.ts";
import type {
  BackupStore,
  FoundObject,
  ObjectRange,
  StoredObject,
  StoreVersions,
} from "./backup-store.ts";

/** Throttles uploads to an average rate in bytes per second. Reads are not throttled. */
export class PacedStore implements BackupStore {
  readonly #store: BackupStore;
  readonly #rateBytes: number;
  readonly #clock: Clock;
  /** The earliest time at which the next upload may start. */
  #nextMs = 0;

  constructor(store: BackupStore, rateBytes: number, clock: Clock) {
    this.#store = store;
    this.#rateBytes = rateBytes;
    this.#clock = clock;
  }

  get address(): string {
    return this.#store.address;
  }

  get isInFragments(): boolean {
    return this.#store.isInFragments ?? false;
  }

  get versions(): StoreVersions | undefined {
    return this.#store.versions;
  }

  async put(name: string, parts: readonly Buffer[]): Promise<void> {
    const sizeBytes = parts.reduce((sum, { length }) => sum + length, 0);
    const nowMs = this.#clock.nowMs();
    const beginMs = Math.max(nowMs, this.#nextMs);
    this.#nextMs = beginMs + (sizeBytes * 1000) / this.#rateBytes;
    if (beginMs > nowMs) await pauseFor(this.#clock, beginMs - nowMs);
    await this.#store.put(name, parts);
  }

  get(name: string, range?: ObjectRange): Promise<FoundObject | null> {
    return this.#store.get(name, range);
  }

  list(prefix: string): AsyncIterable<StoredObject> {
    return this.#store.list(prefix);
  }

  remove(names: readonly string[]): Promise<void> {
    return this.#store.remove(names);
  }

  lock(name: string, untilMs: number): Promise<void> {
    return this.#store.lock(name, untilMs);
  }
}
