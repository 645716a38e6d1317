import type { Worker } from "node:worker_threads";
import { assert } from "../../assert.ts";
import type { EncodedBatch, KvRange } from "../platform.ts";
import {
  holdLock,
  type KvAnswer,
  type KvTask,
  type KvThreadData,
  memoryOfTask,
} from "./kv-background.ts";
import { startThread } from "./threads-io.ts";

/** After this long without work the thread ends, which frees its 10 MiB. */
const idleMsDefault = 15_000;
/** A small heap is enough for the thread, because the batches' buffers lie outside it. */
const heapLimits = { maxYoungGenerationSizeMb: 4, maxOldGenerationSizeMb: 32 };

type Done = (failure: Error | null) => void;

/** Slow operations of the key-value store: synced batches, one at a time, and long reads. */
export interface KvBackground {
  readonly isWriting: boolean;
  write(batch: EncodedBatch, done: Done): void;
  scan(range: KvRange): Promise<EncodedBatch>;
  /** Runs `act` while no background read is in progress. */
  runExclusively(act: () => void): void;
  end(): Promise<void>;
}

interface MainThreadDeps {
  write(batch: EncodedBatch): void;
  scan(range: KvRange): EncodedBatch;
}

/** Runs everything on the brick's own thread, which blocks meanwhile. */
export class KvOnMainThread implements KvBackground {
  isWriting = false;
  readonly #deps: MainThreadDeps;

  constructor(deps: MainThreadDeps) {
    this.#deps = deps;
  }

  write(batch: EncodedBatch, done: Done): void {
    assert(!this.isWriting, "a batch is being written");
    this.isWriting = true;
    let failure: Error | null = null;
    try {
      this.#deps.write(batch);
    } catch (error) {
      failure = error as Error;
    }
    setImmediate(() => {
      this.isWriting = false;
      done(failure);
    });
  }

  async scan(range: KvRange): Promise<EncodedBatch> {
    return this.#deps.scan(range);
  }

  runExclusively(act: () => void): void {
    act();
  }

  async end(): Promise<void> {}
}

/** Runs everything on another thread, which exists only while there is work. */
export class KvThread implements KvBackground {
  isWriting = false;
  readonly #data: KvThreadData;
  readonly #idleMsMax: number;
  #worker: Worker | null = null;
  /** Callbacks for the tasks in flight, in order. */
  #callbacks: ((answer: KvAnswer) => void)[] = [];
  #idle: NodeJS.Timeout | undefined;
  /** Resolves when all terminated threads have exited. */
  #ending: Promise<unknown> = Promise.resolve();

  constructor(data: Omit<KvThreadData, "lock">, idleMsMax = idleMsDefault) {
    const lock = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
    this.#data = { ...data, lock };
    this.#idleMsMax = idleMsMax;
  }

  get hasThread(): boolean {
    return this.#worker !== null;
  }

  write(batch: EncodedBatch, done: Done): void {
    assert(!this.isWriting, "a batch is being written");
    this.isWriting = true;
    this.#post({ write: batch }, (answer) => {
      this.isWriting = false;
      done("failure" in answer ? new Error(answer.failure) : null);
    });
  }

  scan({ start, end, ...rest }: KvRange): Promise<EncodedBatch> {
    // Copy the keys, because posting a slice to a thread would copy its whole backing buffer.
    const range = { start: Uint8Array.from(start), end: Uint8Array.from(end), ...rest };
    return new Promise((resolve, reject) => {
      this.#post({ range }, (answer) => {
        if ("failure" in answer) reject(new Error(answer.failure));
        else resolve(answer.pairs);
      });
    });
  }

  runExclusively(act: () => void): void {
    const release = holdLock(this.#data.lock);
    try {
      act();
    } finally {
      release();
    }
  }

  async end(): Promise<void> {
    clearTimeout(this.#idle);
    this.#endThread();
    await this.#ending;
  }

  #post(task: KvTask, answered: (answer: KvAnswer) => void): void {
    clearTimeout(this.#idle);
    this.#callbacks.push(answered);
    this.#worker ??= this.#startWorker();
    this.#worker.ref();
    this.#worker.postMessage(task, memoryOfTask(task));
  }

  #endThread(): void {
    if (this.#worker === null) return;
    this.#ending = Promise.all([this.#ending, this.#worker.terminate()]);
    this.#worker = null;
  }

  #startWorker(): Worker {
    const file = new URL("./kv-background-worker-io.ts", import.meta.url);
    const worker = startThread(file, { workerData: this.#data, resourceLimits: heapLimits });
    worker.on("message", (answer: KvAnswer) => {
      const answered = this.#callbacks.shift()!;
      if (this.#callbacks.length === 0) this.#startIdleTimer();
      answered(answer);
    });
    worker.on("error", ({ message }) => {
      this.#worker = null;
      const asked = this.#callbacks;
      this.#callbacks = [];
      for (const answered of asked) answered({ failure: message });
    });
    return worker;
  }

  #startIdleTimer(): void {
    // An idle thread must not keep the process alive.
    this.#worker?.unref();
    this.#idle = setTimeout(() => this.#endThread(), this.#idleMsMax).unref();
  }
}
