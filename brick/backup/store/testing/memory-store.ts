import { pauseFor } from "../../../platform/pause.ts";
import type { Clock } from "../../../platform/platform.ts";
import { Prng } from "../../../platform/prng.ts";
import {
  type BackupStore,
  type FoundObject,
  type ObjectRange,
  type StoredObject,
  StoreError,
} from "../backup-store.ts";
import { compareNames, requireObjectName } from "../object-name.ts";
import { rangeWithin } from "../object-range.ts";

interface MemoryObject {
  bytes: Buffer;
  storedMs: number;
  lockedUntilMs: number;
}

/** Faults to inject. Tests may change them at any time. */
export interface MemoryStoreFaults {
  /** The duration of each call. A change takes effect at a random point within it. */
  delayMs: number;
  /** If true, the store is down and every call fails. */
  isAway: boolean;
  /** The probability that a call fails without any effect. */
  failChance: number;
  /** The probability that a change takes effect but its answer is lost. */
  lostAnswerChance: number;
  capacityBytes: number;
  /** False simulates one of the many stores that do not support object locks. */
  canLock: boolean;
}

/** A repository's store in memory, for tests and simulations. */
export class MemoryStore implements BackupStore {
  readonly address = "memory:";
  readonly faults: MemoryStoreFaults = {
    delayMs: 0,
    isAway: false,
    failChance: 0,
    lostAnswerChance: 0,
    capacityBytes: Number.POSITIVE_INFINITY,
    canLock: true,
  };
  /** Exposed so that tests can inspect or damage objects. */
  readonly objects = new Map<string, MemoryObject>();
  readonly #clock: Clock;
  readonly #prng: Prng;

  constructor(clock: Clock, prng = new Prng(1)) {
    this.#clock = clock;
    this.#prng = prng;
  }

  usedBytes(): number {
    let sum = 0;
    for (const { bytes } of this.objects.values()) sum += bytes.length;
    return sum;
  }

  async put(name: string, parts: readonly Buffer[]): Promise<void> {
    requireObjectName(name);
    // Copy the data now, because the caller may reuse its buffers after a failed put.
    const bytes = Buffer.concat(parts);
    await this.#change(() => {
      this.#requireUnlocked(name);
      const replaced = this.objects.get(name)?.bytes.length ?? 0;
      if (this.usedBytes() - replaced + bytes.length > this.faults.capacityBytes) {
        throw new StoreError("full", "the store in memory is full");
      }
      this.objects.set(name, { bytes, storedMs: this.#clock.wallMs(), lockedUntilMs: 0 });
    });
  }

  async get(name: string, range?: ObjectRange): Promise<FoundObject | null> {
    requireObjectName(name);
    await this.#begin();
    const found = this.objects.get(name);
    if (found === undefined) return null;
    const { bytes } = found;
    const { from, to } = rangeWithin(bytes.length, range);
    return { bytes: Buffer.from(bytes.subarray(from, to)), sizeBytes: bytes.length };
  }

  async *list(prefix: string): AsyncIterable<StoredObject> {
    await this.#begin();
    const names = [...this.objects.keys()].filter((name) => name.startsWith(prefix));
    for (const name of names.sort(compareNames)) {
      const found = this.objects.get(name);
      // As in real stores, an object that is deleted meanwhile may be missing.
      if (found === undefined) continue;
      yield { name, sizeBytes: found.bytes.length, storedMs: found.storedMs };
    }
  }

  async remove(names: readonly string[]): Promise<void> {
    for (const name of names) requireObjectName(name);
    await this.#change(() => {
      for (const name of names) this.#requireUnlocked(name);
      for (const name of names) this.objects.delete(name);
    });
  }

  async lock(name: string, untilMs: number): Promise<void> {
    requireObjectName(name);
    await this.#change(() => {
      if (!this.faults.canLock) throw new StoreError("unsupported", "this store has no locks");
      const found = this.objects.get(name);
      if (found === undefined) throw new StoreError("wrong", `there is no object ${name} to lock`);
      found.lockedUntilMs = Math.max(found.lockedUntilMs, untilMs);
    });
  }

  async anyContent(): Promise<string | null> {
    await this.#begin();
    return this.objects.keys().next().value ?? null;
  }

  #requireUnlocked(name: string): void {
    const untilMs = this.objects.get(name)?.lockedUntilMs ?? 0;
    if (untilMs <= this.#clock.wallMs()) return;
    const until = new Date(untilMs).toISOString();
    throw new StoreError("locked", `${name} is locked until ${until}`);
  }

  async #change(action: () => void): Promise<void> {
    const beforeMs = this.faults.delayMs * this.#prng.unit();
    await this.#begin(beforeMs);
    action();
    if (this.faults.delayMs > 0) await pauseFor(this.#clock, this.faults.delayMs - beforeMs);
    if (this.faults.isAway || this.#prng.chance(this.faults.lostAnswerChance)) {
      throw new StoreError("unreachable", "the answer of the store in memory was lost");
    }
  }

  async #begin(delayMs = this.faults.delayMs): Promise<void> {
    if (delayMs > 0) await pauseFor(this.#clock, delayMs);
    if (this.faults.isAway || this.#prng.chance(this.faults.failChance)) {
      throw new StoreError("unreachable", "the store in memory does not answer");
    }
  }
}
