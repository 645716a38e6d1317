import { StoreError, type StoreFault } from "../store/backup-store.ts";

/**
 * Calls between a brick and the process that works on repositories, in both directions. Node's own
 * serializer carries them, so arguments and results may have buffers.
 */
export type LinkMessage =
  | { readonly is: "call"; readonly id: number; readonly name: string; readonly args: unknown[] }
  | { readonly is: "answer"; readonly id: number; readonly value: unknown }
  | {
      readonly is: "failure";
      readonly id: number;
      /** null: it is no fault of a store. */
      readonly fault: StoreFault | null;
      readonly message: string;
    };

interface Waiting {
  resolve(value: unknown): void;
  reject(error: Error): void;
}

export class WorkerLink {
  readonly #send: (message: LinkMessage) => void;
  readonly #serve: (name: string, args: unknown[]) => Promise<unknown>;
  readonly #waiting = new Map<number, Waiting>();
  #nextId = 1;
  #ended: Error | null = null;

  /** `serve` carries out what the other side calls. */
  constructor(
    send: (message: LinkMessage) => void,
    serve: (name: string, args: unknown[]) => Promise<unknown>,
  ) {
    this.#send = send;
    this.#serve = serve;
  }

  get callCount(): number {
    return this.#waiting.size;
  }

  /** The caller knows the type of the answer: both sides are of the same build. */
  call<Value>(name: string, ...args: unknown[]): Promise<Value> {
    if (this.#ended !== null) return Promise.reject(this.#ended);
    const id = this.#nextId;
    this.#nextId += 1;
    return new Promise<Value>((resolve, reject) => {
      this.#waiting.set(id, { resolve: resolve as (value: unknown) => void, reject });
      this.#send({ is: "call", id, name, args });
    });
  }

  receive(message: LinkMessage): void {
    if (message.is === "call") {
      void this.#answer(message.id, message.name, message.args);
      return;
    }
    const waiting = this.#waiting.get(message.id);
    this.#waiting.delete(message.id);
    if (message.is === "answer") waiting?.resolve(message.value);
    else waiting?.reject(errorOf(message.fault, message.message));
  }

  /** The other side is gone: nothing more is answered. */
  end(reason: string): void {
    this.#ended = new Error(reason);
    for (const { reject } of this.#waiting.values()) reject(this.#ended);
    this.#waiting.clear();
  }

  async #answer(id: number, name: string, args: unknown[]): Promise<void> {
    try {
      const value = await this.#serve(name, args);
      if (this.#ended === null) this.#send({ is: "answer", id, value });
    } catch (error) {
      const fault = error instanceof StoreError ? error.fault : null;
      const message = error instanceof Error ? error.message : String(error);
      if (this.#ended === null) this.#send({ is: "failure", id, fault, message });
    }
  }
}

function errorOf(fault: StoreFault | null, message: string): Error {
  return fault === null ? new Error(message) : new StoreError(fault, message);
}
