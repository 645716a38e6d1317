import { getKeysMax } from "../../chunk/chunk-messages.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { isCatchingUp } from "../../cluster/space/background.ts";
import { hostsShare } from "../../cluster/space/brick-space.ts";
import type { Platform, TimerHandle } from "../../platform/platform.ts";
import type { TimeShare } from "../../platform/time-share.ts";
import type { Calls } from "../../rpc/calls.ts";
import { type BrickNumber, KiB, MiB } from "../../sizes.ts";
import type { Store } from "../../store/store.ts";
import {
  type CopyOutcome,
  type CopyRequest,
  chunkCopyMessage,
  copyUrgencies,
  type WantedChunk,
} from "./copy-messages.ts";
import { fetchChunk, fetchChunks, fetchFragment } from "./fetch-chunk.ts";

/** How much is copied at once. A host's write may have to wait for one step on the disk. */
const steps = {
  whileIdle: { bytes: 1 * MiB, inFlightMax: 4 },
  whileBusy: { bytes: 128 * KiB, inFlightMax: 1 },
} as const;
/** Repair gets at least this part of the share of time, so that a backup cannot hold it up. */
const repairPartMin = 1 / 2;
/** After this time no more chunks of a request are started, and its caller asks again. */
const requestMsMax = 1000;
/** The most requests that may wait. Further ones fail, and are repeated by the next walk. */
const requestsMax = 256;
/**
 * Primaries stop at `hostsShare`, but know this brick's space only from its last report. So the
 * brick itself refuses copies below this free share of its capacity.
 */
const freeShareMin = (3 / 4) * hostsShare;

/** A request that has not been answered yet. */
interface Pending {
  readonly request: CopyRequest;
  readonly outcomes: CopyOutcome[];
  /** The indexes of the chunks that no step has taken. */
  readonly waiting: number[];
  stepCount: number;
  readonly timer: TimerHandle;
  answer(): void;
}

export interface ServiceDeps {
  readonly platform: Platform;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly state: () => ClusterState;
  readonly store: Store;
  readonly share: TimeShare;
  /** Limits the copies to this brick even while hosts are idle, so that tests can watch them. */
  readonly copyBytesPerSecondMax?: number | undefined;
}

/**
 * Fetches the chunks that shard primaries want this brick to hold. The receiving brick sets the
 * pace, because any number of primaries may ask it at once: it copies as fast as it can while hosts
 * are idle, and otherwise for the cluster's share of its time. The most urgent copies come first,
 * and requests of equal urgency take turns.
 */
export class CopyService {
  readonly #deps: ServiceDeps;
  readonly #pending = new Set<Pending>();
  #stepCount = 0;
  /** The copies that have begun, which the store does not count as used yet. */
  #inFlightBytes = 0;
  /** No step begins before this time. */
  #restEndMs = 0;
  #timer: TimerHandle | null = null;
  #closed = false;

  constructor(deps: ServiceDeps) {
    this.#deps = deps;
    deps.calls.handle(chunkCopyMessage, (request, reply) => this.#accept(request, reply));
  }

  close(): void {
    this.#closed = true;
  }

  async #accept(request: CopyRequest, reply: (outcomes: CopyOutcome[]) => void): Promise<void> {
    const { store, platform } = this.#deps;
    const has = await store.chunks.protectMany({ ...request, source: "other" });
    if (request.areHostsBusy) this.#deps.share.noteBusy();
    const hasRoom = this.#pending.size < requestsMax;
    const outcomes = has.map(
      (isHere): CopyOutcome => (isHere ? "present" : hasRoom ? "later" : "failed"),
    );
    const pending: Pending = {
      request,
      outcomes,
      waiting: outcomes.flatMap((outcome, at) => (outcome === "later" ? at : [])),
      stepCount: 0,
      timer: platform.clock.after(requestMsMax, () => {
        pending.waiting.length = 0;
        this.#answerIfOver(pending);
      }),
      answer: () => reply(outcomes),
    };
    this.#pending.add(pending);
    this.#answerIfOver(pending);
    this.#startSteps();
  }

  #answerIfOver(pending: Pending): void {
    if (pending.waiting.length > 0 || pending.stepCount > 0 || !this.#pending.delete(pending))
      return;
    pending.timer.cancel();
    pending.answer();
  }

  #areHostsBusy(): boolean {
    const { share, store } = this.#deps;
    if (!store.isQuiet) share.noteBusy();
    return share.areHostsBusy;
  }

  #startSteps(): void {
    const { clock } = this.#deps.platform;
    while (!this.#closed && this.#timer === null) {
      const { bytes, inFlightMax } = this.#areHostsBusy() ? steps.whileBusy : steps.whileIdle;
      const rank = ({ request }: Pending) => copyUrgencies.indexOf(request.urgency);
      const due = [...this.#pending].filter(({ waiting }) => waiting.length > 0);
      const [next] = due.sort((a, b) => rank(a) - rank(b));
      if (next === undefined || this.#stepCount >= inFlightMax) return;
      const waitMs = this.#restEndMs - clock.nowMs();
      if (waitMs <= 0) void this.#step(next, bytes);
      else {
        this.#timer = clock.after(Math.ceil(waitMs), () => {
          this.#timer = null;
          this.#startSteps();
        });
      }
    }
  }

  async #step(pending: Pending, bytesMax: number): Promise<void> {
    const { platform, share, copyBytesPerSecondMax = Number.POSITIVE_INFINITY } = this.#deps;
    const { chunks } = pending.request;
    const taken: number[] = [];
    let bytes = 0;
    while (pending.waiting.length > 0 && bytes < Math.min(bytesMax, copyBytesPerSecondMax / 16)) {
      taken.push(pending.waiting.shift()!);
      bytes += chunks[taken.at(-1)!]!.chunkBytes;
    }
    // The request goes to the back of the queue.
    this.#pending.delete(pending);
    this.#pending.add(pending);
    const begunMs = platform.clock.nowMs();
    this.#restEndMs = begunMs + (1000 * bytes) / copyBytesPerSecondMax;
    this.#stepCount += 1;
    pending.stepCount += 1;
    const gets: Promise<void>[] = [];
    for (const ofSource of Map.groupBy(taken, (at) => chunks[at]!.sources[0]).values()) {
      while (ofSource.length > 0)
        gets.push(this.#copyTogether(pending, ofSource.splice(0, getKeysMax)));
    }
    await Promise.all(gets);
    this.#stepCount -= 1;
    pending.stepCount -= 1;
    const nowMs = platform.clock.nowMs();
    if (this.#areHostsBusy()) {
      const partMin = pending.request.urgency === "repair" ? repairPartMin : undefined;
      const restEndMs = nowMs + share.book(nowMs - begunMs, 0, partMin);
      this.#restEndMs = Math.max(this.#restEndMs, restEndMs);
    }
    this.#answerIfOver(pending);
    this.#startSteps();
  }

  /** Copies chunks that have the same first source, which reads them in the order of its log. */
  async #copyTogether({ request, outcomes }: Pending, taken: readonly number[]): Promise<void> {
    const { calls, store } = this.#deps;
    const indexes = taken.slice(0, this.#fittingCount(request, taken));
    for (const at of taken.slice(indexes.length)) outcomes[at] = "failed";
    if (indexes.length === 0) return;
    const wanted = indexes.map((at) => request.chunks[at]!);
    const [source] = wanted[0]!.sources;
    const keys = wanted.map(({ key }) => key);
    const bytes = wanted.reduce((sum, { chunkBytes }) => sum + chunkBytes, 0);
    this.#inFlightBytes += bytes;
    const fetched =
      source === undefined ? null : await fetchChunks(calls, keys, source, store.chunks.slices);
    const kept = wanted.map(async (chunk, at) => {
      outcomes[indexes[at]!] = await this.#keep(chunk, fetched?.chunks[at] ?? "away");
    });
    await Promise.all(kept);
    this.#inFlightBytes -= bytes;
    fetched?.release();
  }

  /** How many of these chunks of the request leave hosts their space. */
  #fittingCount({ urgency, chunks }: CopyRequest, indexes: readonly number[]): number {
    const { store, state, self } = this.#deps;
    // Rebalancing ends before this brick is as full as the others.
    if (urgency === "balance") return indexes.length;
    const { freeBytes, capacityBytes } = store.space();
    let leftBytes = freeBytes - this.#inFlightBytes;
    for (const [count, at] of indexes.entries()) {
      const { chunkBytes, sources } = chunks[at]!;
      const isExempt = urgency === "repair" && isCatchingUp(state(), self, sources);
      if (leftBytes < freeShareMin * capacityBytes && !isExempt) return count;
      leftBytes -= chunkBytes;
    }
    return indexes.length;
  }

  /** Stores the chunk. If the first source has not sent it, the others are asked. */
  async #keep({ key, owner, sources }: WantedChunk, first: Buffer | string): Promise<CopyOutcome> {
    const { calls, store } = this.#deps;
    let bytes = first;
    if (typeof bytes === "string") bytes = await fetchFragment(calls, key, sources);
    for (const source of sources.slice(first === "away" ? 1 : 0)) {
      if (typeof bytes === "string") bytes = await fetchChunk(calls, key, source);
    }
    const data = bytes;
    if (typeof data === "string" || this.#closed) return "failed";
    const origin = { branch: 0, grain: 0, firstSector: 0, sequence: 0 };
    return new Promise((resolve) => {
      store.chunks.put(
        key,
        data,
        origin,
        (put) => resolve(!put.ok ? "failed" : put.deduplicated ? "present" : "copied"),
        { owner, isBackground: true },
      );
    });
  }
}
