import { noOwner } from "../../chunk/owner.ts";
import { ownBranch } from "../../cluster/branch-numbers.ts";
import type { ClusterState } from "../../cluster/cluster-state.ts";
import type { MapService } from "../../map/map-service.ts";
import { preservedWith, recordsOfGrain } from "../../map/replica/grain-records.ts";
import { pendingChunkNames } from "../../map/replica/pending-changes.ts";
import type { ReplacedRecord, Replica } from "../../map/replica/replica-state.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import type { Extent } from "../../map/table/grain.ts";
import { removedChunks } from "../../map/table/grain-splice.ts";
import { partBytesOf, partsOf } from "../../map/table/stored-parts.ts";
import type { Platform } from "../../platform/platform.ts";
import type { Worker, Workers } from "../../platform/workers.ts";
import type { Calls } from "../../rpc/calls.ts";
import { keyName } from "../../store/index/chunk-index.ts";
import { ReleaseOutbox } from "./release-outbox.ts";

/**
 * Mark and sweep visits all live data to find a little garbage, which is too slow for a disk that
 * is being overwritten. But the primary sees each chunk leave its grain. So it tells the holders,
 * and they drop the chunk unless it is shared (docs/internals/garbage.md). Nothing is logged:
 * whatever gets lost here is swept later.
 */

/** Reads in flight and backup replicas get this long before a chunk goes, and batches can form. */
export const releaseDelayMs = 50;
/** The most chunks that wait for their search. Further ones are left to mark and sweep. */
const waitingMax = 16_384;
/** How many grains are searched in one turn. */
const stepGrains = 256;
/** A grain with this many records, as a journal makes them, is left to mark and sweep. */
const searchedRecordsMax = 64;
/** The interval at which a brick that is down is looked for. */
const retryMs = 1000;

/** Chunks that have left one record, or have lost a holder there. */
interface Removed {
  readonly replica: Replica;
  /** See `Primary.sinceView`. */
  readonly sinceView: number;
  readonly branch: number;
  readonly grain: number;
  readonly extents: readonly Extent[];
  /** True if they were counted as garbage when a snapshot or a clone's origin kept them. */
  readonly isCounted: boolean;
  readonly dueMs: number;
}

interface ReleaserDeps {
  readonly platform: Platform;
  readonly workers: Workers;
  readonly calls: Calls;
  readonly map: MapService;
  state(): ClusterState;
}

export class Releaser {
  readonly #deps: ReleaserDeps;
  readonly #outbox: ReleaseOutbox;
  readonly #worker: Worker;
  readonly #waiting: Removed[] = [];
  #waitingCount = 0;
  #isIdle = true;

  constructor(deps: ReleaserDeps) {
    this.#deps = deps;
    this.#outbox = new ReleaseOutbox(deps);
    this.#worker = deps.workers.add("release", () => this.#step(), null);
    deps.map.onReplaced.push((replica, record) => this.#noteReplaced(replica, record));
  }

  /** Reports what clones have covered. Its holders are unknown, so it is spread like the data. */
  spreadCovered(bytes: number): void {
    const bricks = Object.values(this.#deps.state().bricks);
    const usedBytes = bricks.reduce((sum, brick) => sum + brick.usedBytes + 1, 0);
    for (const brick of bricks) {
      this.#outbox.addHistory(brick.number, Math.ceil((bytes * (brick.usedBytes + 1)) / usedBytes));
    }
    this.#wake();
  }

  close(): void {
    this.#worker.stop();
  }

  #noteReplaced(replica: Replica, record: ReplacedRecord): void {
    const { role } = replica;
    const { key, old, made, cause } = record;
    if (role.is !== "primary" || old === undefined) return;
    const removed = removedChunks(old, made);
    if (removed.length === 0) return;
    this.#wake();
    const preserved = preservedWith(replica, record);
    const extents = preserved === undefined ? removed : removedChunks(old, made, preserved);
    for (const extent of removed) {
      if (extents.some(({ firstSector }) => firstSector === extent.firstSector)) continue;
      // The snapshot may soon expire, so its data count as garbage until a sweep has spared them.
      // A trim must not seem to free space, and counts only enough for a round to come.
      const bytes = cause === "unmap" ? 1 : partBytesOf(extent);
      for (const brick of extent.holders) if (brick !== 0) this.#outbox.addHistory(brick, bytes);
    }
    if (this.#waitingCount >= waitingMax) {
      for (const extent of extents) this.#countGarbage(extent);
    } else if (extents.length > 0) {
      const dueMs = this.#deps.platform.clock.nowMs() + releaseDelayMs;
      const place = { sinceView: role.sinceView, branch: ownBranch(key.branch), grain: key.grain };
      this.#waiting.push({ replica, ...place, extents, isCounted: cause === "drop", dueMs });
      this.#waitingCount += extents.length;
    }
  }

  #wake(): void {
    if (this.#isIdle) this.#worker.wake(releaseDelayMs);
    this.#isIdle = false;
  }

  async #step(): Promise<number | null> {
    const { platform, map } = this.#deps;
    const nowMs = platform.clock.nowMs();
    const due = this.#waiting.slice(0, stepGrains).filter(({ dueMs }) => dueMs <= nowMs);
    this.#waiting.splice(0, due.length);
    const search = () => due.map(searchGrain);
    const { queries } = map.log;
    if (queries.mayBlock()) this.#release(due, search());
    else await queries.read(search, (found) => this.#release(due, found));
    if (due.length > 0) this.#worker.noteProgress();
    this.#outbox.flush();
    if (this.#waiting.length > 0) return due.length === stepGrains ? 0 : releaseDelayMs;
    this.#isIdle = true;
    return this.#outbox.isEmpty ? null : retryMs;
  }

  /** `found` must be from this turn, so that the table and the entries in flight fit together. */
  #release(due: readonly Removed[], found: readonly (readonly TableEntry[] | null)[]): void {
    const inFlight = pendingChunkNames(new Set(due.map(({ replica }) => replica)));
    for (const [at, { extents, isCounted }] of due.entries()) {
      this.#waitingCount -= extents.length;
      const left = found[at]?.flatMap(({ value }) => value.extents);
      for (const extent of extents) {
        if (left === undefined) this.#countGarbage(extent);
        else this.#tellHolders(extent, left, inFlight, isCounted);
      }
    }
  }

  /** Tells the bricks whose copy or fragment none of the extents that are `left` lists. */
  #tellHolders(
    extent: Extent,
    left: readonly Extent[],
    inFlight: ReadonlySet<string>,
    isCounted: boolean,
  ): void {
    const related = left.filter(({ key }) => key.equals(extent.key)).flatMap(partsOf);
    const lengthBytes = partBytesOf(extent);
    for (const { key, owner, holders } of partsOf(extent)) {
      const others = related.filter((part) => part.key.equals(key));
      const isLast = others.length === 0 && !inFlight.has(keyName(key));
      // Copied: a slice would keep the old record in memory.
      const release = { key: Buffer.from(key), owner: isLast ? owner : noOwner, lengthBytes };
      for (const brick of holders) {
        if (others.some((part) => part.holders.includes(brick))) continue;
        this.#outbox.add(brick, release);
        if (isCounted) this.#outbox.addHistory(brick, -lengthBytes);
      }
    }
  }

  #countGarbage(extent: Extent): void {
    const bytes = partBytesOf(extent);
    for (const brick of extent.holders) if (brick !== 0) this.#outbox.addGarbage(brick, bytes);
  }
}

/** All records of the grain, present and past. Null if they are not known. */
function searchGrain({ replica, sinceView, branch, grain }: Removed): TableEntry[] | null {
  const { role, metadata } = replica;
  // The table of a primary that was replaced may be outdated, or emptied.
  if (role.is !== "primary" || role.sinceView !== sinceView || metadata.damaged) return null;
  const records = recordsOfGrain(replica, branch, grain, searchedRecordsMax);
  return records.length < searchedRecordsMax ? records : null;
}
