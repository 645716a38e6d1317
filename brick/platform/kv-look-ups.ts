import type { Kv } from "./platform.ts";

/** Batches in flight. The keys of one batch are read one after the other, on one thread. */
export const batchesInFlightMax = 6;
/** A batch is answered as a whole, so a long one would delay its first keys. */
const batchKeysMax = 16;
const waitingKeysMax = 16_384;

type Values = (Buffer | undefined)[];

interface Request {
  readonly values: Values;
  missingCount: number;
  readonly resolve: (values: Values) => void;
  readonly reject: (error: unknown) => void;
}

interface WaitingKey {
  readonly key: Buffer;
  readonly request: Request;
  readonly at: number;
}

/**
 * Look-ups that commands wait for, in a key-value store that is not in memory. A thread switch for
 * each key would cost more than its look-up, and one batch for all keys would keep a single read at
 * the disk. So the keys of one turn are gathered, and divided among a few parallel batches.
 */
export class KvLookUps {
  readonly #kv: Kv;
  readonly #waiting: WaitingKey[] = [];
  #batchesInFlight = 0;
  #isDue = false;

  constructor(kv: Kv) {
    this.#kv = kv;
  }

  /** True if callers must not add look-ups. They read synchronously, which slows their source. */
  get isFull(): boolean {
    return this.#waiting.length >= waitingKeysMax;
  }

  /** `keys` must not be empty. Each value is as of some moment between the call and its answer. */
  read(keys: readonly Buffer[]): Promise<Values> {
    return new Promise((resolve, reject) => {
      const request: Request = { values: [], missingCount: keys.length, resolve, reject };
      for (const [at, key] of keys.entries()) this.#waiting.push({ key, request, at });
      if (this.#isDue) return;
      this.#isDue = true;
      queueMicrotask(() => {
        this.#isDue = false;
        this.#beginBatches();
      });
    });
  }

  /** Forgets the look-ups that have not begun. Their callers get no answer. */
  dropWaiting(): void {
    this.#waiting.length = 0;
  }

  #beginBatches(): void {
    const share = Math.ceil(this.#waiting.length / batchesInFlightMax);
    while (this.#waiting.length > 0 && this.#batchesInFlight < batchesInFlightMax) {
      this.#batchesInFlight += 1;
      void this.#readBatch(this.#waiting.splice(0, Math.min(share, batchKeysMax)));
    }
  }

  async #readBatch(batch: readonly WaitingKey[]): Promise<void> {
    try {
      const values = await this.#kv.getManyLater(batch.map(({ key }) => key));
      for (const [nth, { request, at }] of batch.entries()) {
        request.values[at] = values[nth];
        request.missingCount -= 1;
        if (request.missingCount === 0) request.resolve(request.values);
      }
    } catch (error) {
      for (const { request } of batch) request.reject(error);
    }
    this.#batchesInFlight -= 1;
    this.#beginBatches();
  }
}
