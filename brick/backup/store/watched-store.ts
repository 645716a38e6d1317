import type { Clock, TimerHandle } from "../../platform/platform.ts";
import {
  type BackupStore,
  type FoundObject,
  isRefusal,
  type ObjectRange,
  type StoredObject,
  type StoreVersions,
} from "./backup-store.ts";

/**
 * Notices when a store hangs, as a dead network mount does. A slow store also completes no upload
 * for minutes, so silence alone proves nothing: the store counts as hanging only if it does not
 * answer a tiny read either.
 */

/** The tiny read is sent once no call has completed for this long. */
const probeAfterMs = 15_000;
const probeMsMax = 30_000;
/** No call takes this long, however slow the link. */
const callMsMax = 3_600_000;

export class WatchedStore implements BackupStore {
  readonly #store: BackupStore;
  readonly #clock: Clock;
  readonly #onHang: (isHanging: boolean) => void;
  /** The calls in flight, oldest first. */
  readonly #calls = new Set<{ readonly begunMs: number }>();
  #timer: TimerHandle | null = null;
  #isHanging: boolean | null = null;

  /** `onHang` is called at the first answer, and whenever the store begins or ceases to hang. */
  constructor(store: BackupStore, clock: Clock, onHang: (isHanging: boolean) => void) {
    this.#store = store;
    this.#clock = clock;
    this.#onHang = onHang;
  }

  get address(): string {
    return this.#store.address;
  }

  get isInFragments(): boolean {
    return this.#store.isInFragments ?? false;
  }

  get versions(): StoreVersions | undefined {
    const { versions } = this.#store;
    return (
      versions && {
        list: (prefix) => this.#watchList(versions.list(prefix)),
        readersOf: async (name) => {
          const readers = await this.watch(versions.readersOf(name));
          return readers.map((read) => (range) => this.watch(read(range)));
        },
        usageOf: (name) => this.watch(versions.usageOf(name)),
        removeReplaced: (name, isSound) => this.watch(versions.removeReplaced(name, isSound)),
      }
    );
  }

  put(name: string, parts: readonly Buffer[]): Promise<void> {
    return this.watch(this.#store.put(name, parts));
  }

  get(name: string, range?: ObjectRange): Promise<FoundObject | null> {
    return this.watch(this.#store.get(name, range));
  }

  list(prefix: string): AsyncIterable<StoredObject> {
    return this.#watchList(this.#store.list(prefix));
  }

  async *#watchList(list: AsyncIterable<StoredObject>): AsyncIterable<StoredObject> {
    const objects = list[Symbol.asyncIterator]();
    for (;;) {
      const { done, value } = await this.watch(objects.next());
      if (done) return;
      yield value;
    }
  }

  remove(names: readonly string[]): Promise<void> {
    return this.watch(this.#store.remove(names));
  }

  lock(name: string, untilMs: number): Promise<void> {
    return this.watch(this.#store.lock(name, untilMs));
  }

  /** Watches any call to the store until it settles. */
  async watch<Result>(result: Promise<Result>): Promise<Result> {
    const call = { begunMs: this.#clock.nowMs() };
    this.#calls.add(call);
    this.#timer ??= this.#clock.after(probeAfterMs, () => this.#probe());
    try {
      return await result;
    } finally {
      this.#calls.delete(call);
      this.#noteAnswer();
    }
  }

  #noteAnswer(): void {
    const [oldest] = this.#calls;
    this.#timer?.cancel();
    this.#timer = oldest ? this.#clock.after(probeAfterMs, () => this.#probe()) : null;
    this.#setHanging(oldest !== undefined && this.#clock.nowMs() - oldest.begunMs >= callMsMax);
  }

  #probe(): void {
    this.#timer = this.#clock.after(probeMsMax, () => this.#setHanging(true));
    this.#store.get("repository.json", { lastBytes: 1 }).then(
      () => this.#noteAnswer(),
      (error: unknown) => {
        if (isRefusal(error)) this.#noteAnswer();
      },
    );
  }

  #setHanging(isHanging: boolean): void {
    if (isHanging === this.#isHanging) return;
    this.#isHanging = isHanging;
    this.#onHang(isHanging);
  }
}
