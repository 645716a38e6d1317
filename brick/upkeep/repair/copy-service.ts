import { chunkBytesMax } from "../../chunk/key.ts";
import type { Host } from "../../host/host.ts";
import type { Calls } from "../../rpc/calls.ts";
import { messageType } from "../../rpc/message-types.ts";
import type { Store } from "../../store/store.ts";
import type { PutResult } from "../../store/store-options.ts";
import { CopyBudget, type CopyRates, copyRatesDefault, copyUrgencies } from "./copy-budget.ts";
import { type CopyRequest, decodeChunkCopy, encodeChunkCopyReply } from "./copy-messages.ts";
import { fetchChunk } from "./fetch-chunk.ts";

/**
 * The queue limit for copies that wait for the budget. Further requests are refused and retried.
 */
const copiesQueuedMax = 1024;
/** Queued requests expire after this time, when the caller has timed out (`copyTimeoutMs`). */
const queuedMsMax = 10_000;

interface Queued {
  readonly request: CopyRequest;
  readonly sinceMs: number;
  readonly answer: (bytes: number | null) => void;
}

function isWaiting({ length }: readonly Queued[]): boolean {
  return length > 0;
}

interface ServiceDeps {
  readonly host: Host;
  readonly calls: Calls;
  readonly store: Store;
  readonly rates?: Partial<CopyRates>;
}

/**
 * Fetches the chunks that shard primaries want this brick to hold, within its copy budget. The
 * receiving brick keeps the budget, because any number of primaries may ask it at once. The most
 * urgent copies come first.
 */
export class CopyService {
  readonly #deps: ServiceDeps;
  readonly #budget: CopyBudget;
  readonly #queues: Record<CopyRequest["urgency"], Queued[]> = {
    repair: [],
    pin: [],
    balance: [],
  };
  #pumping = false;
  #closed = false;

  constructor(deps: ServiceDeps) {
    this.#deps = deps;
    const rates = { ...copyRatesDefault, ...deps.rates };
    this.#budget = new CopyBudget(rates, deps.host.clock.nowMs());
    deps.calls.serve(messageType.chunkCopy, (_from, body, reply) => {
      const request = decodeChunkCopy(body);
      if (request === null) return;
      deps.store.stamps.advanceTo(request.gcEpoch);
      this.#enqueue(request, (bytes) => reply(encodeChunkCopyReply(bytes)));
    });
  }

  close(): void {
    this.#closed = true;
  }

  #enqueue(request: CopyRequest, answer: (bytes: number | null) => void): void {
    const { store, host } = this.#deps;
    const queue = this.#queues[request.urgency];
    if (store.chunks.protect(request.key)) {
      answer(0);
      return;
    }
    if (queue.length >= copiesQueuedMax) {
      answer(null);
      return;
    }
    queue.push({ request, sinceMs: host.clock.nowMs(), answer });
    if (!this.#pumping) this.#pump();
  }

  /** Starts the copies that the budget allows, and reschedules itself for the rest. */
  #pump(): void {
    const { host, store } = this.#deps;
    this.#pumping = false;
    for (;;) {
      const nowMs = host.clock.nowMs();
      const queue = copyUrgencies.map((urgency) => this.#queues[urgency]).find(isWaiting);
      if (queue === undefined || this.#closed) return;
      const next = queue[0]!;
      if (nowMs - next.sinceMs >= queuedMsMax) {
        queue.shift();
        continue;
      }
      const { urgency } = next.request;
      const waitMs = this.#budget.waitMs(nowMs, urgency, store.isQuiet);
      if (waitMs > 0) {
        this.#pumping = true;
        host.clock.after(waitMs, () => this.#pump());
        return;
      }
      queue.shift();
      this.#budget.take(nowMs, urgency, chunkBytesMax);
      this.#fetchAndKeep(next.request).then((bytes) => {
        this.#budget.take(host.clock.nowMs(), urgency, (bytes ?? 0) - chunkBytesMax);
        next.answer(bytes);
      });
    }
  }

  /** Resolves to the bytes stored, or null if no source has the chunk or there is no space. */
  async #fetchAndKeep({ key, sources }: CopyRequest): Promise<number | null> {
    const { calls, store } = this.#deps;
    if (store.chunks.protect(key)) return 0;
    for (const source of sources) {
      const bytes = await fetchChunk(calls, key, source);
      if (typeof bytes === "string") continue;
      const origin = { branch: 0, grain: 0, firstSector: 0, sequence: 0 };
      const result = await new Promise<PutResult>((resolve) => {
        store.chunks.put(key, bytes, origin, resolve, { isBackground: true });
      });
      if (!result.ok) return null;
      return result.deduplicated ? 0 : bytes.length;
    }
    return null;
  }
}
