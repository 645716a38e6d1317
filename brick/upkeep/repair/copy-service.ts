import { getKeysMax } from "../../chunk/chunk-messages.ts";
import { brickOf, type ClusterState } from "../../cluster/cluster-state.ts";
import { backgroundShareOf } from "../../cluster/records/settings.ts";
import { isCatchingUp } from "../../cluster/space/background.ts";
import { hostsShare } from "../../cluster/space/brick-space.ts";
import type { Platform, TimerHandle } from "../../platform/platform.ts";
import type { TimeShare } from "../../platform/time-share.ts";
import type { Calls } from "../../rpc/calls.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { Store } from "../../store/store.ts";
import {
  type CopyOutcome,
  type CopyRequest,
  chunkCopyMessage,
  copyUrgencies,
  type WantedChunk,
} from "./copy-messages.ts";
import { CopyPace, type Pace, paces } from "./copy-pace.ts";
import { fetchChunk, fetchChunks, fetchFragment } from "./fetch-chunk.ts";

/** After this time no more chunks of a request are started, and its caller asks again. */
const requestMsMax = 1000;
/** The most requests that may wait. Further ones fail, and are repeated by the next walk. */
const requestsMax = 512;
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

/** The chunks of a step that have one first source. One that is null could not be fetched. */
interface Fetched {
  readonly chunks: readonly { readonly at: number; readonly data: Buffer | null }[];
  release(): void;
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
 * pace, because any number of primaries may ask it at once (copy-pace.ts). The most urgent copies
 * come first, and requests of equal urgency take turns.
 */
export class CopyService {
  readonly #deps: ServiceDeps;
  readonly #pending = new Set<Pending>();
  readonly #pace: CopyPace;
  /** The copies that have begun, which the store does not count as used yet. */
  #inFlightBytes = 0;
  #timer: TimerHandle | null = null;
  #closed = false;

  constructor(deps: ServiceDeps) {
    this.#deps = deps;
    this.#pace = new CopyPace(deps.share, () => backgroundShareOf(deps.state()));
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

  #paceFor({ request, waiting }: Pending): Pace {
    const { state, self } = this.#deps;
    if (!this.#areHostsBusy()) return paces.idle;
    if (request.urgency !== "repair") return paces.busy;
    const bricks = [self, ...request.chunks[waiting[0]!]!.sources.slice(0, 1)];
    return bricks.some((it) => brickOf(state(), it)?.deviceClass === "hdd") ? paces.hdd : paces.ssd;
  }

  #startSteps(): void {
    const { clock } = this.#deps.platform;
    while (!this.#closed && this.#timer === null) {
      const rank = ({ request }: Pending) => copyUrgencies.indexOf(request.urgency);
      const due = [...this.#pending].filter(({ waiting }) => waiting.length > 0);
      const [next] = due.sort((a, b) => rank(a) - rank(b));
      if (next === undefined) return;
      const pace = this.#paceFor(next);
      if (!this.#pace.hasRoom(pace)) return;
      const waitMs = this.#pace.restEndMs - clock.nowMs();
      if (waitMs <= 0) void this.#step(next, pace);
      else {
        this.#timer = clock.after(Math.ceil(waitMs), () => {
          this.#timer = null;
          this.#startSteps();
        });
      }
    }
  }

  async #step(pending: Pending, pace: Pace): Promise<void> {
    const { platform, copyBytesPerSecondMax = Number.POSITIVE_INFINITY } = this.#deps;
    const { request, outcomes } = pending;
    const bytesMax = Math.min(this.#pace.stepBytes(pace), copyBytesPerSecondMax / 16);
    const taken: number[] = [];
    let bytes = 0;
    while (pending.waiting.length > 0 && bytes < bytesMax) {
      taken.push(pending.waiting.shift()!);
      bytes += request.chunks[taken.at(-1)!]!.chunkBytes;
    }
    // The request goes to the back of the queue.
    this.#pending.delete(pending);
    this.#pending.add(pending);
    const step = this.#pace.begin(pace, platform.clock.nowMs());
    this.#pace.restEndMs = step.sinceMs + (1000 * bytes) / copyBytesPerSecondMax;
    pending.stepCount += 1;
    for (const at of taken) outcomes[at] = "failed";
    const fitting = taken.slice(0, this.#fittingCount(request, taken));
    const fittingBytes = fitting.reduce((sum, at) => sum + request.chunks[at]!.chunkBytes, 0);
    this.#inFlightBytes += fittingBytes;
    const gets: Promise<Fetched>[] = [];
    for (const ofSource of Map.groupBy(fitting, (at) => request.chunks[at]!.sources[0]).values()) {
      while (ofSource.length > 0) gets.push(this.#fetch(request, ofSource.splice(0, getKeysMax)));
    }
    const fetched = await Promise.all(gets);
    this.#pace.endPhase(step, platform.clock.nowMs());
    const stored = fetched
      .flatMap(({ chunks }) => chunks)
      .map(async ({ at, data }) => {
        if (data !== null) outcomes[at] = await this.#store(request.chunks[at]!, data);
      });
    this.#startSteps();
    await Promise.all(stored);
    for (const { release } of fetched) release();
    this.#inFlightBytes -= fittingBytes;
    this.#pace.endPhase(step, platform.clock.nowMs());
    pending.stepCount -= 1;
    this.#answerIfOver(pending);
    this.#startSteps();
  }

  /** Fetches chunks that have the same first source, which reads them in the order of its log. */
  async #fetch(request: CopyRequest, indexes: readonly number[]): Promise<Fetched> {
    const { calls, store } = this.#deps;
    const wanted = indexes.map((at) => request.chunks[at]!);
    const [source] = wanted[0]!.sources;
    const keys = wanted.map(({ key }) => key);
    const first =
      source === undefined ? null : await fetchChunks(calls, keys, source, store.chunks.slices);
    const chunks = wanted.map(async (chunk, nth) => {
      const sent = first?.chunks[nth] ?? "away";
      const data = typeof sent === "string" ? await this.#fetchElsewhere(chunk, sent) : sent;
      return { at: indexes[nth]!, data };
    });
    return { chunks: await Promise.all(chunks), release: () => first?.release() };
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

  /** Asks all sources for a chunk that the first one has not sent. */
  async #fetchElsewhere({ key, sources }: WantedChunk, first: string): Promise<Buffer | null> {
    const { calls } = this.#deps;
    let data = await fetchFragment(calls, key, sources);
    for (const source of sources.slice(first === "away" ? 1 : 0)) {
      if (typeof data === "string") data = await fetchChunk(calls, key, source);
    }
    return typeof data === "string" ? null : data;
  }

  async #store({ key, owner }: WantedChunk, data: Buffer): Promise<CopyOutcome> {
    if (this.#closed) return "failed";
    const origin = { branch: 0, grain: 0, firstSector: 0, sequence: 0 };
    return new Promise((resolve) => {
      this.#deps.store.chunks.put(
        key,
        data,
        origin,
        (put) => resolve(!put.ok ? "failed" : put.deduplicated ? "present" : "copied"),
        { owner, isBackground: true },
      );
    });
  }
}
