import { chunkHealMessage, decodeChunkHeal } from "../../chunk/heal-messages.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import { brickOf, isReachable } from "../../cluster/cluster-state.ts";
import { readPlacement } from "../../cluster/placement/placement.ts";
import type { MapService } from "../../map/map-service.ts";
import { chunksExpectedHere } from "../../map/replica/new-hints.ts";
import { DiskError, type Platform } from "../../platform/platform.ts";
import type { TimeShare } from "../../platform/time-share.ts";
import type { Worker, Workers } from "../../platform/workers.ts";
import type { Calls } from "../../rpc/calls.ts";
import { type BrickNumber, MiB } from "../../sizes.ts";
import { keyName } from "../../store/index/chunk-index.ts";
import type { Store } from "../../store/store.ts";
import { fetchChunk, fetchFragment } from "./fetch-chunk.ts";
import { type HealOptions, healOptionsDefault, scrubBytesPerSecond } from "./heal-options.ts";

export interface HealCounters {
  /** Chunk bytes fetched from other bricks to replace what was damaged here. */
  healBytes: number;
  healedChunks: number;
}

interface HealDeps {
  readonly platform: Platform;
  readonly workers: Workers;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly store: Store;
  readonly map: MapService;
  readonly share: TimeShare;
  readonly state: () => ClusterState;
  /** Reports that no brick has a good copy. Only the map can tell whether the chunk is needed. */
  suspect(key: Buffer): void;
  readonly options?: Partial<HealOptions>;
}

/** A step of the scrub reads what is due in a second, but no more than this. */
const scrubStepBytesMax = 1 * MiB;
const scrubRetryMsMax = 60_000;
const checkFilesEveryMs = 1000;

/** A range of keys, which are spread evenly from 0 to 1 by their first bytes. */
export const allKeys: { readonly from: number; readonly to: number } = { from: 0, to: 1 };

/**
 * Repairs damage on this brick's medium. The scrub reads and verifies the whole store again and
 * again, slowly. Every chunk that is found damaged, or missing although the map lists it here, is
 * fetched from another brick and stored again. Only the map knows the holders of a chunk, so all
 * bricks are asked, in the order in which they are likely to have it. A fragment that no other
 * brick has is rebuilt from the others of its chunk.
 */
export class Heal {
  readonly counters: HealCounters = { healBytes: 0, healedChunks: 0 };
  /** How many times a chunk was found damaged or missing since this brick started. */
  notedCount = 0;
  /** How many times damage was found that is not in the queue. `Refill` must search for it. */
  droppedCount = 0;
  /** The part of the keys that `Refill` searches now. All others get only half of the queue. */
  sought = allKeys;
  readonly #deps: HealDeps;
  readonly #options: HealOptions;
  /** Chunks to fetch, by `keyName`, with the time of the next attempt. */
  readonly #queue = new Map<string, { key: Buffer; atMs: number }>();
  readonly #scrubbing: Worker;
  readonly #healing: Worker;
  readonly #checkingFiles: Worker;
  /** Healing's last use of the store. Closing waits for this, and not for fetches from peers. */
  #storing = Promise.resolve(true);
  #scrubSavedMs: number;

  constructor(deps: HealDeps) {
    this.#deps = deps;
    this.#options = { ...healOptionsDefault, ...deps.options };
    this.#scrubSavedMs = deps.platform.clock.nowMs();
    const { store, calls, workers } = deps;
    this.#scrubbing = workers.add("scrub", () => this.#scrub());
    this.#healing = workers.add("heal", () => this.#healNext(), null);
    this.#checkingFiles = workers.add("file check", (worker) => this.#checkFiles(worker));
    store.lostFiles.onLoss = () => this.#noteUnqueued();
    deps.map.onCommit.push((replica, entry) => {
      for (const key of chunksExpectedHere(replica, entry))
        if (!store.chunks.has(key)) this.noteDamaged(key);
    });
    store.chunks.onDamaged = (key) => this.noteDamaged(key);
    store.marks.onDamagedReleased = (name) => this.#queue.delete(name);
    for (const key of store.damagedAtOpen) this.noteDamaged(key);
    calls.serve(chunkHealMessage, (_from, body) => {
      for (const key of decodeChunkHeal(body) ?? []) this.noteDamaged(key);
    });
  }

  get queuedCount(): number {
    return this.#queue.size;
  }

  /** Queues a chunk that is damaged or missing on this brick for repair. */
  noteDamaged(key: Buffer): void {
    this.notedCount += 1;
    this.#deps.platform.trace("chunk.damaged");
    const name = keyName(key);
    if (this.#queue.has(name) || this.#healing.isStopped) return;
    // A restart loses the queue.
    this.#deps.store.setUnhealedDamage(true);
    const place = key.readUInt32BE() / 2 ** 32;
    const isSought = this.sought.from <= place && place < this.sought.to;
    if (!isSought && this.#queue.size >= this.#options.queueKeysMax >> 1) return;
    if (this.#queue.size >= this.#options.queueKeysMax) {
      this.#noteUnqueued();
      return;
    }
    this.#queue.set(name, { key: Buffer.from(key), atMs: 0 });
    this.#healing.start();
  }

  #noteUnqueued(): void {
    this.#deps.store.setUnhealedDamage(true);
    this.droppedCount += 1;
  }

  /** Resolves once neither the scrub nor healing uses the store any more. */
  async close(): Promise<void> {
    this.#healing.stop();
    await Promise.all([this.#scrubbing.close(), this.#checkingFiles.close(), this.#storing]);
  }

  async #healNext(): Promise<number | null> {
    const nowMs = this.#deps.platform.clock.nowMs();
    let nextMs = Number.POSITIVE_INFINITY;
    for (const [name, { key, atMs }] of this.#queue) {
      nextMs = Math.min(nextMs, atMs);
      if (atMs > nowMs) continue;
      // The chunk stays queued during the fetch, so that status reports still count it.
      const healed = await this.#heal(key);
      this.#queue.delete(name);
      if (healed === "later") {
        this.#queue.set(name, { key, atMs: nowMs + this.#options.healRetryMs });
        this.#healing.noteError(
          "a damaged chunk waits for a brick that is down or busy, or for space",
        );
      }
      const bytes = typeof healed === "number" ? healed : 0;
      return Math.max(1, (bytes / this.#options.healBytesPerSecond) * 1000);
    }
    return this.#queue.size > 0 ? nextMs - nowMs : null;
  }

  /** Resolves to the bytes fetched, or "later" if the chunk has to be retried. */
  async #heal(key: Buffer): Promise<number | "later"> {
    const { calls, self, store, state } = this.#deps;
    if (store.chunks.has(key)) return 0;
    let isAnyBrickDown = false;
    const order = readPlacement(state()).order(key);
    for (const brick of order) {
      if (brick === self) continue;
      const record = state().bricks[String(brick)];
      const bytes = isReachable(record) ? await fetchChunk(calls, key, brick) : "away";
      if (this.#healing.isStopped) return "later";
      if (bytes === "away") isAnyBrickDown = true;
      else if (bytes !== "without") return this.#replace(key, bytes);
    }
    const up = order.filter((brick) => isReachable(brickOf(state(), brick)));
    const rebuilt = await fetchFragment(calls, key, up);
    if (this.#healing.isStopped) return "later";
    if (typeof rebuilt !== "string") return this.#replace(key, rebuilt);
    if (!this.#queue.has(keyName(key))) return 0;
    if (isAnyBrickDown || rebuilt === "away") return "later";
    // The read error may have been transient, so try the local copy once more.
    this.#storing = store.chunks.recheck(key);
    if (!(await this.#storing)) this.#deps.suspect(key);
    return 0;
  }

  async #replace(key: Buffer, bytes: Buffer): Promise<number | "later"> {
    const { store } = this.#deps;
    const origin = { branch: 0, grain: 0, firstSector: 0, sequence: 0 };
    this.#storing = new Promise<boolean>((resolve) => {
      store.chunks.put(key, bytes, origin, (result) => resolve(result.ok), { purpose: "upkeep" });
    });
    if (!(await this.#storing)) return "later";
    this.#healing.noteProgress();
    this.counters.healBytes += bytes.length;
    this.counters.healedChunks += 1;
    this.#deps.platform.trace("chunk.healed");
    return bytes.length;
  }

  async #checkFiles(worker: Worker): Promise<number> {
    const { lostFiles } = this.#deps.store;
    try {
      if (!(await lostFiles.mustStop())) {
        await lostFiles.step();
        return checkFilesEveryMs;
      }
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      worker.noteError(error.message);
      return checkFilesEveryMs;
    }
    throw new DiskError("ENOENT", "the file that the log is writing was deleted or cut short");
  }

  async #scrub(): Promise<number> {
    const { platform, store, share } = this.#deps;
    const bytesPerSecond = scrubBytesPerSecond(store.gauge.logBytes(), this.#options);
    const stepBytes = Math.min(bytesPerSecond, scrubStepBytesMax);
    const begunMs = platform.clock.nowMs();
    let stepMs = 1000;
    try {
      const { finished } = await store.upkeep.scrubStep(stepBytes);
      if (!finished) stepMs *= stepBytes / bytesPerSecond;
      this.#scrubbing.noteProgress();
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      platform.log(`scrub: ${error.message}`, "error");
      stepMs = this.#scrubbing.backOff(error.message, stepMs, scrubRetryMsMax);
    }
    // Save the scrub's position periodically, since a brick without writes never checkpoints.
    if (platform.clock.nowMs() - this.#scrubSavedMs >= this.#options.scrubSaveEveryMs) {
      this.#scrubSavedMs = platform.clock.nowMs();
      store.checkpoint();
    }
    const workMs = platform.clock.nowMs() - begunMs;
    return Math.max(stepMs - workMs, share.book(workMs, share.usualUrgency));
  }
}
