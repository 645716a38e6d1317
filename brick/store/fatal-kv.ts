import {
  type EncodedBatch,
  isNoSpace,
  type Kv,
  type KvRange,
  type Platform,
} from "../platform/platform.ts";

/**
 * Wraps the key-value store so that any failure stops a running brick; callers need not handle disk
 * errors. During startup the error is thrown instead. Running out of space is not fatal: the caller
 * retries the write later.
 */
export class FatalKv implements Kv {
  readonly #platform: Platform;
  readonly #kv: Kv;
  #started = false;
  #isClosed = false;

  constructor(platform: Platform, kv: Kv) {
    this.#platform = platform;
    this.#kv = kv;
  }

  start(): void {
    this.#started = true;
  }

  mayBlock(): boolean {
    return this.#kv.mayBlock();
  }

  get(key: Buffer): Buffer | undefined {
    return this.#act(() => this.#kv.get(key));
  }

  getMany(keys: readonly Buffer[]): (Buffer | undefined)[] {
    return this.#act(() => this.#kv.getMany(keys));
  }

  getManyLater(keys: readonly Buffer[]): Promise<(Buffer | undefined)[]> {
    return this.#actLater(() => this.#kv.getManyLater(keys));
  }

  write(...batch: Parameters<Kv["write"]>): void {
    this.#act(() => this.#kv.write(...batch), isNoSpace);
  }

  writeLater(batch: EncodedBatch, done: (failure: Error | null) => void): void {
    this.#act(() =>
      this.#kv.writeLater(batch, (failure) => {
        if (failure !== null && !isNoSpace(failure)) this.#platform.crash(failure);
        done(failure);
      }),
    );
  }

  range(start: Buffer, end: Buffer, limit: number): [Buffer, Buffer][] {
    return this.#act(() => this.#kv.range(start, end, limit));
  }

  scan(range: KvRange): Promise<EncodedBatch> {
    return this.#actLater(() => this.#kv.scan(range));
  }

  hasFailed(): boolean {
    return this.#kv.hasFailed();
  }

  unflushedBytes(): number {
    return this.#kv.unflushedBytes();
  }

  reopen(): Promise<void> {
    return this.#actLater(() => this.#kv.reopen());
  }

  close(): Promise<void> {
    this.#isClosed = true;
    return this.#kv.close();
  }

  /** Never ends once the store closes, because the caller would go on to use it. */
  async #actLater<T>(act: () => Promise<T>): Promise<T> {
    try {
      const result = await act();
      if (!this.#isClosed) return result;
    } catch (error) {
      if (!this.#isClosed) {
        if (this.#started) this.#platform.crash(error);
        throw error;
      }
    }
    return new Promise(() => {});
  }

  #act<T>(act: () => T, isNoFault: (error: unknown) => boolean = () => false): T {
    try {
      return act();
    } catch (error) {
      if (this.#started && !isNoFault(error)) this.#platform.crash(error);
      throw error;
    }
  }
}
